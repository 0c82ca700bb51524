//! Compares the operations in doubt with a provider's export. What a file does not say stays in doubt.

mod calls;
mod causes;
mod columns;
mod decided;
mod excerpt;
mod others;
mod results;
mod reused;
mod rows;
mod template;

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    Desk, Refused,
    batch::{Findings, Proposal, named},
    label::label,
    shape::Known,
    sheet::{Row, Sheet, is_named},
};
pub(crate) use calls::export;
use calls::{Call, Calls};
use columns::Columns;
use reused::{Comparison, FilteredOut};
use rows::{Said, damage};
use template::Filled;

/// The status of every row of a file that has no column for it.
const EVERY_ROW: &str = "*";
/// How many spans of rows a sentence names.
const SPANS: usize = 200;
/// How many rows stand beside one decision.
const SHOWN: usize = 5;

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
}

/// The rows of each call.
type Rows<'a> = BTreeMap<Call<'a>, Vec<Said<'a>>>;

/// Is told how many records were compared with the file so far.
type Progress<'a> = &'a mut (dyn FnMut(usize) + Send);

/// The rows of a file, by what they are about.
#[derive(Default)]
struct Sorted<'a> {
    said: Rows<'a>,
    filtered_out: FilteredOut<'a>,
    /// The rows of calls that are not in doubt.
    unmatched: Vec<&'a Row>,
}

/// Remarks, each with the rows that it is about.
#[derive(Default)]
struct Remarks(BTreeMap<String, BTreeSet<usize>>);

impl Remarks {
    fn add(&mut self, remark: impl Into<String>, row: &Row) {
        self.0.entry(remark.into()).or_default().insert(row.number);
    }

    fn sentences(self) -> impl Iterator<Item = String> {
        self.0.into_iter().map(|(remark, rows)| format!("{}: {remark}", spans(&Vec::from_iter(rows))))
    }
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
        let (cases, doubts) = self.waiting(|it| it.in_doubt, usize::MAX).await?;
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
            ..Plan::default()
        };
        if reading.needs_each_meaning {
            plan.warnings = absent_statuses(&columns, reading).map_err(|why| sheet.refusal(why))?;
        }
        plan.warnings.extend(results_without_brackets(&columns, reading));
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
        let Sorted { mut said, filtered_out, unmatched } =
            plan.read(key, &columns, reading, &calls, &mut unusable);
        self.refuse_other_results(&calls, &mut said, &columns, reading.any_shape, &mut known, &mut warnings)
            .await;
        let mut comparison = Comparison::of(&said, &columns, key, filtered_out);
        self.read_others(&mut comparison.others, &cases, &mut progress).await?;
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
        plan.warnings.extend(warnings.sentences());
        let findings = findings(&calls, &said, &columns, reading, &mut plan.problems);
        let (proposals, refused) = self.propose(findings, reading.any_shape, &mut known).await;
        plan.problems.extend(refused);
        plan.warnings.splice(..0, self.twins_of(&proposals).await);
        Ok(Plan { proposals, ..plan })
    }
}

fn absent_effect(chosen: &str, effects: &[String]) -> String {
    match effects {
        [] => format!("No call of {chosen} is in doubt"),
        _ => format!("No call of {chosen} is in doubt, only calls of {}", causes::listed(effects.to_vec())),
    }
}

/// Says why a row that names several calls in doubt decides none of them.
fn several(
    row: &Row,
    matched: &[Call<'_>],
    calls: &Calls<'_>,
    columns: &Columns<'_>,
    reading: &Reading,
) -> String {
    let has_id = columns.read(row, reading, true).result().is_some_and(Filled::has_id);
    let is_only_one = |call: &Call<'_>| {
        let is_alone = calls.case(*call).is_some_and(|case| case.open().len() == 1);
        is_alone && matched.iter().filter(|it| it.effect == call.effect).count() == 1
    };
    let way_out = if has_id && matched.iter().any(is_only_one) { causes::CHOOSE_AN_EFFECT } else { "" };
    causes::several_in_doubt(matched, calls, columns) + way_out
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

    fn read<'a>(
        &mut self,
        key: usize,
        columns: &Columns<'a>,
        reading: &Reading,
        calls: &'a Calls<'_>,
        unusable: &mut Remarks,
    ) -> Sorted<'a> {
        let Sorted { said: mut rows, mut filtered_out, mut unmatched } = Sorted::default();
        let mut left_out = Vec::new();
        for row in columns.rows {
            let refused = |why: &str| Said::refused(row, why);
            let matched = calls.named_by(row.cell(key));
            // If its cells have moved, it holds up each call that any of them names. A footer names none.
            if !columns.fits(row) || matched.is_empty() && row.cells.len() < columns.header.cells.len() {
                let why = columns.ragged();
                let named: Vec<_> = row.cells.iter().flat_map(|cell| calls.named_by(cell)).collect();
                unmatched.extend(named.is_empty().then_some(row));
                for call in named {
                    rows.entry(call).or_default().push(refused(&why));
                }
                continue;
            }
            let (is_kept, meaning) = (columns.is_kept(row), columns.meaning(row, reading));
            if is_kept && !matched.is_empty() {
                self.count(columns.status_of(row), &meaning);
            }
            match matched[..] {
                _ if !is_kept || meaning == Meaning::Ignored => {
                    self.left_out += 1;
                    left_out.extend(matched.iter().map(|call| (*call, row, meaning.clone())));
                }
                [] => match damage(row.cell(key), calls) {
                    Some(why) => unusable.add(why, row),
                    None => unmatched.push(row),
                },
                [call] => {
                    let said = columns.read(row, reading, !calls.is_id(row.cell(key)));
                    let outdated = calls.case(call).and_then(|case| columns.outdated(&said, case));
                    let outdated = outdated.filter(|_| !columns.status_of(row).is_empty());
                    rows.entry(call).or_default().push(outdated.map_or(said, refused));
                }
                _ => {
                    let why = several(row, &matched, calls, columns, reading);
                    for call in matched {
                        rows.entry(call).or_default().push(refused(&why));
                    }
                }
            }
        }
        // A wrong "not done" moves money twice, so the other rows of such a call must not vanish.
        for (call, row, meaning) in left_out {
            if !columns.is_kept(row) {
                filtered_out.entry(call).or_default().push(row);
            }
            let Some(rows) = rows.get_mut(&call).filter(|rows| rows.iter().any(|it| it.says == Ok(None)))
            else {
                continue;
            };
            if matches!(meaning, Meaning::Happened(_)) && !columns.is_of_another_kind(row) {
                rows.push(Said::refused(
                    row,
                    "the filter leaves it out, but it says that a call happened which another row denies; filter by the kind of call, or settle it by hand",
                ));
            } else {
                let shown = columns.line(row, reading);
                self.warnings
                    .push(format!("row {} is left out, and its call is made again: {shown}", row.number));
            }
        }
        Sorted { said: rows, filtered_out, unmatched }
    }

    fn count(&mut self, status: String, meaning: &Meaning) {
        match self.statuses.iter_mut().find(|(known, ..)| *known == status) {
            Some((_, rows, _)) => *rows += 1,
            None if status.is_empty() || status.contains(char::REPLACEMENT_CHARACTER) => {}
            None => self.statuses.push((status, 1, meaning.clone())),
        }
    }

    /// Counts the decided calls by their meaning.
    pub fn totals(&self) -> String {
        let calls: usize = self.proposals.iter().map(|it| it.case.open().len()).sum();
        let happened: usize = self.proposals.iter().map(|it| it.ruling.results.len()).sum();
        let left_out = match self.left_out {
            0 => String::new(),
            1 => " 1 row is left out.".to_owned(),
            rows => format!(" {rows} rows are left out."),
        };
        format!("Of the decided calls, {happened} happened and {} did not.{left_out}", calls - happened)
    }
}

/// The findings of each operation whose rows can all be used and agree.
fn findings(
    calls: &Calls<'_>,
    said: &Rows<'_>,
    columns: &Columns<'_>,
    reading: &Reading,
    problems: &mut Vec<String>,
) -> Vec<Findings> {
    let (said, mut all): (Vec<_>, _) = (said.iter().collect(), Vec::new());
    for effects in said.chunk_by(|(one, _), (other, _)| one.case == other.case) {
        let Some(case) = effects.first().and_then(|(call, _)| calls.case(**call)) else { continue };
        let rows = || effects.iter().flat_map(|(_, rows)| rows.iter());
        let mut numbers: Vec<_> = rows().map(|it| it.row.number).collect();
        numbers.sort_unstable();
        let (source, mut findings) = (spans(&numbers), Vec::new());
        let mut problem = |why: &str| problems.push(format!("{}: {why}", named(case, &source)));
        // Each of its rows is named already.
        if rows().all(|it| it.says.is_err()) {
            continue;
        }
        if calls.chosen_effect().is_some() && case.open().len() > 1 {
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
            let lines = rows().take(SHOWN).map(|it| columns.line(it.row, reading)).collect();
            let excerpts = rows().take(SHOWN).map(|it| columns.excerpt(it.row)).collect();
            all.push(Findings { case: case.clone(), effects: findings, source, cells: lines, excerpts });
        }
    }
    all
}

/// Names sorted rows, such as `rows 2 to 40, 44`.
fn spans(rows: &[usize]) -> String {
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
