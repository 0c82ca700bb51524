//! Reads the result in a finding, and compares it with the results that handlers got.

use std::collections::{BTreeSet, HashMap};

use idem_core::admin::{Filter, Notes, Recorded, Wanted};
use serde_json::{
    Value,
    value::{RawValue, to_raw_value},
};
use tokio::time::timeout;

use crate::text::flag::{Audience, Flag};
use crate::{
    CaseFile, Desk, Refused,
    desk::{
        PATIENCE,
        case::{is_code, shape},
    },
    text::sanitize,
};

/// Among so many earlier results, most variants occur.
const SAMPLE: u32 = 100;

/// Even if all earlier results were `null`, they may all have been declines.
const MISSING: &str = "is missing: give what the call has returned, such as its id at the provider. The result \
    null is only for a decline or for a call that returns nothing";

const BARE_NULL: &str = "is a bare null, and no earlier result was null. For the text, write \"null\" with its \
    quotes. For none, as after a decline, decide only those operations in a pass of their own, each with all its \
    open calls, and say that the result is JSON of any type";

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

/// Reads a result that a person has typed or pasted. `12` is text, unless the last results were others, or with `any_shape`. A number
/// keeps all its digits.
pub(crate) fn value(
    effect: &str,
    text: &str,
    known: &[Value],
    any_shape: bool,
    audience: Audience,
) -> Result<Box<RawValue>, Refused> {
    let refused = |why: String| Refused::Decision(format!("the result of {effect} {why}"));
    let text = &*sanitize::result(text).map_err(refused)?;
    if text.is_empty() {
        return Err(refused(MISSING.to_owned()));
    }
    let json = RawValue::from_string(text.to_owned());
    if text.starts_with(['{', '[', '"']) {
        return json.map_err(|error| refused(format!("is no JSON: {error}")));
    }
    let is_text = !any_shape && (known.is_empty() || known.iter().any(Value::is_string));
    match json {
        Ok(json) if !is_text || (text == "null" && known.contains(&Value::Null)) => Ok(json),
        // As text, a decline would reach the handler as `Some("null")`, and be booked as paid.
        Ok(_) if text == "null" => Err(refused(Flag::AnyShape.after(BARE_NULL, audience))),
        _ => to_raw_value(text).map_err(|error| refused(error.to_string())),
    }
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
    fn a_pasted_result_is_read_as_the_handler_returns_it() {
        let read = |text, known: &[Value], any_shape| {
            value("charge", text, known, any_shape, Audience::Command)
                .map(|it| it.get().to_owned())
                .map_err(|it| it.to_string())
        };
        for (text, known, any_shape, expected) in [
            (" ch_1 ", vec![], false, "\"ch_1\""),
            ("123456789012345678901234", vec![json!("ch_1")], false, "\"123456789012345678901234\""),
            ("123456789012345678901234", vec![json!(7)], false, "123456789012345678901234"),
            ("12", vec![], false, "\"12\""),
            ("12", vec![json!("ch_1")], true, "12"),
            ("null", vec![json!("ch_1"), Value::Null], false, "null"),
            ("null", vec![json!("ch_1")], true, "null"),
            (r#""null""#, vec![json!("ch_1")], false, r#""null""#),
            ("null", vec![Value::Null], false, "null"),
            (r#"{"id":"ch_1"}"#, vec![], false, r#"{"id":"ch_1"}"#),
        ] {
            assert_eq!(read(text, &known, any_shape).as_deref(), Ok(expected), "{text} {known:?}");
        }
        for known in [&[][..], &[Value::Null], &[json!("ch_1"), Value::Null]] {
            assert!(read(" ", known, true).is_err_and(|error| error.contains("is missing")));
        }
        assert!(read(" null", &[], false).is_err_and(|error| error.contains("bare null")));
        assert!(read("{id: 1}", &[], false).is_err_and(|error| error.contains("no JSON")));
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
