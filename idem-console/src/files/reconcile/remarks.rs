//! Collects remarks about the rows of a file, so that rows with the same remark share one sentence.

use std::collections::{BTreeMap, BTreeSet};

use crate::{decisions::problem::Problem, files::sheet::Row};

/// How many spans of rows a sentence names.
const SPANS: usize = 200;

/// Remarks, each with the rows that it is about.
#[derive(Default)]
pub(super) struct Remarks(BTreeMap<String, BTreeSet<usize>>);

impl Remarks {
    pub(super) fn add(&mut self, remark: impl Into<String>, row: &Row) {
        self.0.entry(remark.into()).or_default().insert(row.number);
    }

    pub(super) fn problems(self) -> impl Iterator<Item = Problem> {
        self.0.into_iter().map(|(remark, rows)| Problem::about(spans(&Vec::from_iter(rows)), remark))
    }
}

/// Names sorted rows, such as `rows 2 to 40, 44`.
pub(super) fn spans(rows: &[usize]) -> String {
    let all: Vec<_> = rows.chunk_by(|one, next| *next <= one + 1).collect();
    let span = |span: &&[usize]| match span {
        [first, .., last] if first != last => format!("{first} to {last}"),
        _ => span.first().map_or_default(ToString::to_string),
    };
    let named = all.iter().take(SPANS).map(span).collect::<Vec<_>>().join(", ");
    match (rows.len(), all.iter().skip(SPANS).map(|span| span.len()).sum::<usize>()) {
        (1, _) => format!("row {named}"),
        (_, 0) => format!("rows {named}"),
        (_, more) => format!("rows {named} and {more} later ones"),
    }
}
