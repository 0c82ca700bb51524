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
    decisions::result_shape::describe,
    desk::case::is_code,
    text::{
        flag::{Audience, Flag},
        provider_ids::{
            can_be_id, has_form_of, has_prefix_of, ids_in, is_id, is_nothing, is_spelled_like, names_an_id,
            prefix,
        },
        sanitize,
        stored_error::without_digits,
    },
};

/// Even if all earlier results were `null`, they may all have been declines.
const MISSING: &str = "is missing: give what the call has returned, such as its id at the provider. The result \
    null is only for a decline or for a call that returns nothing";

const BARE_NULL: &str = "is a bare null, and no earlier result was null. If your code returns null, as for a decline, \
    decide only those operations in a pass of their own, each with all its open calls, and say that the result is JSON \
    of any type";

pub(crate) const NO_ID: &str = "is no id, and no earlier call has returned it";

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

    /// Whether a template may put this cell into this field, in the place of an id.
    pub(crate) fn takes_cell(&self, cell: &str, field: &str, has_ids: bool) -> bool {
        self.is_id(cell, has_ids) || self.texts_in(field).iter().any(|it| is_known(it, cell))
    }

    /// Whether earlier calls had only ids in this field, as in `{"Ok":"ch_1001"}`. A short text is a code.
    pub(crate) fn had_ids_in(&self, field: &str) -> bool {
        let texts = self.texts_in(field);
        !texts.is_empty() && texts.iter().all(|it| it.len() > 4 && is_id(it))
    }

    pub(crate) fn is_id(&self, word: &str, is_in_column_of_ids: bool) -> bool {
        let lacks_prefix = || {
            let mut ids = self.ids().peekable();
            prefix(word).is_none() && ids.peek().is_some() && ids.all(|id| prefix(&id).is_some())
        };
        // The JSON of a decline has a digit too, and so has `Some("ch_1")`.
        !word.contains('"')
            && (is_id(word)
                || is_in_column_of_ids && can_be_id(word) && !lacks_prefix()
                || self.ids().any(|id| has_prefix_of(&id, word)))
    }

    /// Says in brackets that a typed id is unlike the earlier ones, as the code of a decline would be.
    pub(crate) fn caveat(&self, result: &RawValue) -> &'static str {
        let id = serde_json::from_str::<String>(result.get()).ok().filter(|it| is_id(it));
        let is_unlike =
            |new: String| self.ids().next().is_some() && !self.ids().any(|id| has_form_of(&id, &new));
        if id.is_some_and(is_unlike) {
            " (it is unlike the earlier ids in prefix, alphabet or length)"
        } else {
            ""
        }
    }

    /// The texts that earlier results had in a field of this name, or without a name as a whole.
    fn texts_in(&self, field: &str) -> Vec<&str> {
        self.earlier.iter().flat_map(|result| texts_in(result, "", field)).collect()
    }

    fn ids(&self) -> impl Iterator<Item = String> {
        self.earlier.iter().flat_map(ids_in)
    }

    fn has_returned(&self, word: &str) -> bool {
        self.earlier.iter().filter_map(Value::as_str).any(|it| is_known(it, word))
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
        let is_variant = |it: &Value| match it {
            Value::Object(fields) => fields.len() == 1 && !fields.keys().any(|name| names_an_id(name)),
            Value::String(text) => is_code(text) && !self.may_be_id(text),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) => false,
        };
        if self.earlier.iter().any(is_variant) && is_code(word) && !is_nothing(word) {
            return format!(
                "{NO_ID}. If it is a variant of your enum, write {}, and say that the result is JSON of any type{}",
                self.quoted(word, entrance),
                Flag::AnyShape.named_for(self.audience)
            );
        }
        if self.earlier.iter().any(|it| !it.is_null()) && !self.earlier.iter().any(Value::is_string) {
            return format!("{NO_ID}. Earlier calls returned {}", describe(self.earlier));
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

/// Whether a text is an earlier one, or differs only in its numbers, as `PMT 2027 0003` does from `PMT 2027 0001`.
fn is_known(earlier: &str, text: &str) -> bool {
    earlier == text || !is_nothing(text) && without_digits(earlier) == without_digits(text)
}

/// The texts in the fields of this name, in a value that stands in the field `parent`.
fn texts_in<'a>(value: &'a Value, parent: &str, field: &str) -> Vec<&'a str> {
    match value {
        Value::Object(fields) => fields.iter().flat_map(|(name, it)| texts_in(it, name, field)).collect(),
        Value::Array(items) => items.iter().flat_map(|it| texts_in(it, parent, field)).collect(),
        Value::String(text) if parent == field => vec![text],
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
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
