//! Compares what a provider has paid with what a shop has booked. The books decide, and the records explain.
//!
//! Records alone would raise false alarms, since they are swept and erased, and cannot see a missing row.

mod amount;
mod books;
mod cause;
mod columns;
mod command;
mod demo;
mod expected;
mod export;
mod finding;
mod id_list;
mod limits;
mod owners;
mod payment;
mod rules;
mod sums;

use idem_console::{
    __command::{Encoding, is_named, label},
    Desk, Refused,
};
use idem_core::{BoxError, error::Invalid};
use serde::Serialize;

use books::Books;
use columns::folded;
pub(crate) use command::{files, run};
use expected::Expected;
use export::Export;
use finding::{AuditFinding, explain};
use limits::AuditFile;
use owners::{Owners, find_owners};
use rules::Verdicts;

/// How many lines, statuses or names one sentence lists.
const LISTED: usize = 10;
/// How many characters of a cell are shown.
const SHOWN: usize = 200;

/// The files of an audit, and what a person says about them.
pub(crate) struct AuditFiles {
    /// The provider's export, as CSV.
    export: AuditFile,
    /// The ids that the shop has booked as paid, one on each line. If amounts are compared, each has its amount.
    booked: AuditFile,
    /// The ids that a person has reviewed, one on each line.
    accepted: Option<AuditFile>,
    /// The ids that the export must have, one on each line.
    expected: Option<AuditFile>,
    /// How to read them.
    flags: AuditFlags,
}

/// What a person says about the export.
#[derive(Default)]
pub(crate) struct AuditFlags {
    /// The encoding of the export. The lists are in UTF-8, unless they have a byte order mark.
    encoding: Encoding,
    /// The column of the export with the provider's ids.
    id_column: String,
    /// The column with provider keys.
    key_column: Option<String>,
    /// Names of columns, each with a value. A row has moved money if it has one of the values of each column.
    paid: Vec<(String, String)>,
    /// The same for the rows that take a payment back. A row that fits both is undone.
    undone: Vec<(String, String)>,
    /// A row that is neither paid nor undone says nothing about its id.
    is_journal: bool,
    /// The columns of which one has a row's amount. Without any, only ids are compared.
    amount_columns: Vec<String>,
    /// The column with the currency of that amount.
    currency_column: Option<String>,
    /// The export's amounts have a comma before their decimals.
    has_decimal_comma: bool,
    /// The effects whose calls the export lists. A `*` at the end stands for any rest of a name.
    effects: Vec<String>,
    /// Fewer paid ids are a finding.
    min_paid: usize,
}

impl AuditFlags {
    /// Checks that the flags do not contradict each other.
    ///
    /// # Errors
    /// One value of one column is both paid and undone.
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let is_paid = |(name, value): &(String, String)| {
            self.paid
                .iter()
                .any(|(paid_name, paid)| is_named(paid_name, name) && folded(paid) == folded(value))
        };
        if self.undone.iter().any(is_paid) {
            return Err(Invalid::new("--undone", "a NAME=VALUE that --where does not have"));
        }
        Ok(())
    }

    fn has_amounts(&self) -> bool {
        !self.amount_columns.is_empty()
    }
}

/// What an audit has found. These are the fields of `idem audit --json`, so their names are stable.
#[derive(Default, Serialize)]
pub(crate) struct Audit {
    /// What may make the result wrong, the most likely first.
    warnings: Vec<String>,
    /// What was left out of the files.
    notes: Vec<String>,
    /// What a person has to look at.
    findings: Vec<AuditFinding>,
    /// The payments that are not booked, and whose operations are in progress.
    open: Vec<AuditFinding>,
    /// The rows below the export's header.
    rows: usize,
    /// The ids that have moved money, which has not all come back.
    paid: usize,
    /// The paid ids that are booked.
    booked: usize,
    /// The booked ids that the export does not have.
    booked_without_row: usize,
    /// The findings that the list of reviewed ids has left out.
    accepted: usize,
    /// The records that were read.
    records: usize,
    /// The records that could not be read.
    unreadable: usize,
    /// The names of the first 100 of them.
    unreadable_names: Vec<String>,
}

/// Audits the files, and writes nothing. `idem` is the start of each suggested command, and `progress` is
/// told how many records were read.
///
/// # Errors
/// A [`Refused`] if a file cannot be used, a record is sealed, or the store fails. Any other error means that
/// a file could not be read.
async fn audit(
    desk: &Desk,
    files: AuditFiles,
    idem: &str,
    mut progress: impl FnMut(usize) + Send,
) -> Result<Audit, BoxError> {
    let AuditFiles { export, booked, accepted, expected, flags } = files;
    let mut export = Export::read(export, &flags).map_err(about("the export"))?;
    let books = Books::read(booked, &flags, &mut export).map_err(about("--booked"))?;
    let accepted = accepted.map_or(Ok(None), |file| books::accept(file, &mut export));
    let note_on_accepted = accepted.map_err(about("--accept"))?;
    let owners = find_owners(desk, &export, &flags.effects, &mut progress).await?;
    let Verdicts { findings, open, accepted, unpaid } = Verdicts::of(&export, &books, &owners);
    let expected = expected.map(|file| Expected::read(file, &export, &unpaid)).transpose();
    let expected = expected.map_err(about("--expect"))?;

    let paid = || export.payments.iter().filter(|it| it.has_moved());
    let mut audit = Audit {
        rows: export.rows,
        paid: paid().count(),
        booked: paid().filter(|it| it.is_booked()).count(),
        booked_without_row: books.without_row(),
        accepted,
        records: owners.records,
        unreadable: owners.unreadable,
        unreadable_names: owners.unreadable_names.clone(),
        ..Audit::default()
    };
    audit.warnings = warnings(&audit, &flags, &export, &books, &owners);
    audit.notes.extend(export.notes());
    audit.notes.extend(books.notes());
    audit.notes.extend(note_on_accepted);
    audit.notes.extend(expected.iter().flat_map(Expected::notes));
    audit.findings.extend(expected.and_then(Expected::finding));
    audit.findings.extend(expected::too_few(audit.paid, flags.min_paid));
    for verdict in findings {
        audit.findings.push(explain(desk, verdict, &flags, idem).await?);
    }
    for verdict in open {
        audit.open.push(explain(desk, verdict, &flags, idem).await?);
    }
    Ok(audit)
}

fn warnings(
    audit: &Audit,
    flags: &AuditFlags,
    export: &Export,
    books: &Books,
    owners: &Owners,
) -> Vec<String> {
    let mut warnings = Vec::new();
    let paid = || export.payments.iter().filter(|it| it.has_moved());
    if let Some(factor) = sums::common_factor(&mut paid().flat_map(|it| it.sums.all())) {
        warnings.push(format!(
            "Each booked sum is {factor} times the paid one, so the two files may have different units. Let your \
             query print the unit of the export"
        ));
    }
    if let Some(paid) = paid().next().filter(|_| audit.booked == 0) {
        let example = books.first.as_deref().map_or("no id".to_owned(), shown);
        warnings.push(format!(
            "No paid row is booked, so the two files may hold different kinds of ids. The export has {}, and \
             --booked has {example}",
            shown(&paid.id)
        ));
    }
    if audit.unreadable > 0 {
        warnings.push(format!(
            "The audit is incomplete, because records cannot be read ({}): {}. See IdemCorrupt in the runbook",
            audit.unreadable,
            owners.unreadable_names.join(" ")
        ));
    }
    if audit.paid > 0 && !owners.has_seen_effect {
        warnings.push(format!(
            "No record has the effect {}, so no cause can be named, and a second payment may go unnoticed. Check \
             --effect and the database, unless the records are older than their retention",
            listed(flags.effects.iter().map(|name| label(name)), " or ")
        ));
    }
    if flags.key_column.is_some() && owners.has_matched_id && !owners.has_matched_key {
        warnings.push("No cell of the --key-column is the provider key of a call".to_owned());
    }
    warnings
}

/// Says which of the files was refused, or could not be read.
fn about(file: &str) -> impl Fn(BoxError) -> BoxError {
    move |error| {
        let text = format!("{file}: {error}");
        if error.is::<Refused>() { Refused::Decision(text).into() } else { text.into() }
    }
}

/// A cell in quotes, on one line.
fn shown(cell: &str) -> String {
    let start: String = cell.chars().take(SHOWN).collect();
    format!("{start:?}{}", if start.len() < cell.len() { "…" } else { "" })
}

/// Joins the first items, and counts the rest.
fn listed(items: impl ExactSizeIterator<Item = String>, separator: &str) -> String {
    let rest = items.len().saturating_sub(LISTED);
    let first = items.take(LISTED).collect::<Vec<_>>().join(separator);
    if rest == 0 { first } else { format!("{first} and {rest} more") }
}
