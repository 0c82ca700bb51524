//! Compares the operations in doubt with a provider's export. What a file does not say stays in doubt.

mod blocked;
mod calls;
mod causes;
mod columns;
mod decided;
mod excerpt;
mod findings;
mod left_out;
mod others;
mod piles;
mod remarks;
mod results;
mod reused;
mod rows;
mod sort;
mod template;

use std::collections::{BTreeMap, HashSet};

use crate::{
    Desk, Refused,
    decisions::{batch::Proposal, result_shape::Known},
    files::sheet::{Sheet, is_named},
    text::escape::label,
};
pub(crate) use calls::export;
use calls::{Call, Calls};
use columns::Columns;
use findings::findings;
use left_out::LeftOut;
pub(crate) use piles::Pile;
use piles::Reasons;
pub use remarks::merge_equal;
use remarks::{Remarks, spans};
use reused::Comparison;
use rows::Said;
use sort::Sorted;

/// The status of every row of a file that has no column for it.
const EVERY_ROW: &str = "*";

/// What a person says about a file. `None` leaves the choice to the names in its header.
#[derive(Debug, Default)]
pub struct Reading {
    /// The column with provider keys, operations or references.
    pub key: Option<String>,
    /// The column with the status. An empty name says that there is none.
    pub status: Option<String>,
    /// What each status means.
    pub meanings: Vec<(String, Meaning)>,
    /// Only rows that have this value in this column are read.
    pub filter: Option<(String, String)>,
    /// The kept rows are about the effect of this name or label, and no other effect is decided.
    pub effect: Option<String>,
    /// Whether a meaning that no row needs is reported. A page keeps those of the column that it showed before.
    pub needs_each_meaning: bool,
    /// As for [`Desk::settle`].
    pub any_shape: bool,
    /// Whether the open keyed calls of blocked and stopped operations are settled too.
    pub blocked: bool,
}

/// What a status means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// The call happened. In the result, `<name>` stands for the cell of that column. It is empty for the default.
    Happened(String),
    /// The call did not happen.
    NotDone,
    /// The row is left out, and the other rows of its call decide.
    Ignored,
    /// The row decides nothing, and neither do the other rows of its call.
    Unknown,
}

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
    pub problems: Vec<String>,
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

/// The rows of each call.
type Rows<'a> = BTreeMap<Call<'a>, Vec<Said<'a>>>;

/// A callback that is told how many records were compared with the file so far.
type Progress<'a> = &'a mut (dyn FnMut(usize) + Send);

impl Desk {
    /// Matches the rows of a file with the operations in doubt, and writes nothing. `progress` is told how many
    /// records it has compared. Not a stable interface.
    ///
    /// # Errors
    /// `Decision` if the file has no header, or lacks a column or a value that was named, or every named status. `Store`.
    #[doc(hidden)]
    pub async fn reconcile(
        &self,
        sheet: &Sheet,
        reading: &Reading,
        mut progress: impl FnMut(usize) + Send,
    ) -> Result<Plan, Refused> {
        let (mut cases, doubts) = self.waiting(|it| it.in_doubt, usize::MAX).await?;
        let mut blocked = self.blocked_with_keyed_call(reading.blocked).await?;
        let settled_too = if reading.blocked { blocked.len() } else { 0 };
        cases.extend(blocked.drain(..settled_too));
        let calls = Calls::of(&cases).about(reading.effect.as_deref());
        let columns = Columns::find(sheet, reading, &calls)?;
        let name = |column: Option<usize>| column.map(|at| columns.header.cell(at).to_owned());
        let mut plan = Plan {
            header: columns.header.cells.clone(),
            key: name(columns.key),
            status: name(columns.status),
            effects: calls.effects(),
            result: columns.default_result(),
            doubts,
            blocked: settled_too,
            ..Plan::default()
        };
        if reading.needs_each_meaning {
            plan.warnings = absent_statuses(&columns, reading).map_err(|why| sheet.refusal(why))?;
        }
        plan.warnings.extend(results_without_brackets(&columns, reading));
        plan.warnings.extend(blocked::warning(columns.rows, &blocked));
        if reading.blocked {
            plan.problems = self.running_with_rows(columns.rows, &cases).await?;
            plan.has_matches = !plan.problems.is_empty();
        }
        let chosen = calls.chosen_effect().map(label);
        if let Some(absent) = chosen.as_ref().filter(|it| !plan.effects.contains(it)) {
            plan.problems.push(absent_effect(absent, &plan.effects));
            return Ok(plan);
        }
        let Some(key) = columns.key else {
            plan.problems.push(columns.without_key(&calls));
            return Ok(plan);
        };
        let (mut unusable, mut warnings, mut known) = (Remarks::default(), Remarks::default(), Known::new());
        let Sorted { mut said, filtered_out, unmatched, overruled } =
            plan.read(key, &columns, reading, &calls, &mut unusable);
        plan.warnings.extend(plan.shared_results());
        self.refuse_other_results(&calls, &mut said, &columns, reading.any_shape, &mut known, &mut warnings)
            .await;
        let mut comparison = Comparison::of(&said, &columns, key, filtered_out);
        let left_out = LeftOut::of(&columns, key, reading, &cases, &mut comparison.others);
        let unread = self.read_others(&mut comparison.others, &cases, &mut progress).await?;
        plan.warnings.extend(unread.map(ToOwned::to_owned));
        plan.has_matches |= !said.is_empty();
        comparison.refuse_reused(&calls, &mut said, &mut warnings);
        for it in said.values().flatten() {
            if let Err(why) = &it.says {
                unusable.add(why, it.row);
            }
        }
        plan.problems.extend(unusable.sentences());
        if said.is_empty() && plan.left_out == 0 {
            plan.problems.push(columns.without_key(&calls));
        }
        if !unmatched.is_empty() {
            let numbers: Vec<_> = unmatched.iter().map(|row| row.number).collect();
            let what = chosen.map_or("operation".to_owned(), |it| format!("call of {it}"));
            plan.unmatched = Some(format!("No {what} in doubt matches {}", spans(&numbers)));
            plan.warnings.splice(..0, self.contradictions(&unmatched, key, &columns, reading).await?);
        }
        let mut reasons = Reasons::new();
        let findings = findings(&calls, &said, &columns, reading, &mut plan.problems, &mut reasons);
        let (proposals, refusals) = self.propose(findings, reading.any_shape, &mut known).await;
        plan.problems.extend(refusals.sentences());
        reasons.extend(refusals.reasons());
        let decided: HashSet<_> = proposals.iter().map(|it| it.case.record.operation).collect();
        for (call, row) in overruled {
            if calls.case(call).is_some_and(|case| decided.contains(&case.record.operation)) {
                let shown = columns.line(row, reading);
                plan.warnings
                    .push(format!("row {} is left out, and its call is made again: {shown}", row.number));
            }
        }
        plan.warnings.extend(warnings.sentences());
        plan.warnings.splice(..0, self.twins_of(&proposals).await);
        plan.proposals = proposals;
        if reading.blocked {
            plan.name_held();
        }
        plan.sort_undecided(&cases, &said, &left_out, &comparison.others, &reasons);
        Ok(plan)
    }
}

fn absent_effect(chosen: &str, effects: &[String]) -> String {
    match effects {
        [] => format!("No call of {chosen} is in doubt"),
        _ => format!("No call of {chosen} is in doubt, only calls of {}", causes::listed(effects.to_vec())),
    }
}

/// Returns a warning for each named status that no row has, since a script cannot know the statuses of its next
/// file. If no row has any of them, or the file has no statuses, the wrong column is read, which is an error.
fn absent_statuses(columns: &Columns<'_>, reading: &Reading) -> Result<Vec<String>, String> {
    let place = match columns.status {
        Some(at) => format!("its column is {:?}", columns.header.cell(at)),
        None => "no column is read as the status".to_owned(),
    };
    let named = reading.meanings.iter().map(|(status, _)| status);
    let absent = named.filter(|status| columns.rows.iter().all(|row| columns.status_of(row) != **status));
    let warnings: Vec<_> =
        absent.map(|status| format!("no row has the status {status:?}: {place}")).collect();
    let is_misread = columns.status.is_none() || warnings.len() == reading.meanings.len();
    match warnings.first() {
        Some(first) if is_misread => Err(first.clone()),
        Some(_) | None => Ok(warnings),
    }
}

/// Returns a warning for each result that is the name of a column, and so the same text for every row.
fn results_without_brackets(columns: &Columns<'_>, reading: &Reading) -> Vec<String> {
    let warning = |(_, meaning): &(String, Meaning)| {
        let Meaning::Happened(result) = meaning else { return None };
        let is_column = !result.contains('<') && columns.header.cells.iter().any(|it| is_named(it, result));
        (is_column && !result.is_empty()).then(|| {
            format!("the result {result:?} is this very text; for the cell of that column, write <{result}>")
        })
    };
    reading.meanings.iter().filter_map(warning).collect()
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
    fn shared_results(&self) -> Vec<String> {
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
        statuses.retain(|result, statuses| !result.is_empty() && statuses.len() > 1);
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
        format!("Of the decided calls, {happened} happened and {repeated} did not.{left_out}")
    }
}
