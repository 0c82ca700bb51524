//! Reads a list of ids, as psql or sqlite3 print it, or as a spreadsheet saves it.

use std::collections::HashMap;

use super::{
    export::{Export, REWRITTEN, is_rewritten},
    listed, sheet, shown,
};
use crate::{
    Refused,
    ids::{can_be_id, is_formatted_number, is_id, is_nothing},
    pasted::visible,
    refused::refused,
    sheet::{Row, UNDECODED},
};

#[derive(Default)]
pub(super) struct IdList {
    /// The first line of each text. Some texts are no ids, such as `null`.
    lines: HashMap<String, usize>,
    /// Headers and footers, with the numbers of their lines.
    skipped: Vec<(usize, String)>,
    /// The number of empty lines before the last id.
    empty: usize,
}

impl IdList {
    pub(super) fn read(bytes: &[u8], export: &Export) -> Result<Self, Refused> {
        let sheet = sheet(bytes)?;
        let lines: Vec<_> = sheet.rows.iter().map(|row| (row.number, text_of(row))).collect();
        let is_known = |text: &str| export.by_id.contains_key(text);
        let is_value = |text: &str| is_known(text) || is_id(text) || is_nothing(text);
        let last_value = lines.iter().rev().find(|(_, text)| !is_rule(text) && is_value(text));
        let last_value = last_value.map_or(0, |(number, _)| *number);
        let mut list = Self::default();
        // True before the first value, and again after a footer, since a second query may follow.
        let mut is_above_values = true;
        for (number, text) in lines.iter().filter(|(_, text)| !is_rule(text)) {
            if let Some(why) = flaw(text, is_known) {
                return refused(format!("line {number}: {why}"));
            }
            let is_footer = has_count(text) && (*number > last_value || text.starts_with('('));
            let is_header = is_above_values && !is_value(text) && !is_formatted_number(text);
            is_above_values = is_footer || is_header;
            if is_above_values {
                list.skipped.push((*number, text.clone()));
            } else {
                list.lines.entry(text.clone()).or_insert(*number);
            }
        }
        let filled = lines.iter().filter(|(number, _)| *number <= last_value).count();
        list.empty = last_value.saturating_sub(filled);
        Ok(list)
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.lines.contains_key(id)
    }

    pub(super) fn first(&self) -> Option<&str> {
        self.lines.iter().min_by_key(|(_, line)| **line).map(|(text, _)| text.as_str())
    }

    /// Returns the texts that cannot be ids, each with its first line.
    pub(super) fn no_ids(&self) -> Vec<(usize, &str)> {
        let no_ids = self.lines.iter().filter(|(text, _)| !can_be_id(text));
        let mut no_ids: Vec<_> = no_ids.map(|(text, line)| (*line, text.as_str())).collect();
        no_ids.sort_unstable();
        no_ids
    }

    pub(super) fn without_row(&self, export: &Export) -> usize {
        self.lines.keys().filter(|id| can_be_id(id) && !export.by_id.contains_key(*id)).count()
    }

    /// Names what was skipped.
    pub(super) fn note(&self, file: &str) -> Option<String> {
        let named = self.skipped.iter().map(|(number, text)| format!("{} in line {number}", shown(text)));
        let mut parts = Vec::from_iter((!self.skipped.is_empty()).then(|| listed(named, ", ")));
        if self.empty > 0 {
            parts.push(format!("empty lines ({}), which is how a query prints NULL", self.empty));
        }
        (!parts.is_empty()).then(|| format!("Skipped in {file}: {}", parts.join("; ")))
    }
}

/// Returns a line without the frame of a table and the quotes of SQL. A space divides several cells.
fn text_of(row: &Row) -> String {
    let cells = row.cells.iter().flat_map(|cell| cell.split(['|', '│'])).map(|cell| {
        let cell = visible(cell);
        let cell = cell.trim();
        cell.strip_prefix('\'').and_then(|text| text.strip_suffix('\'')).unwrap_or(cell).to_owned()
    });
    cells.filter(|cell| !cell.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Such as `------` or `└────┘`. A single `-` is how some shops write "none".
fn is_rule(text: &str) -> bool {
    text != "-" && text.chars().all(|it| "-+= ".contains(it) || ('─'..='╿').contains(&it))
}

/// Such as `(3 rows)`, `Total: 3` or `Time: 0.3 ms`.
fn has_count(text: &str) -> bool {
    let is_number = |word: &str| word.trim_start_matches('(').starts_with(|it: char| it.is_ascii_digit());
    text.contains(' ') && text.split(' ').any(is_number)
}

/// Says why the list cannot be used.
fn flaw(text: &str, is_known: impl Fn(&str) -> bool) -> Option<String> {
    if text.contains(char::REPLACEMENT_CHARACTER) {
        return Some(format!("the text {UNDECODED}"));
    }
    if text.split(' ').any(is_rewritten) {
        return Some(REWRITTEN.to_owned());
    }
    // The number in a footer may equal a short id.
    let has_id =
        text.split(' ').any(|word| is_known(word) && (word.len() > 6 || word.parse::<u32>().is_err()));
    (has_id && text.contains(' ')).then(|| "it has more than an id; select only that column".to_owned())
}
