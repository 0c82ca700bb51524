//! Compares the result in a finding with the results that handlers got.

use std::collections::{BTreeSet, HashMap};

use idem_core::admin::{Filter, Notes, Recorded, Wanted};
use serde_json::{Value, value::RawValue};
use tokio::time::timeout;

use crate::{
    CaseFile, Desk,
    desk::{
        PATIENCE,
        case::{is_code, shape},
    },
};

/// Among so many earlier results, most variants occur.
const SAMPLE: u32 = 100;

/// The results that a search has found, by route and effect.
pub(crate) type Known = HashMap<(Option<String>, String), Option<Vec<Value>>>;

impl Desk {
    /// The last results that calls of an effect returned in the same route, if they can be read in time.
    pub(crate) async fn last_results(
        &self,
        case: &CaseFile,
        effect: &str,
        known: &mut Known,
    ) -> Option<Vec<Value>> {
        let siblings = siblings(case, effect);
        // Two effects with similar names need not be a batch.
        if siblings.len() >= 3 {
            return Some(siblings);
        }
        let kind = (case.record.route(), effect.to_owned());
        if !known.contains_key(&kind) {
            known.insert(kind.clone(), self.search_results(case, effect).await);
        }
        known.get(&kind)?.clone()
    }

    async fn search_results(&self, case: &CaseFile, effect: &str) -> Option<Vec<Value>> {
        let (wanted, mut results) = (Wanted::With { effect, like: &case.record }, Vec::new());
        let mut records = self.search_briefly(&wanted).await?;
        if records.len() == wanted.limit() as usize {
            let mut filter = Filter::default();
            (filter.state, filter.route, filter.limit) = (Some("completed"), case.record.route(), SAMPLE);
            // A store need not have lists, and the few records above are enough to go on.
            let more = timeout(PATIENCE, self.store.list_records(&filter)).await.ok().and_then(Result::ok);
            let mut more = more.unwrap_or_default().records;
            more.retain(|it| {
                wanted.matches(it) && records.iter().all(|other| other.operation != it.operation)
            });
            records.extend(more);
        }
        for record in records {
            let recorded = Recorded::of(&record).unwrap_or_default().into_iter().find(|it| it.name == effect);
            let Some(result) = recorded.and_then(|it| it.result) else { continue };
            // Not every finding keeps a mark in its record, but each raises the token and is in the log.
            let was_decided = record.token > 1 && {
                let decisions = self.store.records().decisions(&record.id).await.ok()?;
                decisions.iter().any(|it| it.operation == record.operation)
            };
            if !was_decided && is_from_call(&Notes::of(&record), effect) {
                results.extend(serde_json::from_str::<Value>(&result));
            }
        }
        Some(results)
    }
}

fn is_from_call(notes: &Notes, effect: &str) -> bool {
    !notes.is_finding(effect) && !notes.is_voided(effect) && !notes.is_given_up(effect)
}

/// The results of the other items of a batch: effects of this operation whose names have the same first word.
fn siblings(case: &CaseFile, effect: &str) -> Vec<Value> {
    let first_word = |name: &str| name.split(|it: char| !it.is_alphabetic()).next().map(str::to_owned);
    let (notes, word) = (Notes::of(&case.record), first_word(effect));
    let recorded = Recorded::of(&case.record).unwrap_or_default().into_iter();
    let items = recorded.filter(|it| first_word(&it.name) == word && is_from_call(&notes, &it.name));
    items.filter_map(|it| serde_json::from_str(&it.result?).ok()).take(200).collect()
}

/// The shapes of these results, such as `"Declined" or {"Paid": {"id": string}}`.
pub(crate) fn describe(known: &[Value]) -> String {
    let one = |it| if is_variant(known, it) { it.to_string() } else { shape(it) };
    let shapes: BTreeSet<_> = known.iter().map(one).collect();
    Vec::from_iter(shapes).join(" or ")
}

/// Whether a result is the name of a variant. Serde writes the other variants as objects with one member.
fn is_variant(known: &[Value], result: &Value) -> bool {
    result.as_str().is_some_and(is_code) && known.iter().filter_map(Value::as_object).any(|it| it.len() == 1)
}

const NO_EARLIER: &str = "there is no earlier result to compare its type with";
const OTHER_WORDS: &str = "the earlier results are other words, which may be the variants of an enum";
pub(crate) const CAVEATS: [&str; 2] = [NO_EARLIER, OTHER_WORDS];

/// Says why the earlier results do not vouch for a new one.
pub(crate) fn caveat(known: &[Value], new: &RawValue) -> String {
    let is_other_word =
        |it: &Value| it.as_str().is_some_and(|word| is_code(word) && new.get().trim_matches('"') != word);
    if known.is_empty() {
        format!(" ({NO_EARLIER})")
    } else if known.iter().all(is_other_word) {
        format!(" ({OTHER_WORDS})")
    } else {
        String::new()
    }
}

/// Whether a Rust type is a number, `bool` or `()`, or an option of one. Then `12` is no text.
pub(crate) fn is_scalar(name: &str) -> bool {
    let name = name.rsplit("Option<").next().unwrap_or(name).trim_end_matches('>');
    let is_width = |width: &str| width == "size" || width.parse::<u8>().is_ok();
    matches!(name, "bool" | "()") || name.strip_prefix(['u', 'i', 'f']).is_some_and(is_width)
}

/// Whether code that reads the last results can probably read the new one. True if there are none.
pub(crate) fn is_like(known: &[Value], new: &RawValue) -> bool {
    let new: Value = serde_json::from_str(new.get()).unwrap_or_default();
    known.is_empty()
        || known.iter().any(|it| {
            if is_variant(known, it) { *it == new } else { it.is_null() == new.is_null() && fits(it, &new) }
        })
}

fn fits(known: &Value, new: &Value) -> bool {
    match (known, new) {
        (Value::Null, _) => true,
        (Value::Array(known), Value::Array(new)) => {
            known.first().zip(new.first()).is_none_or(|(known, new)| fits(known, new))
        }
        (Value::Object(known), Value::Object(new)) => known
            .iter()
            .all(|(name, known)| known.is_null() || new.get(name).is_some_and(|new| fits(known, new))),
        (known, new) => std::mem::discriminant(known) == std::mem::discriminant(new),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_name_of_a_variant_is_no_model_for_any_text() {
        let raw = |text: &str| RawValue::from_string(text.to_owned()).expect("JSON");
        let known = [json!({ "Paid": { "id": "ch_1" } }), json!("Declined")];
        assert_eq!(describe(&known), r#""Declined" or {"Paid": {"id": string}}"#);
        assert!(is_like(&known, &raw(r#""Declined""#)) && is_like(&known, &raw(r#"{"Paid":{"id":"a"}}"#)));
        assert!(!is_like(&known, &raw(r#""ch_3QK9""#)));
        assert!(caveat(&known[1..], &raw(r#""ch_3QK9""#)).contains("variants"));
        assert_eq!(describe(&[json!("Anna"), json!("ch_1")]), "string", "texts stay hidden");
        assert!(is_scalar("core::option::Option<u64>") && !is_scalar("uuid::Uuid"));
    }

    #[test]
    fn a_missing_or_another_field_is_not_like_the_last_results_and_one_more_is() {
        let is_like = |known: Value, new: &str| {
            is_like(&[known], &RawValue::from_string(new.to_owned()).expect("JSON"))
        };
        let known = json!({ "id": "ch_1", "note": null, "lines": [] });
        assert!(is_like(known.clone(), r#"{ "id": "ch_2", "lines": [1], "more": 1 }"#));
        for other in
            [r#"{ "lines": [] }"#, r#"{ "id": 7, "lines": [] }"#, r#"{ "id": null, "lines": [] }"#, "null"]
        {
            assert!(!is_like(known.clone(), other), "{other}");
        }
        assert!(!is_like(json!("ch_1"), "7") && !is_like(Value::Null, "7") && is_like(Value::Null, "null"));
    }
}
