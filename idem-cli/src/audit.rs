//! `idem audit`: compares a provider's export with the shop's books.

use std::fmt::{self, Write as _};

use idem_console::{
    __command::{Audit, AuditFiles, AuditFinding, Sheet},
    Desk,
};
use idem_core::{BoxError, error::Invalid};

use crate::{
    Output, arguments, exit, input,
    look::{counted, json_lines},
    progress::Progress,
    table::{line, one_per_line},
};

/// Reads the files. Returns `None` if the demo has to make them up.
pub(crate) fn files(arguments: arguments::Audit, is_demo: bool) -> Result<Option<AuditFiles>, BoxError> {
    let arguments::Audit { export, id_column, key_column, filters, effect, booked, accept } = arguments;
    if is_demo && export.is_none() {
        return Ok(None);
    }
    let export = export.ok_or(Invalid::new("the provider's export", "given as a file"))?;
    let id_column =
        id_column.ok_or(Invalid::new("--id-column", "given: the column with the provider's ids"))?;
    let booked =
        booked.ok_or(Invalid::new("--booked", "given: a file with the ids that you have booked, or -"))?;
    if effect.is_empty() {
        return Err(Invalid::new("--effect", "given: the name of an effect, such as charge").into());
    }
    let filter = |text: &String| {
        let (name, value) = text.split_once('=').ok_or(Invalid::new("--where", "NAME=VALUE"))?;
        Ok((name.trim().to_owned(), value.to_owned()))
    };
    Ok(Some(AuditFiles {
        filters: filters.iter().map(filter).collect::<Result<_, Invalid>>()?,
        export: input::file(&export, Sheet::MAX)?,
        booked: input::file_or_stdin(&booked, Sheet::MAX)?,
        accepted: accept.map(|path| input::file(&path, Sheet::MAX)).transpose()?.unwrap_or_default(),
        id_column,
        key_column,
        effects: effect,
    }))
}

pub(crate) async fn run(desk: &Desk, idem: &str, files: Option<AuditFiles>, json: bool) -> Output {
    let files = match files {
        Some(files) => files,
        None => AuditFiles::of_demo(desk).await?,
    };
    let mut progress = Progress::start();
    let audit =
        desk.audit(&files, idem, |records| progress.tell(format_args!("records read: {records}"))).await?;
    let code =
        if audit.findings.is_empty() && audit.unreadable == 0 { exit::DONE } else { exit::NEEDS_PERSON };
    let text = if json { json_lines(&audit)?.0 } else { report(&audit, &desk.place().await?)? };
    Ok((text, code))
}

fn report(audit: &Audit, place: &str) -> Result<String, fmt::Error> {
    let mut text = one_per_line(&audit.warnings, ".\n");
    for finding in audit.findings.iter().chain(&audit.open) {
        let AuditFinding { kind, row, line: booked_line, id, why, name, next, .. } = finding;
        let source = match (row, booked_line) {
            (Some(row), _) => format!("row {row}"),
            (None, line) => format!("line {} of --booked", line.unwrap_or_default()),
        };
        let operation = name.as_ref().map(|name| format!(", operation {name}")).unwrap_or_default();
        writeln!(text, "{kind}: {} in {source}{operation}\n  {}.\n  {next}.\n", line(id), line(why))?;
    }
    text.push_str(&one_per_line(&audit.notes, "."));
    let count = |number: usize, one, many| counted(number as u64, one, many);
    writeln!(
        text,
        "Compared {} with the books, and with {} of {place}.",
        count(audit.rows, "row", "rows"),
        count(audit.records, "record", "records")
    )?;
    writeln!(
        text,
        "Paid ids: {}, of which booked: {}, still open: {}. Booked ids without a row: {}. Accepted: {}.",
        audit.paid,
        audit.booked,
        audit.open.len(),
        audit.booked_without_row,
        audit.accepted
    )?;
    let end = match (audit.findings.len(), audit.unreadable) {
        (0, 0) => "No findings.".to_owned(),
        (0, _) => "No findings among what could be read.".to_owned(),
        (findings, _) => {
            format!(
                "{}. Look before you pay, book or refund anything.",
                count(findings, "finding", "findings")
            )
        }
    };
    Ok(text + &end + "\n")
}
