//! Finds the words of a text that may name records.

use std::collections::{BTreeSet, HashSet};

use idem_core::store::{Key, OperationId};
use percent_encoding::percent_decode_str;
use serde_json::Value;
use uuid::Uuid;

use crate::text::sanitize::{QUOTES, bare, visible};

/// The names, operations and keys that a text may contain.
pub(crate) struct Sought {
    pub(crate) names: Vec<String>,
    pub(crate) operations: Vec<OperationId>,
    pub(crate) keys: Vec<String>,
    /// Whether the text is one word, and so means one record.
    pub(crate) is_one: bool,
}

impl Sought {
    pub(crate) fn of(text: &str) -> Self {
        let (whole, unescaped) = (whole(text), whole(&unescaped(text)));
        let lower = format!("{whole} {unescaped}").to_ascii_lowercase();
        let words: BTreeSet<_> = lower.split(|it: char| !it.is_ascii_alphanumeric() && it != '-').collect();
        let is_name = |word: &&&str| word.len() == 8 && word.bytes().all(|it| it.is_ascii_hexdigit());
        let operations = words.iter().filter_map(|word| Uuid::parse_str(word).ok());
        // A backslash or a full stop may belong to the key, so both readings count.
        let keys = parts(&whole).chain(parts(&unescaped)).flat_map(|part| [part, bare(part)]);
        let keys = keys.chain([text.trim()]);
        let keys: BTreeSet<_> = keys.filter(|part| part.parse::<Key>().is_ok()).collect();
        Self {
            names: words.iter().filter(is_name).map(ToString::to_string).collect(),
            operations: operations.map(|id| OperationId::from_bytes(id.into_bytes())).collect(),
            keys: keys.into_iter().map(ToOwned::to_owned).collect(),
            is_one: !bare(&whole).is_empty() && !bare(&whole).contains(is_between),
        }
    }
}

/// The text as one key or id.
pub(crate) fn whole(text: &str) -> String {
    visible(text).trim().trim_matches('"').to_owned()
}

/// The text as one reference or account, and then without what a person has typed around it.
pub(crate) fn readings(text: &str) -> Vec<String> {
    let whole = whole(text);
    let mut readings =
        [&whole, bare(&whole), bare(&whole).trim_start_matches('#')].map(ToOwned::to_owned).to_vec();
    readings.dedup();
    readings.retain(|it| !it.is_empty());
    readings
}

/// The distinct words of a text, without the punctuation around them.
pub(super) fn words(text: &str) -> BTreeSet<String> {
    let whole = whole(text);
    let words = whole.split(is_between).map(bare).filter(|word| word.contains(char::is_alphanumeric));
    words.map(ToOwned::to_owned).collect()
}

/// What a person can search for alone: each quoted string, each word, and each part of a path or an address.
pub(super) fn choices(text: &str) -> Vec<String> {
    let text = visible(text);
    let mut choices = json_strings(&text);
    for line in unescaped(&text).lines() {
        // An apostrophe may belong to a string, or stand before it, so quotes are not paired.
        for quotes in ["\"", QUOTES] {
            let inner = line.trim_matches(|it| !quotes.contains(it)).split(|it| quotes.contains(it));
            let is_string = |it: &&str| it.starts_with(|it: char| it.is_alphanumeric() || it == '#');
            choices.extend(inner.filter(is_string).map(ToOwned::to_owned));
        }
        for word in line.split(is_between) {
            choices.push(bare(word).to_owned());
            // A reference may be `#5501` or `5501`.
            choices.extend(word.split('#').skip(1).map(|number| format!("#{}", bare(number))));
            let parts = word.split(['/', '?', '&', ':', '|', '#']).map(bare);
            choices.extend(parts.map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned()));
        }
    }
    let mut seen = HashSet::new();
    choices.retain(|it| it.contains(char::is_alphanumeric) && seen.insert(it.clone()));
    choices
}

/// The first values with a digit in a line of an application's log, such as `order=ORD-1` or `"order":"ORD-1"`.
/// Only these are tried on the operations that have ended.
pub(crate) fn values(line: &str) -> Vec<String> {
    /// Each may cost a search of all recent records.
    const MOST: usize = 4;
    let line = whole(line).replace("\":", "=");
    let after_names = line.split('=').skip(1).map(|rest| rest.trim_start_matches([' ', '"']));
    let words = after_names.filter_map(|rest| rest.split(is_between).next()).map(bare);
    // A short number is rather a status or a count, and a colon is part of a time.
    let is_id =
        |word: &&str| word.len() > 3 && word.contains(|it: char| it.is_ascii_digit()) && !word.contains(':');
    words.filter(is_id).take(MOST).map(ToOwned::to_owned).collect()
}

/// Reads 32 hex digits, or a UUID of the version that provider keys have.
pub(super) fn provider_key(text: &str) -> Option<Uuid> {
    Uuid::try_parse(text).ok().filter(|key| text.len() == 32 || key.get_version_num() == 8)
}

fn is_between(it: char) -> bool {
    it.is_whitespace() || QUOTES.contains(it) || "=,;()[]{}".contains(it)
}

/// The strings in the lines that end with a JSON object.
pub(super) fn json_strings(text: &str) -> Vec<String> {
    let json = text.lines().filter_map(|line| serde_json::from_str(line.get(line.find('{')?..)?).ok());
    json.flat_map(strings_in).collect()
}

fn strings_in(json: Value) -> Vec<String> {
    match json {
        Value::String(text) => vec![text],
        Value::Array(items) => items.into_iter().flat_map(strings_in).collect(),
        Value::Object(members) => members.into_values().flat_map(strings_in).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) => Vec::new(),
    }
}

/// Undoes the escapes of a line inside a JSON log, as far as they hide words.
pub(super) fn unescaped(text: &str) -> String {
    let escapes = [
        (r"\u001b", "\u{1b}"),
        (r"\u001B", "\u{1b}"),
        (r"\x1b", "\u{1b}"),
        (r"\u0022", "\""),
        (r"\n", "\n"),
        (r"\r", "\r"),
        (r"\t", "\t"),
        ("\\", ""),
    ];
    escapes.into_iter().fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
}

fn parts(text: &str) -> impl Iterator<Item = &str> {
    let words = text.split(is_between).chain(text.split_whitespace()).chain(text.split('"'));
    // In a line of a log, a short word is hardly a key.
    words.filter(|word| word.len() >= 6).chain(labelled(text)).chain(text.lines().map(str::trim))
}

/// The words behind `key:` or `key=`. Other colons divide nothing: `refund:order-1` is not `order-1`.
fn labelled(text: &str) -> impl Iterator<Item = &str> {
    text.match_indices([':', '=']).filter_map(|(at, _)| {
        let label = text.get(..at)?.trim_end_matches('"').as_bytes().last_chunk::<3>()?;
        let value = text.get(at + 1..).filter(|_| label.eq_ignore_ascii_case(b"key"))?;
        let value = value.trim_start_matches([' ', '"']);
        // No key is longer.
        let value = value.get(..value.floor_char_boundary(1024))?;
        value.split(|it: char| it.is_whitespace() || "\"',;&}".contains(it)).next()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_log_names_records_by_their_names_operations_and_keys() {
        let line = r#"POST /charges key="Order-1042" idem{key=KeyId(3857A445) operation=0b9c41d2-5e0f-4c55-9d0e-6a1f7f0a2b11}"#;
        let sought = Sought::of(line);
        assert_eq!(sought.names, ["3857a445"]);
        assert_eq!(sought.operations.len(), 1);
        assert!(sought.keys.contains(&"Order-1042".to_owned()) && !sought.is_one, "{:?}", sought.keys);
        let key = Sought::of(" \"42\"\n");
        // With `raw_keys`, the quotes belong to the key.
        assert!(key.is_one && key.keys == ["\"42\"", "42"], "{:?}", key.keys);
    }
}
