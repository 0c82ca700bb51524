//! Reads text that has come through a terminal, an editor or a chat.

use serde_json::Value;

use crate::{Refused, text::escape::is_hidden};

pub(crate) const QUOTES: &str = "\"'`‘’‚“”„«»‹›";
const PUNCTUATION: &str = ".,;:!?…。";

fn is_invisible(it: char) -> bool {
    is_hidden(it) && !it.is_whitespace()
}

/// Removes a terminal's control sequences.
///
/// **Source:** ECMA-48, section 5.4.
fn uncoloured(text: &str) -> String {
    let mut parts = text.split("\u{1b}[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let end = part.trim_start_matches(|it| matches!(it, ' '..='?'));
        plain.push_str(end.trim_prefix(|it| matches!(it, '@'..='~')));
    }
    plain
}

/// The text as a person sees it.
pub fn visible(text: &str) -> String {
    uncoloured(text).replace(is_invisible, "").replace(['\u{2010}', '\u{2011}'], "-")
}

/// A word without the quotes, brackets and punctuation of its sentence.
pub(crate) fn bare(word: &str) -> &str {
    let is_around = |it: char| it.is_whitespace() || QUOTES.contains(it) || "<>()[]*".contains(it);
    word.trim_start_matches(is_around).trim_end_matches(|it| is_around(it) || PUNCTUATION.contains(it))
}

/// Cleans the ends of a result. A handler goes on with it, so what may or may not belong to it is refused.
pub(crate) fn result(text: &str) -> Result<String, String> {
    let text = uncoloured(text);
    let text = text.trim_matches(|it| it == ' ' || is_hidden(it));
    let is_json = text.starts_with(['{', '[', '"']);
    let is_wrong =
        |it| it == char::REPLACEMENT_CHARACTER || if is_json { is_invisible(it) } else { is_hidden(it) };
    if let Some((wrong, at)) = text.chars().zip(1..).find(|(it, _)| is_wrong(*it)) {
        let code = u32::from(wrong);
        return Err(format!(
            "has the invisible or undecoded character U+{code:04X} at position {at}: remove it, or write it as \
             \\u{code:04x} in a JSON string"
        ));
    }
    let is_cut = !text.contains(' ') && text.ends_with(|it| PUNCTUATION.contains(it) || QUOTES.contains(it));
    if !is_json && (is_cut || text.starts_with(|it| QUOTES.contains(it))) {
        return Err("has a quote or punctuation at one end: remove it, or write a JSON string".to_owned());
    }
    Ok(text.to_owned())
}

/// Returns a JSON body without colours and a byte order mark. The error has the place, and none of the text.
pub(crate) fn json_body(body: &[u8]) -> Result<Vec<u8>, Refused> {
    let refused = |why: String| Refused::Decision(format!("the body of the response is no JSON: {why}"));
    let text = str::from_utf8(body).map_err(|error| {
        refused(format!("byte {} is not UTF-8; save the text as UTF-8", error.valid_up_to() + 1))
    })?;
    let text = uncoloured(text);
    let text = text.trim_matches(|it| is_hidden(it) && !char::is_ascii_whitespace(&it));
    let Err(error) = serde_json::from_str::<Value>(text) else { return Ok(text.into()) };
    let line = text.lines().nth(error.line().saturating_sub(1)).unwrap_or_default();
    let there = line.get(error.column().saturating_sub(1)..).and_then(|rest| rest.chars().next());
    Err(refused(match there {
        Some(it) if is_hidden(it) => format!("{error}, the invisible character U+{:04X}", u32::from(it)),
        Some('`') => format!("{error}; remove the backticks"),
        Some('/' | '#') => format!("{error}; JSON has no comments"),
        Some(it) if it != '"' && QUOTES.contains(it) => format!("{error}; use straight double quotes"),
        Some(_) | None => error.to_string(),
    }))
}
