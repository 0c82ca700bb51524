//! `idem audit`: turns the flags into files, and prints the report.

use std::{
    fmt::{self, Write as _},
    io,
    path::Path,
};

use idem_console::Desk;
use idem_core::{BoxError, error::Invalid};

use super::{Audit, AuditFile, AuditFiles, AuditFinding, AuditFlags, audit};
use crate::{
    Output, arguments, exit,
    look::{counted, json_lines},
    progress::Progress,
    table::{line, one_per_line},
};

/// Opens the files. Returns `None` if the demo has to make them up.
pub(crate) fn files(arguments: arguments::Audit, is_demo: bool) -> Result<Option<AuditFiles>, BoxError> {
    if is_demo && arguments.export.is_none() {
        return Ok(None);
    }
    let export = arguments.export.ok_or(Invalid::new("the provider's export", "given as a file"))?;
    let id_column = arguments
        .id_column
        .ok_or(Invalid::new("--id-column", "given: the column with the provider's ids"))?;
    let booked = arguments
        .booked
        .ok_or(Invalid::new("--booked", "given: a file with the ids that you have booked, or -"))?;
    if arguments.effect.is_empty() {
        return Err(Invalid::new("--effect", "given: the name of an effect, such as charge").into());
    }
    if arguments.expect.is_none() && arguments.min_paid.is_none() && !arguments.journal {
        let rule = "given, or else --min-paid, since an empty or stale export would pass; `--min-paid 0` allows that";
        return Err(Invalid::new("--expect", rule).into());
    }
    let flags = AuditFlags {
        encoding: arguments.encoding,
        id_column,
        key_column: arguments.key_column,
        paid: named_values("--where", &arguments.filters)?,
        undone: named_values("--undone", &arguments.undone)?,
        is_journal: arguments.journal,
        amount_columns: arguments.amount_column,
        currency_column: arguments.currency_column,
        has_decimal_comma: arguments.decimal_comma,
        effects: arguments.effect,
        min_paid: arguments.min_paid.unwrap_or_default(),
    };
    flags.check()?;
    Ok(Some(AuditFiles {
        export: AuditFile::open(&export)?,
        booked: if booked == Path::new("-") { AuditFile::of(io::stdin()) } else { AuditFile::open(&booked)? },
        accepted: arguments.accept.as_deref().map(AuditFile::open).transpose()?,
        expected: arguments.expect.as_deref().map(AuditFile::open).transpose()?,
        flags,
    }))
}

fn named_values(flag: &'static str, texts: &[String]) -> Result<Vec<(String, String)>, Invalid> {
    let split = |text: &String| {
        let (name, value) = text.split_once('=').ok_or(Invalid::new(flag, "NAME=VALUE"))?;
        Ok((name.trim().to_owned(), value.to_owned()))
    };
    texts.iter().map(split).collect()
}

pub(crate) async fn run(desk: &Desk, idem: &str, files: Option<AuditFiles>, json: bool) -> Output {
    let files = match files {
        Some(files) => files,
        None => AuditFiles::of_demo(desk).await?,
    };
    let mut progress = Progress::start();
    let audit =
        audit(desk, files, idem, |records| progress.tell(format_args!("records read: {records}"))).await?;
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
            (None, Some(line)) => format!("line {line} of --booked"),
            (None, None) => {
                writeln!(text, "{kind}: {}.\n  {next}.\n", line(why))?;
                continue;
            }
        };
        let operation = name.as_ref().map_or_default(|name| format!(", operation {name}"));
        let id = if id.is_empty() { "no id".to_owned() } else { line(id) };
        writeln!(text, "{kind}: {id} in {source}{operation}\n  {}.\n  {next}.\n", line(why))?;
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
    let compared = match audit.paid {
        0 => "No paid id was compared.".to_owned(),
        paid => format!("{} compared.", count(paid, "paid id was", "paid ids were")),
    };
    let end = match (audit.findings.len(), audit.unreadable) {
        (0, 0) => format!("No findings. {compared}"),
        (0, _) => format!("No findings among what could be read. {compared}"),
        (findings, _) => {
            let findings = count(findings, "finding", "findings");
            format!("{findings}. {compared} Look before you pay, book or refund anything.")
        }
    };
    Ok(text + &end + "\n")
}
