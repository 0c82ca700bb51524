//! The names of effects, which may come from requests, in a form that survives terminals and browsers.

use idem_core::Scope;
use serde_json::Value;

/// Returns the name itself, or a JSON string if a person, a form or an argument parser could misread it.
pub fn label(name: &str) -> String {
    if !name.starts_with(['"', '-']) && name.trim() == name && !name.contains(|it| it == '=' || is_hidden(it))
    {
        return name.to_owned();
    }
    let escape = |it: char| if is_hidden(it) { format!("\\u{:04x}", u32::from(it)) } else { it.into() };
    Value::from(name).to_string().chars().map(escape).collect()
}

/// Returns a route for people. That of a job is its scope, which has a prefix.
pub(crate) fn route_words(route: &str) -> String {
    route.strip_prefix(Scope::JOB_PREFIX).map_or_else(|| route.to_owned(), |job| format!("job {job}"))
}

/// Control characters, unusual spaces, and characters without width or with a direction.
pub(crate) fn is_hidden(it: char) -> bool {
    it.is_control()
        || (it.is_whitespace() && it != ' ')
        || matches!(it, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// Whether a character changes the direction of the text around it.
fn is_direction(it: char) -> bool {
    matches!(it, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Writes each direction mark as its JSON escape, so that no text reorders what a person reads.
pub fn escape_directions(text: &str) -> String {
    replace_directions(text, |code| format!("\\u{code:04x}"))
}

pub(crate) fn replace_directions(text: &str, by: impl Fn(u32) -> String) -> String {
    let mut replaced = String::with_capacity(text.len());
    for it in text.chars() {
        if is_direction(it) { replaced.push_str(&by(it.into())) } else { replaced.push(it) }
    }
    replaced
}
