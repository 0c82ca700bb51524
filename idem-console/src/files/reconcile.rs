//! Compares the operations in doubt with a provider's export. What a file does not say stays in doubt.
//!
//! `Desk::reconcile` fills a `Plan` in four steps. It finds the `Columns`, and sorts the rows by their call, each as
//! what it has `Said`. It refuses the rows whose result or reference may belong to another call. From the rest it
//! proposes decisions. Last, it sorts the undecided calls into piles by their `Reasons`. `Remarks` join the rows that
//! share a sentence, and `Known` keeps the earlier results with which a new one is compared.

mod blocked;
mod calls;
mod causes;
mod columns;
mod decided;
mod excerpt;
mod findings;
mod left_out;
mod misreadings;
mod other_tries;
mod others;
mod piles;
mod plan;
mod reading;
mod remarks;
mod results;
mod reused;
mod rows;
mod sort;
mod template;

use std::{
    collections::{BTreeMap, HashSet},
    mem,
};

use crate::{
    CaseFile, Desk, Refused,
    decisions::{
        batch::{Proposal, named},
        problem::Problem,
        result_shape::Known,
        ruling::Terms,
    },
    files::sheet::{Row, Sheet},
    text::escape::label,
};
pub(crate) use calls::export;
use calls::{Call, Calls};
use columns::Columns;
use findings::findings;
use left_out::LeftOut;
use misreadings::{absent_statuses, results_without_brackets};
use other_tries::LeftOutRow;
use others::Others;
use piles::Reasons;
pub use plan::Plan;
pub use reading::{Meaning, Reading};
use remarks::{Remarks, spans};
use reused::Comparison;
use rows::Said;
use sort::Sorted;

/// The status of every row of a file that has no column for it.
const EVERY_ROW: &str = "*";

/// The rows of each call.
type Rows<'a> = BTreeMap<Call<'a>, Vec<Said<'a>>>;

/// A callback that is told how many records were compared with the file so far.
type Progress<'a> = &'a mut (dyn FnMut(usize) + Send);

/// A file whose column of keys is known, and the operations with which it is compared.
#[derive(Clone, Copy)]
struct File<'a> {
    cases: &'a [CaseFile],
    calls: &'a Calls<'a>,
    columns: &'a Columns<'a>,
    reading: &'a Reading,
    key: usize,
}

/// What reading the rows leaves for the later steps.
struct Read<'a> {
    said: Rows<'a>,
    unmatched: Vec<&'a Row>,
    overruled: Vec<LeftOutRow<'a>>,
    left_out: LeftOut,
    others: Others,
    known: Known,
    warnings: Remarks,
}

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
        let columns = Columns::find(sheet, reading, &calls, self.audience)?;
        let mut plan = Plan { doubts, blocked: settled_too, ..empty_plan(&columns, &calls) };
        if reading.needs_each_meaning {
            plan.warnings =
                absent_statuses(&columns, reading).map_err(|why| sheet.refusal(why, self.audience))?;
        }
        plan.warnings.extend(results_without_brackets(&columns, reading));
        plan.warnings.extend(blocked::warning(columns.rows, &blocked));
        if reading.blocked {
            plan.problems = self.passed_over(columns.rows, &cases).await?;
            plan.has_matches = !plan.problems.is_empty();
        }
        // With nothing to settle, the operations that were passed over explain why no row has a match.
        let is_explained = plan.has_matches && cases.is_empty();
        let is_absent = |_: &&str| !cases.iter().flat_map(CaseFile::open).any(|it| calls.is_chosen(&it));
        if let Some(absent) = calls.chosen_effect().filter(is_absent) {
            plan.problems.push(Problem::General(absent_effect(&label(absent), &plan.effects)));
            return Ok(plan);
        }
        let Some(key) = columns.key else {
            plan.problems.extend((!is_explained).then(|| Problem::General(columns.without_key(&calls))));
            return Ok(plan);
        };
        let file = File { cases: &cases, calls: &calls, columns: &columns, reading, key };
        let mut read = self.read_rows(file, &mut plan, &mut progress).await?;
        if read.said.is_empty() && !is_explained && plan.left_out == 0 {
            plan.problems.push(Problem::General(columns.without_key(&calls)));
        }
        self.note_unmatched(file, &read.unmatched, &mut plan).await?;
        let reasons = self.add_proposals(file, &mut read, &mut plan).await;
        plan.sort_undecided(&cases, &read.said, &read.left_out, &read.others, &reasons);
        Ok(plan)
    }

    /// Sorts the rows by their call, and refuses those that may belong to another call.
    async fn read_rows<'a>(
        &self,
        File { cases, calls, columns, reading, key }: File<'a>,
        plan: &mut Plan,
        progress: Progress<'_>,
    ) -> Result<Read<'a>, Refused> {
        let (mut unusable, mut warnings, mut known) = (Remarks::default(), Remarks::default(), Known::new());
        let Sorted { mut said, unmatched, left_out } = plan.read(key, columns, reading, calls, &mut unusable);
        plan.warnings.extend(plan.shared_results());
        self.read_results(calls, &mut said, columns, reading.any_shape, &mut known, &mut warnings).await;
        let overruled = other_tries::weigh(left_out, &mut said, (calls, key), columns, reading);
        let mut comparison = Comparison::of(&said, columns, key);
        let left_out = LeftOut::of(columns, key, reading, cases, &mut comparison.others);
        let unread = self.read_others(&mut comparison.others, cases, progress).await?;
        plan.warnings.extend(unread.map(ToOwned::to_owned));
        plan.has_matches |= !said.is_empty();
        comparison.refuse_reused(calls, &mut said, &mut warnings);
        for (call, rows) in &mut said {
            let is_effect_named = calls.is_named_exactly(*call);
            if !columns.has_known_kind(reading, is_effect_named) {
                let why =
                    causes::unknown_kind(is_effect_named, columns.keeps_one_kind(reading), self.audience);
                let by_reference = rows.iter_mut().filter(|it| it.is_by_reference && it.says.is_ok());
                by_reference.for_each(|it| it.says = Err(why.clone()));
            }
        }
        for it in said.values().flatten() {
            if let Err(why) = &it.says {
                unusable.add(why, it.row);
            }
        }
        plan.problems.extend(unusable.problems());
        Ok(Read { said, unmatched, overruled, left_out, others: comparison.others, known, warnings })
    }

    /// Names the rows that match no call in doubt, and warns of those that contradict an earlier decision.
    async fn note_unmatched(&self, file: File<'_>, rows: &[&Row], plan: &mut Plan) -> Result<(), Refused> {
        if rows.is_empty() {
            return Ok(());
        }
        let numbers: Vec<_> = rows.iter().map(|row| row.number).collect();
        let what =
            file.calls.chosen_effect().map_or("operation".to_owned(), |it| format!("call of {}", label(it)));
        plan.unmatched = Some(format!("No {what} in doubt matches {}", spans(&numbers)));
        plan.warnings.splice(..0, self.contradictions(rows, file.key, file.columns, file.reading).await?);
        Ok(())
    }

    /// Proposes the decisions with their warnings, and returns why the other calls stay undecided.
    async fn add_proposals(&self, file: File<'_>, read: &mut Read<'_>, plan: &mut Plan) -> Reasons {
        let File { calls, columns, reading, .. } = file;
        let mut reasons = Reasons::new();
        let findings = findings(calls, &read.said, columns, reading, &mut plan.problems, &mut reasons);
        let terms = Terms { any_shape: reading.any_shape, has_new_keys: false, are_read: true };
        let (mut proposals, refusals) = self.propose(findings, terms, &mut read.known).await;
        plan.problems.extend(refusals.problems());
        reasons.extend(refusals.reasons());
        let twins =
            self.twins_of_file(&proposals.iter().map(|it| (&it.case, &it.ruling)).collect::<Vec<_>>()).await;
        proposals.retain(|Proposal { case, source, .. }| {
            let Some(cause) = twins.may_be_paid.get(&case.record.operation) else { return true };
            let why = format!("a file does not let its call be made again, since {cause}; decide it alone");
            plan.problems.push(Problem::about(named(case, source), &why));
            reasons.insert(case.record.operation, format!("{source}: {why}"));
            false
        });
        let decided: HashSet<_> = proposals.iter().map(|it| it.case.record.operation).collect();
        for row in &read.overruled {
            if calls.case(row.call).is_some_and(|case| decided.contains(&case.record.operation)) {
                row.warn(columns, reading, &mut plan.warnings, &mut read.warnings);
            }
        }
        plan.warnings.extend(mem::take(&mut read.warnings).problems().map(|it| it.to_string()));
        plan.warnings.splice(..0, twins.other_warnings());
        plan.proposals = proposals;
        if reading.blocked {
            plan.name_held();
        }
        reasons
    }
}

/// Returns a plan that says only how the file is read.
fn empty_plan(columns: &Columns<'_>, calls: &Calls<'_>) -> Plan {
    let name = |column: Option<usize>| column.map(|at| columns.header.cell(at).to_owned());
    Plan {
        header: columns.header.cells.clone(),
        key: name(columns.key),
        status: name(columns.status),
        effects: calls.effects(),
        result: columns.default_result(),
        ..Plan::default()
    }
}

fn absent_effect(chosen: &str, effects: &[String]) -> String {
    match effects {
        [] => format!("No call of {chosen} is in doubt"),
        _ => format!("No call of {chosen} is in doubt, only calls of {}", causes::listed(effects.to_vec())),
    }
}
