//! Blocked and stopped operations with an open keyed call. They are not in doubt, since that call may be repeated.

use std::{
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use idem_core::admin::{Notes, Stuck};

use super::{Plan, calls::Calls, causes};
use crate::{
    CaseFile, Condition, Desk, Refused, decisions::problem::Problem, desk::open::Coverage, files::sheet::Row,
    text::format::counted,
};

/// How many operations are read if they only cause a warning.
const SAMPLE: usize = 1000;

pub(super) const ONLY_HAPPENED: &str = "a file settles the call of a blocked operation only as happened, since the \
    worker may have called again after the export; settle it by hand";

impl Desk {
    pub(super) async fn blocked_with_keyed_call(&self, reads_all: bool) -> Result<Vec<CaseFile>, Refused> {
        let is_wanted = |it: &Stuck| !it.in_doubt && (it.is_blocked() || it.is_stopped());
        let (mut cases, _) = self.waiting(is_wanted, if reads_all { usize::MAX } else { SAMPLE }).await?;
        cases.retain(|case| {
            let notes = Notes::of(&case.record);
            case.condition() == Condition::Abandoned && case.open().iter().any(|it| notes.is_keyed(it))
        });
        Ok(cases)
    }

    /// Returns sentences about the operations of these rows that are not among the `cases`: they are running, or
    /// have not failed often enough to be blocked.
    pub(super) async fn passed_over(
        &self,
        rows: &[Row],
        cases: &[CaseFile],
    ) -> Result<Vec<Problem>, Refused> {
        let (_, now) = self.store.place().await?;
        let known: HashSet<_> = cases.iter().map(|case| case.record.operation).collect();
        let mut running = Vec::new();
        let mut not_blocked = Vec::new();
        let visiting = self.visit_open(now + Duration::from_secs(1), now, |case| {
            if known.contains(&case.record.operation) {
                return;
            }
            if case.condition() == Condition::Running || case.is_blocked() {
                running.push(case);
            } else if case.condition() == Condition::Abandoned {
                not_blocked.push(case);
            }
        });
        let is_whole = visiting.await == Coverage::Whole;
        let predicate = "is running, or has just run; take a new export, and try again";
        let sentence = |name| Problem::Operation { name, predicate: predicate.to_owned() };
        let mut sentences: Vec<_> = matched(rows, &running).into_iter().map(sentence).collect();
        sentences.extend(not_blocked_yet(matched(rows, &not_blocked)));
        if !is_whole {
            sentences
                .push(Problem::General("Not all open operations could be compared with the rows".to_owned()));
        }
        Ok(sentences)
    }
}

/// Counts these operations in one sentence, and names each in another.
fn not_blocked_yet(names: Vec<String>) -> Vec<Problem> {
    if names.is_empty() {
        return Vec::new();
    }
    let count = counted(names.len(), "operation that is", "operations that are");
    let total = format!(
        "Rows have the provider keys of {count} not blocked yet, which a file does not settle. Wait until the worker \
        has run them, and try again with a new export, or use `idem settle`"
    );
    [Problem::General(total)]
        .into_iter()
        .chain(names.into_iter().map(|name| Problem::about(name, "not blocked yet")))
        .collect()
}

impl Plan {
    /// A finding lifts no stop that a person has ordered.
    pub(super) fn name_held(&mut self) {
        for proposal in self.proposals.iter().filter(|it| it.case.is_held()) {
            let name = proposal.case.name();
            let predicate = format!(
                "stays stopped, so the worker books it only after `idem retry {name}`; first see in \
                `idem show {name}` whether the reason for its stop is over"
            );
            self.problems.push(Problem::Operation { name, predicate });
        }
    }
}

/// Warns that rows are about operations which only `--blocked` settles.
pub(super) fn warning(rows: &[Row], blocked: &[CaseFile]) -> Option<String> {
    let names = matched(rows, blocked);
    let count = counted(names.len(), "blocked or stopped operation", "blocked or stopped operations");
    (!names.is_empty()).then(|| {
        format!(
            "rows have the provider keys of {count}, which only `idem reconcile --blocked` settles: {}",
            causes::listed(names)
        )
    })
}

/// Returns the names of the operations whose provider key is in any cell.
fn matched(rows: &[Row], cases: &[CaseFile]) -> Vec<String> {
    let calls = Calls::of(cases);
    let keys = rows.iter().flat_map(|row| &row.cells).filter(|cell| calls.is_id(cell));
    let named = keys.flat_map(|cell| calls.named_by(cell)).filter_map(|call| calls.case(call));
    named.map(CaseFile::name).collect::<BTreeSet<_>>().into_iter().collect()
}
