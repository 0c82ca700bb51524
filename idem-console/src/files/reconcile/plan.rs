//! What a file would decide, with all that a person should know before.

use std::collections::BTreeMap;

use super::{Meaning, Reading, causes, columns};
use crate::{
    Refused,
    decisions::{batch::Proposal, problem::Problem},
    files::sheet::Sheet,
    lists::operations::Line,
};

/// What a file would decide.
#[derive(Default)]
#[expect(missing_docs, reason = "the names of the columns")]
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct Plan {
    pub header: Vec<String>,
    pub key: Option<String>,
    pub status: Option<String>,
    /// The labels of the effects in doubt, the most frequent first.
    pub effects: Vec<String>,
    /// Each status of a row that matches, with its number of rows and its meaning.
    pub statuses: Vec<(String, usize, Meaning)>,
    /// The result that is used unless a person gives one.
    pub result: String,
    pub proposals: Vec<Proposal>,
    /// What a person should check before the decisions are written.
    pub warnings: Vec<String>,
    /// The number of rows that the filter or their status leaves out.
    pub left_out: usize,
    /// A sentence for each row that cannot be used, and for each operation that its rows do not decide.
    pub problems: Vec<Problem>,
    /// A sentence about the rows of other operations, of which an export has many.
    pub unmatched: Option<String>,
    /// The number of operations in doubt.
    pub doubts: usize,
    /// The number of blocked and stopped operations that the file may settle too.
    pub blocked: usize,
    /// Whether a row has the key of an operation that the file may settle.
    pub has_matches: bool,
    /// The calls whose rows cannot be used or are left out, and those that no row names.
    pub unusable: Pile,
    pub without_row: Pile,
}

/// Calls that a file does not decide.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "references must not reach a log")]
#[non_exhaustive]
pub struct Pile {
    /// The number of calls.
    pub count: usize,
    /// The first of them.
    pub calls: Vec<Undecided>,
}

/// A call that stays in doubt.
#[expect(missing_debug_implementations, reason = "references must not reach a log")]
#[non_exhaustive]
pub struct Undecided {
    /// Its operation.
    pub line: Line,
    pub(crate) effect: String,
    /// Its own reference.
    pub reference: Option<String>,
    /// Why its rows cannot be used. Empty if it has none.
    pub(crate) reason: String,
}

impl Plan {
    /// Decides nothing, and has only the header and a person's choices, so that a form can show them again.
    pub(crate) fn of_choices(sheet: &Sheet, reading: &Reading) -> Result<Self, Refused> {
        let (header, _) = columns::table(sheet, reading)?;
        let statuses = reading.meanings.iter().map(|(status, meaning)| (status.clone(), 0, meaning.clone()));
        Ok(Self {
            header: header.cells.clone(),
            key: reading.key.clone(),
            status: reading.status.clone().filter(|name| !name.is_empty()),
            statuses: statuses.collect(),
            ..Self::default()
        })
    }

    /// Returns a warning for each result that several statuses have. A failed charge has an id too, so with the
    /// result of a paid one it would be booked as paid.
    pub(super) fn shared_results(&self) -> Vec<String> {
        let mut statuses = BTreeMap::<_, Vec<_>>::new();
        for (status, _, meaning) in &self.statuses {
            let Meaning::Happened(result) = meaning else { continue };
            let result = if result.trim().is_empty() { &self.result } else { result.trim() };
            statuses.entry(result).or_default().push(format!("{status:?}"));
        }
        let warning = |(result, statuses): (&str, Vec<String>)| {
            format!(
                "the statuses {} have the same result, {result}, so the handler cannot tell them apart; if one \
                 is a decline, give it a result of its own",
                causes::listed(statuses)
            )
        };
        // `null` is the result of each kind of decline.
        statuses.retain(|result, statuses| !matches!(*result, "" | "null") && statuses.len() > 1);
        statuses.into_iter().map(warning).collect()
    }

    /// Counts the decided calls by their meaning.
    pub fn totals(&self) -> String {
        let (repeated, happened) = self.decided_calls();
        let left_out = match self.left_out {
            0 => String::new(),
            1 => " 1 row is left out.".to_owned(),
            rows => format!(" {rows} rows are left out."),
        };
        let nulls = Proposal::nulls(&self.proposals).map_or_default(|sentence| format!("\n{sentence}"));
        format!("Of the decided calls, {happened} happened and {repeated} did not.{left_out}{nulls}")
    }
}
