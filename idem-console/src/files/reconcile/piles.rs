//! Tells why a file leaves each of the other calls in doubt.

use std::collections::{HashMap, HashSet};

use idem_core::{admin::Notes, store::OperationId};

use super::{
    Plan, Rows,
    calls::Call,
    left_out::LeftOut,
    others::Others,
    plan::{Pile, Undecided},
};
use crate::{CaseFile, files::sheet::Row, lists::operations::Line, text::escape::label};

/// How many calls of a pile are listed.
const LISTED: usize = 200;

const LEFT_OUT: &str = "its rows are left out by the filter, by their status or by the chosen effect";

/// Why operations whose rows could be read got no decision.
pub(super) type Reasons = HashMap<OperationId, String>;

impl Plan {
    /// Puts each call of these operations that has no proposal on one of the two last piles.
    pub(super) fn sort_undecided(
        &mut self,
        cases: &[CaseFile],
        said: &Rows<'_>,
        left_out: &LeftOut,
        others: &Others,
        reasons: &Reasons,
    ) {
        let decided: HashSet<_> = self.proposals.iter().map(|it| it.case.record.operation).collect();
        for (at, case) in cases.iter().enumerate().filter(|(_, it)| !decided.contains(&it.record.operation)) {
            for effect in case.open() {
                let call = Call { case: at, effect: &effect };
                let reason = match said.get(&call) {
                    Some(rows) => {
                        let of_row =
                            rows.iter().find_map(|it| Some(row_and(it.row, it.says.as_ref().err()?)));
                        of_row.or_else(|| reasons.get(&case.record.operation).cloned()).unwrap_or_default()
                    }
                    // A row that was left out, or is about another effect, must not look like a missing one.
                    None if left_out.has_row(at, case, &effect, others) => LEFT_OUT.to_owned(),
                    None => {
                        self.without_row.add(case, &effect, String::new());
                        continue;
                    }
                };
                self.unusable.add(case, &effect, reason);
            }
        }
    }

    /// Counts the decided calls that are made again, and those that happened.
    pub(crate) fn decided_calls(&self) -> (usize, usize) {
        let calls: usize = self.proposals.iter().map(|it| it.case.open().len()).sum();
        let happened: usize = self.proposals.iter().map(|it| it.ruling.results.len()).sum();
        (calls - happened, happened)
    }
}

fn row_and(row: &Row, why: &str) -> String {
    format!("row {}: {why}", row.number)
}

impl Pile {
    fn add(&mut self, case: &CaseFile, effect: &str, reason: String) {
        self.count += 1;
        if self.calls.len() < LISTED {
            let reference = Notes::of(&case.record).reference(effect).map(ToOwned::to_owned);
            self.calls.push(Undecided { line: Line::of(case), effect: label(effect), reference, reason });
        }
    }
}
