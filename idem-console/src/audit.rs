//! Compares what a provider has paid with what a shop has booked. The books decide, and the records explain.
//!
//! Records alone would raise false alarms, since they are swept and erased, and cannot see a missing row.

mod export;
mod finding;
mod id_list;
mod owners;
mod rules;

use serde::Serialize;

use crate::{Desk, Refused, label::label, sheet::Sheet};
use export::Export;
pub use finding::AuditFinding;
use id_list::IdList;
use owners::Owners;
use rules::Verdicts;

/// How many lines, statuses or names one sentence lists.
const LISTED: usize = 10;
/// How many characters of a cell are shown.
const SHOWN: usize = 200;

/// The files of an audit, and what a person says about them.
#[derive(Default)]
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct AuditFiles {
    /// The provider's export, as CSV.
    pub export: Vec<u8>,
    /// The ids that the shop has booked as paid, one on each line.
    pub booked: Vec<u8>,
    /// The ids that a person has reviewed, one on each line.
    pub accepted: Vec<u8>,
    /// The column of the export with the provider's ids.
    pub id_column: String,
    /// The column with provider keys.
    pub key_column: Option<String>,
    /// Names of columns, each with a value. A row has moved money if it has one of the values of each column.
    pub filters: Vec<(String, String)>,
    /// The effects whose calls the export lists. A `*` at the end stands for any rest of a name.
    pub effects: Vec<String>,
}

/// What an audit has found. These are the fields of `idem audit --json`, so their names are stable.
#[derive(Default, Serialize)]
#[expect(missing_debug_implementations, reason = "cells must not reach a log")]
pub struct Audit {
    /// What may make the result wrong, the most likely first.
    pub warnings: Vec<String>,
    /// What was left out of the files.
    pub notes: Vec<String>,
    /// What a person has to look at.
    pub findings: Vec<AuditFinding>,
    /// The payments that are not booked, and whose operations are in progress.
    pub open: Vec<AuditFinding>,
    /// The rows below the export's header.
    pub rows: usize,
    /// The ids that have moved money.
    pub paid: usize,
    /// The paid ids that are booked.
    pub booked: usize,
    /// The booked ids that the export does not have.
    pub booked_without_row: usize,
    /// The findings that the list of reviewed ids has left out.
    pub accepted: usize,
    /// The records that were read.
    pub records: usize,
    /// The records that could not be read.
    pub unreadable: usize,
    /// The names of the first 100 of them.
    pub unreadable_names: Vec<String>,
}

impl Desk {
    /// Audits the files, and writes nothing. `idem` is the start of each suggested command, and `progress` is
    /// told how many records were read. Not a stable interface.
    ///
    /// # Errors
    /// `Decision` if a file cannot be used, or a record is sealed. `Store`.
    #[doc(hidden)]
    pub async fn audit(
        &self,
        files: &AuditFiles,
        idem: &str,
        mut progress: impl FnMut(usize) + Send,
    ) -> Result<Audit, Refused> {
        let export = Export::read(files).map_err(about("the export"))?;
        let booked = IdList::read(&files.booked, &export).map_err(about("--booked"))?;
        let accepted = IdList::read(&files.accepted, &export).map_err(about("--accept"))?;
        let owners = self.find_owners(&export, &files.effects, &mut progress).await?;
        let Verdicts { findings, open, accepted: reviewed } =
            Verdicts::of(&export, &booked, &accepted, &owners);

        let paid = || export.payments.iter().filter(|it| it.has_moved);
        let mut audit = Audit {
            rows: export.rows,
            paid: paid().count(),
            booked: paid().filter(|it| booked.has(&it.id)).count(),
            booked_without_row: booked.without_row(&export),
            accepted: reviewed,
            records: owners.records,
            unreadable: owners.unreadable,
            unreadable_names: owners.unreadable_names.clone(),
            ..Audit::default()
        };
        audit.warnings = warnings(&audit, files, &export, &booked, &owners);
        audit.notes.extend(export.note());
        audit.notes.extend(booked.note("--booked"));
        audit.notes.extend(accepted.note("--accept"));
        for verdict in findings {
            audit.findings.push(self.explain(verdict, files, idem).await?);
        }
        for verdict in open {
            audit.open.push(self.explain(verdict, files, idem).await?);
        }
        Ok(audit)
    }
}

fn warnings(
    audit: &Audit,
    files: &AuditFiles,
    export: &Export,
    booked: &IdList,
    owners: &Owners,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(paid) = export.payments.iter().find(|it| it.has_moved).filter(|_| audit.booked == 0) {
        let example = booked.first().map_or("no id".to_owned(), shown);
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
            listed(files.effects.iter().map(|name| label(name)), " or ")
        ));
    }
    if files.key_column.is_some() && owners.has_matched_id && !owners.has_matched_key {
        warnings.push("No cell of the --key-column is the provider key of a call".to_owned());
    }
    warnings
}

/// Reads a file as `idem reconcile` does.
fn sheet(bytes: &[u8]) -> Result<Sheet, Refused> {
    if bytes.len() > Sheet::MAX {
        return Err(Refused::Decision("the file has more than 16 MiB: audit a shorter period".to_owned()));
    }
    Sheet::read(bytes)
}

/// Says which of the three files was refused.
fn about(file: &str) -> impl Fn(Refused) -> Refused {
    move |error| Refused::Decision(format!("{file}: {error}"))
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
