//! Tells whether a text, such as the lines of a log, has a whole reference, key or account.

use std::collections::HashSet;

use percent_encoding::percent_decode_str;

use super::terms::{json_strings, unescaped};
use crate::text::sanitize::visible;

/// A text as it was pasted, and without the escapes of JSON and of addresses.
pub(super) struct Mentions {
    readings: Vec<String>,
    /// Spares a long text the search for each of thousands of references.
    words: HashSet<String>,
}

impl Mentions {
    pub(super) fn of(text: &str) -> Self {
        let strings = json_strings(text);
        let decoded = percent_decode_str(text).decode_utf8_lossy();
        let mut readings = [text, &unescaped(text), &decoded, &strings.join("\n")].map(visible).to_vec();
        readings.dedup();
        let words = readings.iter().flat_map(|it| words_of(it)).map(ToOwned::to_owned).collect();
        Self { readings, words }
    }

    pub(super) fn in_lower_case(&self) -> Self {
        let lower = |it: &String| it.to_ascii_lowercase();
        Self {
            readings: self.readings.iter().map(lower).collect(),
            words: self.words.iter().map(lower).collect(),
        }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        let name = visible(name);
        let name = name.trim();
        words_of(name).next().is_some()
            && words_of(name).all(|word| self.words.contains(word))
            && self.readings.iter().any(|text| has_words(text, name))
    }
}

fn words_of(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty())
}

/// So `invoice 50` does not find `invoice 501`.
pub(super) fn has_words(text: &str, words: &str) -> bool {
    text.match_indices(words).any(|(at, _)| {
        let (before, rest) = text.split_at(at);
        !before.ends_with(char::is_alphanumeric) && !rest[words.len()..].starts_with(char::is_alphanumeric)
    })
}
