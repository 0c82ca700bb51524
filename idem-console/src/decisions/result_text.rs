//! Turns the text of a result into the JSON that its handler gets, for every form, file and command.
//!
//! An operator writes `None` for a declined charge. As text it would reach the handler as `Some("None")`, and be
//! booked as the id of a payment. So a word reaches the handler as text only if it is an id, or if a real call has
//! returned it before.

use serde_json::{
    Value,
    value::{RawValue, to_raw_value},
};

use crate::{
    desk::case::is_code,
    text::{
        flag::{Audience, Flag},
        provider_ids::{can_be_id, has_prefix_of, ids_in, is_id, is_nothing, is_spelled_like},
        sanitize,
    },
};

/// Even if all earlier results were `null`, they may all have been declines.
const MISSING: &str = "is missing: give what the call has returned, such as its id at the provider. The result \
    null is only for a decline or for a call that returns nothing";

const BARE_NULL: &str = "is a bare null, and no earlier result was null. If your code returns null, as for a decline, \
    decide only those operations in a pass of their own, each with all its open calls, and say that the result is JSON \
    of any type";

const NO_ID: &str = "is no id, and no earlier call has returned it";

/// Where a text comes from.
#[derive(Clone, Copy)]
pub(crate) enum Entrance<'a> {
    /// A field of a form or an argument of the command, for the effect or the status of this name.
    Typed(&'a str),
    /// A cell of a file. In a provider's column of ids, an id needs no digit.
    Cell { has_ids: bool },
    /// JSON that was read here before, by a file's row or by a preview.
    Read,
}

/// Reads the results of one effect.
pub(crate) struct ResultReader<'a> {
    /// What its last calls have returned.
    pub(crate) earlier: &'a [Value],
    /// Whether its recorded type is a number, `bool` or `()`.
    pub(crate) is_scalar: bool,
    pub(crate) any_shape: bool,
    pub(crate) audience: Audience,
}

impl ResultReader<'_> {
    /// Returns the JSON of a whole result, in which a number keeps all its digits. The error is the rest of a sentence
    /// that begins with the result.
    pub(crate) fn read(&self, text: &str, entrance: Entrance<'_>) -> Result<Box<RawValue>, String> {
        let text = &*sanitize::result(text)?;
        if text.is_empty() {
            return Err(MISSING.to_owned());
        }
        let json = RawValue::from_string(text.to_owned());
        if matches!(entrance, Entrance::Read)
            && let Ok(json) = json
        {
            return Ok(json);
        }
        if text.starts_with(['{', '[', '"']) {
            let json = json.map_err(|error| format!("is no JSON: {error}"))?;
            return match serde_json::from_str::<String>(text) {
                Ok(word) => self.check_quoted(&word).map(|()| json),
                Err(_) => Ok(json),
            };
        }
        let json = json.ok().or_else(|| boolean(text).and_then(|it| to_raw_value(&it).ok()));
        match json {
            Some(json) if self.is_json_meant(text, entrance) => Ok(json),
            _ if text == "null" => Err(Flag::AnyShape.after(BARE_NULL, self.audience)),
            _ if self.is_id(text, matches!(entrance, Entrance::Cell { has_ids: true }))
                || self.has_returned(text) =>
            {
                to_raw_value(text).map_err(|error| error.to_string())
            }
            _ => Err(self.refusal(text, entrance)),
        }
    }

    /// Checks a cell that a template puts into this field, in the place of an id.
    pub(crate) fn check_cell(&self, cell: &str, field: &str, has_ids: bool) -> Result<(), String> {
        // A cell with the whole JSON of a decline has a digit too.
        let is_id = self.is_id(cell, has_ids) && !cell.contains('"');
        if is_id || self.earlier.iter().any(|it| has_in_field(it, field, cell)) {
            return Ok(());
        }
        Err(format!(
            "has a cell in the place of an id which {NO_ID}. For a decline or any other result, leave the template \
             empty, and write the whole JSON in each cell"
        ))
    }

    pub(crate) fn is_id(&self, word: &str, is_in_column_of_ids: bool) -> bool {
        is_id(word) || is_in_column_of_ids && can_be_id(word) || self.ids().any(|id| has_prefix_of(&id, word))
    }

    fn ids(&self) -> impl Iterator<Item = String> {
        self.earlier.iter().flat_map(ids_in)
    }

    fn has_returned(&self, word: &str) -> bool {
        self.earlier.iter().any(|it| it == word)
    }

    /// Whether `12`, `true` or `null` is meant as JSON, and not as text.
    fn is_json_meant(&self, text: &str, entrance: Entrance<'_>) -> bool {
        // `any_shape`, which a decline needs, must not turn each id of digits in a file into a number.
        let may_be_id = matches!(entrance, Entrance::Cell { .. })
            && text.bytes().all(|it| it.is_ascii_digit())
            && !self.earlier.iter().any(Value::is_number);
        let has_no_texts = !self.earlier.is_empty() && !self.earlier.iter().any(Value::is_string);
        self.is_scalar
            || if self.any_shape { !may_be_id } else { has_no_texts }
            || text == "null" && self.earlier.contains(&Value::Null)
    }

    /// Quotes say that the call has returned this very text. A handler that expects an id would book it as one.
    fn check_quoted(&self, word: &str) -> Result<(), String> {
        if self.has_returned(word) {
            return Ok(());
        }
        if word.trim().is_empty() {
            return Err(MISSING.to_owned());
        }
        let is_plain_id = |it: &Value| it.as_str().is_some_and(|it| self.may_be_id(it));
        let results = || self.earlier.iter().filter(|it| !it.is_null());
        if self.may_be_id(word) || results().next().is_none() || !results().all(is_plain_id) {
            return Ok(());
        }
        Err(format!("{NO_ID}. {}, so it is refused too", self.advice_for_declines()))
    }

    fn may_be_id(&self, word: &str) -> bool {
        self.is_id(word, false) || self.ids().any(|id| is_spelled_like(&id, word))
    }

    fn advice_for_declines(&self) -> String {
        format!(
            "For a decline, write what your code returns, such as null, and say that the result is JSON of any type{}. \
             A word in quotes reaches your handler as an id",
            Flag::AnyShape.named_for(self.audience)
        )
    }

    /// Offers quotes only where the earlier results show that the handler has an enum.
    fn refusal(&self, word: &str, entrance: Entrance<'_>) -> String {
        if let Some(known) =
            self.earlier.iter().filter_map(Value::as_str).find(|it| it.eq_ignore_ascii_case(word))
            && is_code(known)
        {
            return format!(
                "{NO_ID}. For the result of an earlier call, write {}",
                self.quoted(known, entrance)
            );
        }
        if self.earlier.iter().any(Value::is_object) && is_code(word) && !is_nothing(word) {
            return format!(
                "{NO_ID}. If it is a variant of your enum, write {}, and say that the result is JSON of any type{}",
                self.quoted(word, entrance),
                Flag::AnyShape.named_for(self.audience)
            );
        }
        let quotes = match self.check_quoted(word) {
            Ok(()) => "so quote it only if the call has returned that very word",
            Err(_) => "so it is refused too",
        };
        format!("{NO_ID}. {}, {quotes}", self.advice_for_declines())
    }

    /// Shows how a word gets its quotes through this entrance.
    fn quoted(&self, word: &str, entrance: Entrance<'_>) -> String {
        match (entrance, self.audience) {
            (Entrance::Typed(name), Audience::Command) => {
                format!("'{}=\"{word}\"'", name.replace('\'', r"'\''"))
            }
            (Entrance::Cell { .. }, _) => {
                format!(
                    "\"{word}\" with its quotes into the cell, which is \"\"\"{word}\"\"\" in the text of a CSV file"
                )
            }
            (Entrance::Typed(_) | Entrance::Read, _) => format!("\"{word}\" with its quotes"),
        }
    }
}

/// A spreadsheet saves `true` as `TRUE`.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

/// Whether a result has this text in a field of this name. Without a name, the text is the whole result.
fn has_in_field(result: &Value, field: &str, text: &str) -> bool {
    match result {
        Value::Object(fields) => fields.iter().any(|(name, value)| match value {
            Value::String(value) => name == field && value == text,
            _ => has_in_field(value, field, text),
        }),
        Value::Array(items) => items.iter().any(|it| has_in_field(it, field, text)),
        _ => field.is_empty() && result == text,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pasted_result_is_read_as_the_handler_returns_it() {
        let read = |text, earlier: &[Value], any_shape| {
            let reader = ResultReader { earlier, is_scalar: false, any_shape, audience: Audience::Command };
            reader.read(text, Entrance::Typed("charge")).map(|it| it.get().to_owned())
        };
        for (text, known, any_shape, expected) in [
            (" ch_1 ", vec![], false, "\"ch_1\""),
            ("123456789012345678901234", vec![json!("ch_1")], false, "\"123456789012345678901234\""),
            ("123456789012345678901234", vec![json!(7)], false, "123456789012345678901234"),
            ("12", vec![], false, "\"12\""),
            ("12", vec![json!("ch_1")], true, "12"),
            ("null", vec![json!("ch_1"), Value::Null], false, "null"),
            ("null", vec![json!("ch_1")], true, "null"),
            (r#""null""#, vec![], false, r#""null""#),
            (r#""held""#, vec![json!("ch_1"), json!("declined")], false, r#""held""#),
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
        // It has the alphabet of that id, and about its length.
        assert!(read("insufficient_funds", &[json!("NC6HT9CRT65ZGN82")], true).is_err());
    }
}
