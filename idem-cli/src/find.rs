//! The command that searches for operations, accounts and queued jobs.

use std::fmt::Write as _;

use idem_console::{
    __command::{Found, Gap, JOBS_APART, JobLine, Line, Matches},
    CaseFile, Desk,
};

use crate::{
    Output, exit, input, list,
    look::{json_lines, log_warnings, none, table_of_jobs},
    table::{one_per_line, table},
};

const NO_RECORD: &str =
    "No record has this name, operation or key. Ended operations are deleted after their retention.\n";

const NONE_WAITS: &str = "No operation that waits has its reference, key or account in this text.\n";

const ENDED_NEWEST_ONLY: &str = "Their references, provider keys, results and responses are searched only in \
    the 300,000 newest records.\nEncrypted ones are searched only with their keyring.\n";

const WHOLE_REFERENCE: &str = "An operation that has ended is found only by its whole reference in the same spelling, and not by a part.\n";

const NEWEST_ONLY: &str = "References, provider keys, results and responses are searched only in the \
    300,000 newest records, and in those that wait.\nEncrypted ones are searched only with their keyring.\n";

pub(crate) async fn run(desk: &Desk, text: &str, json: bool) -> Output {
    let lines = if text == "-" { input::log()? } else { text.to_owned() };
    let found = Matches::of(desk, &lines, true).await?;
    let (cases, warnings) = (&found.cases, found.gaps.iter().map(Gap::to_string).collect::<Vec<_>>());
    let code = if cases.is_empty() { exit::NOT_FOUND } else { exit::DONE };
    let untried = Vec::from_iter(found.untried.as_ref().map(ToString::to_string));
    if json {
        log_warnings(&[untried, warnings].concat());
        return Ok((json_lines(&cases.iter().map(CaseFile::summary).collect::<Vec<_>>())?.0, code));
    }
    let jobs = JobLine::beside(desk, &lines, cases).await.worded();
    let account = Found::of_account(desk, &lines, cases).await.0.worded();
    let untried = one_per_line(&untried, ".\n");
    let warnings = one_per_line(&[warnings, jobs.warnings.clone()].concat(), ".");
    let mut others = section_of_account(&account);
    if !jobs.items.is_empty() {
        writeln!(others, "Queued jobs:\n{}", table_of_jobs(&jobs.items))?;
    }
    let is_content_searched = Matches::searches_content(&lines);
    if cases.is_empty() {
        let absent = match (account.items.is_empty(), is_content_searched) {
            (false, _) => String::new(),
            _ if found.untried.is_some() => NONE_WAITS.to_owned(),
            (true, false) => NO_RECORD.to_owned(),
            (true, true) => format!("{NO_RECORD}{ENDED_NEWEST_ONLY}{WHOLE_REFERENCE}"),
        };
        return Ok((format!("{untried}{others}{absent}{warnings}"), code));
    }
    let rows = cases.iter().map(|case| {
        let mut line = Line::of(case);
        line.twin = case.twin_among(cases);
        let note = line.note();
        let summary = line.summary;
        let status = summary.status.map(|status| status.to_string());
        [
            summary.name,
            none(summary.route),
            summary.created_at,
            jobs.state_of(case).to_string(),
            none(status),
            none(line.reference),
            found.why(case).to_owned(),
            none(note),
        ]
    });
    let note = if found.has_part_of_reference() { WHOLE_REFERENCE } else { "" };
    let records =
        table(["NAME", "ROUTE", "STARTED", "STATE", "RESPONSE", "REFERENCE", "MATCH", "NOTE"], rows);
    let limits = if is_content_searched { NEWEST_ONLY } else { "" };
    Ok((format!("{untried}{records}\n{others}{limits}{note}{warnings}"), code))
}

fn section_of_account(account: &Found<Line>) -> String {
    let warnings = one_per_line(&account.warnings, ": see `idem list --scope`.");
    if account.items.is_empty() {
        return warnings;
    }
    format!(
        "Operations of the account with this id:\n{}{warnings}{JOBS_APART}.\n\n",
        list::table_of(&account.items)
    )
}
