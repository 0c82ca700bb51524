//! Collects remarks about the rows of a file, so that rows with the same remark share one sentence.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::{files::sheet::Row, text::stored_error::is_operation_name};

/// How many spans of rows a sentence names.
const SPANS: usize = 200;

/// Remarks, each with the rows that it is about.
#[derive(Default)]
pub(super) struct Remarks(BTreeMap<String, BTreeSet<usize>>);

impl Remarks {
    pub(super) fn add(&mut self, remark: impl Into<String>, row: &Row) {
        self.0.entry(remark.into()).or_default().insert(row.number);
    }

    pub(super) fn sentences(self) -> impl Iterator<Item = String> {
        self.0.into_iter().map(|(remark, rows)| format!("{}: {remark}", spans(&Vec::from_iter(rows))))
    }
}

/// Names sorted rows, such as `rows 2 to 40, 44`.
pub(super) fn spans(rows: &[usize]) -> String {
    let all: Vec<_> = rows.chunk_by(|one, next| *next <= one + 1).collect();
    let span = |span: &&[usize]| match span {
        [first, .., last] if first != last => format!("{first} to {last}"),
        _ => span.first().map(ToString::to_string).unwrap_or_default(),
    };
    let named = all.iter().take(SPANS).map(span).collect::<Vec<_>>().join(", ");
    match (rows.len(), all.iter().skip(SPANS).map(|span| span.len()).sum::<usize>()) {
        (1, _) => format!("row {named}"),
        (_, 0) => format!("rows {named}"),
        (_, more) => format!("rows {named} and {more} later ones"),
    }
}

/// Merges the sentences, such as `row 2: why`, whose reasons differ only in the operations that they name.
pub fn merge_equal(sentences: &[String]) -> Vec<String> {
    let mut groups: Vec<Vec<(&str, &str)>> = Vec::new();
    let mut places = HashMap::new();
    for sentence in sentences {
        let (subject, why) = sentence.split_once(": ").unwrap_or(("", sentence));
        let words: Vec<_> = why.split([' ', ',', ';']).filter(|word| !is_operation_name(word)).collect();
        let at = *places.entry((subject.is_empty(), words)).or_insert(groups.len());
        match groups.get_mut(at) {
            Some(group) => group.push((subject, why)),
            None => groups.push(vec![(subject, why)]),
        }
    }
    groups.iter().filter_map(|group| merged(group)).collect()
}

fn merged(group: &[(&str, &str)]) -> Option<String> {
    let ((first, why), others) = group.split_first()?;
    let subjects = |all: &[(&str, &str)]| {
        let named: Vec<_> = all.iter().take(SPANS).map(|(subject, _)| *subject).collect();
        let more = all.len() - named.len();
        if more > 0 { format!("{} and {more} more", named.join(", ")) } else { named.join(", ") }
    };
    Some(if first.is_empty() {
        // Such a sentence has its operation as its first word, if it has one.
        let differing = others.iter().filter(|(_, other)| other != why);
        let names: Vec<_> = differing.filter_map(|(_, other)| other.split_once(' ')).collect();
        if names.is_empty() {
            (*why).to_owned()
        } else {
            format!("{why}. The same holds for {}", subjects(&names))
        }
    } else if others.iter().all(|(_, other)| other == why) {
        format!("{}: {why}", subjects(group))
    } else {
        format!("{first}: {why}. The same holds for {}", subjects(others))
    })
}
