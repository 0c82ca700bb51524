//! Compares the canonical form with a model that has exact numbers, and with `serde_json`, which accepts the
//! same syntax.

use proptest::prelude::*;

use super::json_model::{Choices, Json, choices, json};
use crate::values::canonical::canonical_json;

fn form(value: &Json, mut choice: Choices) -> Vec<u8> {
    let spelling = value.spell(&mut choice);
    canonical_json(spelling.as_bytes()).unwrap_or_else(|| panic!("{spelling}"))
}

proptest! {
    #[test]
    fn every_spelling_of_a_value_has_one_form(value in json(), one in choices(), other in choices()) {
        prop_assert_eq!(form(&value, one), form(&value, other));
    }

    #[test]
    fn two_values_have_two_forms(one in json(), other in json(), first in choices(), second in choices()) {
        prop_assert_eq!(one == other, form(&one, first) == form(&other, second));
    }

    #[test]
    fn the_smallest_change_shows(value in json(), mut change in choices(), one in choices(), other in choices()) {
        let changed = value.nudged(&mut change);
        prop_assert_ne!(&value, &changed);
        prop_assert_ne!(form(&value, one), form(&changed, other));
    }

    #[test]
    fn a_form_is_its_own_form(value in json(), one in choices()) {
        let canonical = form(&value, one);
        prop_assert_eq!(canonical_json(&canonical), Some(canonical));
    }

    #[test]
    fn any_bytes_are_answered(raw in any::<Vec<u8>>()) {
        agree_with_serde_json(&raw)?;
    }

    #[test]
    fn almost_json_is_answered(raw in r#"([\[\]{},:" \\]|\\u|dc|d8|[0-9]{1,4}|[-+.eE]|null|true|a|\n|é){0,24}"#) {
        agree_with_serde_json(raw.as_bytes())?;
    }

    #[test]
    fn json_with_a_broken_byte_is_answered(value in json(), mut choice in choices()) {
        let mut raw = value.spell(&mut choice).into_bytes();
        let at = choice.below(raw.len());
        match choice.below(3) {
            0 => drop(raw.remove(at)),
            1 => raw[at] = br#"[]{},:"\ue0-+.x"#[choice.below(15)],
            _ => raw.insert(at, br#"[]{},:"\ue0-+.x"#[choice.below(15)]),
        }
        agree_with_serde_json(&raw)?;
    }
}

/// `canonical_json` and `serde_json` accept the same texts, except that `canonical_json` refuses some on
/// purpose, and `serde_json` refuses numbers that are too large. If both accept a text, they read the same
/// value, and so does the canonical form.
fn agree_with_serde_json(raw: &[u8]) -> Result<(), TestCaseError> {
    match (canonical_json(raw), serde_json::from_slice::<serde_json::Value>(raw)) {
        (Some(canonical), Ok(value)) => {
            let again =
                serde_json::from_slice(&canonical).map_err(|error| TestCaseError::fail(error.to_string()))?;
            prop_assert_eq!(without_numbers(value), without_numbers(again));
            prop_assert_eq!(canonical_json(&canonical), Some(canonical));
        }
        (Some(_), Err(error)) => prop_assert!(error.to_string().contains("number out of range"), "{}", error),
        (None, _) => {}
    }
    Ok(())
}

/// Removes numbers, because `serde_json` converts them to doubles. Only the model can check them.
fn without_numbers(value: serde_json::Value) -> serde_json::Value {
    use serde_json::Value;
    match value {
        Value::Number(_) => Value::Null,
        Value::Array(items) => items.into_iter().map(without_numbers).collect(),
        Value::Object(members) => {
            members.into_iter().map(|(name, member)| (name, without_numbers(member))).collect()
        }
        Value::Null | Value::Bool(_) | Value::String(_) => value,
    }
}
