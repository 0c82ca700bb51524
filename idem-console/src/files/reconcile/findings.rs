//! Turns the rows of each operation into its findings.

use std::collections::BTreeSet;

use super::{Reading, Rows, calls::Calls, causes, columns::Columns, piles::Reasons, remarks::spans};
use crate::{
    decisions::{
        batch::{Findings, named},
        problem::Problem,
    },
    text::escape::label,
};

/// How many rows stand beside one decision.
const SHOWN: usize = 5;

/// Returns the findings of each operation whose rows can all be used and agree.
pub(super) fn findings(
    calls: &Calls<'_>,
    said: &Rows<'_>,
    columns: &Columns<'_>,
    reading: &Reading,
    problems: &mut Vec<Problem>,
    reasons: &mut Reasons,
) -> Vec<Findings> {
    let (said, mut all): (Vec<_>, _) = (said.iter().collect(), Vec::new());
    for effects in said.chunk_by(|(one, _), (other, _)| one.case == other.case) {
        let Some(case) = effects.first().and_then(|(call, _)| calls.case(**call)) else { continue };
        let rows = || effects.iter().flat_map(|(_, rows)| rows.iter());
        let mut numbers: Vec<_> = rows().map(|it| it.row.number).collect();
        numbers.sort_unstable();
        let (source, mut findings) = (spans(&numbers), Vec::new());
        let mut named_problems = BTreeSet::new();
        let mut problem = |why: &str| {
            // Several calls of a batch can have the same problem.
            if named_problems.insert(why.to_owned()) {
                problems.push(Problem::about(named(case, &source), why));
            }
            reasons.insert(case.record.operation, format!("{source}: {why}"));
        };
        // The problems name each row of this operation already.
        if rows().all(|it| it.says.is_err()) {
            continue;
        }
        if !case.open().iter().all(|it| calls.is_chosen(it)) {
            let open = causes::listed(case.open().iter().map(|it| label(it)).collect());
            let keys = if rows().any(|it| it.is_by_reference) { "use provider keys and " } else { "" };
            problem(&format!(
                "each of {open} needs a finding, and only the chosen effect is decided; {keys}choose no effect, or use the console's list"
            ));
            continue;
        }
        for (call, rows) in effects {
            let results: BTreeSet<_> = rows.iter().map(|it| it.result().map(|it| &it.result)).collect();
            let effect = label(call.effect);
            match results.first() {
                _ if rows.iter().any(|it| it.says.is_err()) => problem("one of its rows cannot be used"),
                Some(result) if results.len() == 1 => {
                    findings.push((call.effect.to_owned(), result.cloned()));
                }
                Some(None) if results.len() == 2 => problem(&format!(
                    "one row says that {effect} happened, and another that it did not; ignore the status of an earlier try"
                )),
                Some(_) | None => {
                    problem(&format!(
                        "the rows differ about {effect}, which may have been done twice; ask the provider, and settle it by hand"
                    ));
                }
            }
        }
        if findings.len() == effects.len() {
            let mut shown: Vec<_> = rows().collect();
            // The rows of the calls that are made again matter most.
            shown.sort_by_key(|it| it.result().is_some());
            shown.truncate(SHOWN);
            let lines = shown.iter().map(|it| columns.line(it.row, reading)).collect();
            let excerpts = shown.iter().map(|it| columns.excerpt(it.row)).collect();
            let statuses = effects
                .iter()
                .flat_map(|(call, rows)| {
                    rows.iter().map(|it| (label(call.effect), columns.status_of(it.row)))
                })
                .collect();
            let case = case.clone();
            all.push(Findings { case, effects: findings, source, cells: lines, excerpts, statuses });
        }
    }
    all
}
