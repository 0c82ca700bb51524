//! Tells a provider's id from a status, an amount or a number that a spreadsheet has rewritten.

use serde_json::Value;

/// Shorter ids are usually counters, whose length grows.
pub(crate) const RANDOM: usize = 12;

/// How programs write an empty cell.
const NOTHING: [&str; 8] = ["null", "nil", "none", "nan", "undefined", "n/a", "#n/a", "\\N"];

/// Such as `25.00`, `1,250` or `1.2E+17`.
pub fn is_formatted_number(text: &str) -> bool {
    let is_part = |it: char| it.is_ascii_digit() || ".,eE+-".contains(it);
    text.contains(['.', ',', '+'])
        && text.contains(|it: char| it.is_ascii_digit())
        && text.chars().all(is_part)
}

/// Whether a cell in a column that is called id has one, however it is spelled.
pub fn can_be_id(text: &str) -> bool {
    !is_nothing(text) && !is_formatted_number(text) && !text.contains(' ')
}

/// Whether a text stands for an empty cell.
pub fn is_nothing(text: &str) -> bool {
    let is_blank = text.trim_matches('0').is_empty() || !text.contains(char::is_alphanumeric);
    is_blank || NOTHING.iter().any(|it| text.eq_ignore_ascii_case(it))
}

/// Whether a text by itself looks like the id of a provider's object. A random one may have no digit.
pub fn is_id(text: &str) -> bool {
    let is_random =
        |part: &str| part.len() >= 14 && part.chars().filter(char::is_ascii_uppercase).count() >= 3;
    can_be_id(text)
        && (text.contains(|it: char| it.is_ascii_digit()) || text.split(['_', '-']).any(is_random))
}

/// The values in a result that look like ids.
pub(crate) fn ids_in(result: &Value) -> Vec<String> {
    values_in(result).into_iter().filter(|it| is_id(it)).collect()
}

/// The values in a result that could be ids. A number in a field is one only if the field is called so.
pub fn values_in(result: &Value) -> Vec<String> {
    let field = |(name, value): (&String, &Value)| {
        if value.is_number() && !names_an_id(name) { Vec::new() } else { values_in(value) }
    };
    let text = match result {
        Value::Object(fields) => return fields.iter().flat_map(field).collect(),
        Value::Array(items) => return items.iter().flat_map(values_in).collect(),
        Value::String(text) => text.clone(),
        Value::Number(_) | Value::Bool(_) | Value::Null => result.to_string(),
    };
    Vec::from_iter(can_be_id(&text).then_some(text))
}

/// Such as `id`, `Charge ID` or `chargeId`, but not `paid`.
pub(crate) fn names_an_id(name: &str) -> bool {
    name.ends_with("Id")
        || name.rsplit([' ', '_', '-']).next().is_some_and(|it| it.eq_ignore_ascii_case("id"))
}

/// Whether a text looks like an id by itself, and has the form of an earlier one.
pub(crate) fn is_like(earlier: &str, new: &str) -> bool {
    is_id(new) && has_form_of(earlier, new)
}

/// Whether a word has the prefix and the form of an earlier id, as `re_gHwKcRtMyb` has. The form alone proves nothing,
/// since `declined` has that of `k7m2x9qp`.
pub(crate) fn has_prefix_of(earlier: &str, new: &str) -> bool {
    prefix(new).is_some() && can_be_id(new) && has_form_of(earlier, new)
}

/// Whether a word could be an id of the same kind, which has no digit by chance.
pub(crate) fn is_spelled_like(earlier: &str, new: &str) -> bool {
    let has_case = |is_case: fn(char) -> bool| earlier.contains(is_case) || !new.contains(is_case);
    earlier.len() == new.len()
        && can_be_id(new)
        && has_form_of(earlier, new)
        && has_case(char::is_uppercase)
        && has_case(char::is_lowercase)
}

/// Such as `ch`. The start of a UUID is longer.
pub(crate) fn prefix(id: &str) -> Option<&str> {
    let (start, _) = id.split_once(['_', '-'])?;
    (start.len() < 8 && start.bytes().all(|it| it.is_ascii_alphabetic())).then_some(start)
}

/// Whether an id has the prefix and the alphabet of an earlier one, and about its length.
pub(crate) fn has_form_of(earlier: &str, new: &str) -> bool {
    let is_number = earlier.bytes().all(|it| it.is_ascii_digit());
    let is_usual = |it: char| {
        it.is_ascii_digit() || earlier.contains(it) || !is_number && (it.is_alphabetic() || "_-".contains(it))
    };
    let is_counter = prefix(earlier).is_some() && earlier.len() < RANDOM;
    prefix(earlier) == prefix(new)
        && new.chars().all(is_usual)
        && (is_counter || earlier.len().abs_diff(new.len()) <= (earlier.len() / 8).max(1))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_ids_of_providers_are_like_their_own_kind_only() {
        let kinds = [
            ["ch_3QK9aB2eZvKYlo2C0xyz1234", "ch_3MmlLrLkdIwHuaixabcDEFgh"],
            ["NC6HT9CRT65ZGN82", "QWZXLKDMXPVMBRTA"],
            ["9999999", "10000000"],
            ["0f8fad5b-d9cb-469f-a165-70867728950e", "deadbeef-7425-40de-944b-e07fc1f90ae7"],
        ];
        for (kind, [earlier, new]) in kinds.iter().enumerate() {
            for (other, [id, _]) in kinds.iter().enumerate() {
                assert_eq!(is_like(id, new), kind == other, "{id} {new}");
            }
            for text in ["failed", "INSUFFICIENT_FUNDS", "0", "2500.00", "8.8E15", "error 402", "ch_3Q", ""] {
                assert!(!is_like(earlier, text), "{earlier} {text}");
            }
        }
        assert_eq!(ids_in(&json!({ "Paid": { "cents": 2500, "id": 4711, "state": "paid" } })), ["4711"]);
    }
}
