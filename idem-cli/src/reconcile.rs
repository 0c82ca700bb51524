//! The command that settles many operations from a file.

use std::fmt::{self, Write as _};

use idem_console::{
    __command::{Meaning, Plan, Problem, Reading, Sheet},
    Desk,
};
use idem_core::error::Invalid;
use serde_json::json;

use crate::{
    Output,
    arguments::Reconcile,
    confirm, exit, input,
    look::{counted, json_lines, none},
    progress::Progress,
    shell::{blank, quote},
    table::{line, table},
};

/// How many calls without a row the preview names.
const LISTED: usize = 20;

pub(crate) async fn run(desk: &Desk, arguments: Reconcile, json: bool) -> Output {
    let Reconcile {
        key_column: key,
        status_column: status,
        filter,
        effect,
        all_rows,
        any_shape,
        blocked,
        decided,
        ..
    } = arguments;
    let happened = arguments.happened.iter().map(|text| text.split_once('=').unwrap_or((text, "")));
    let happened =
        happened.map(|(status, result)| (status.trim().to_lowercase(), Meaning::Happened(result.to_owned())));
    let not_done = arguments.not_done.iter().map(|status| (status.trim().to_lowercase(), Meaning::NotDone));
    let ignored = arguments.ignore.iter().map(|status| (status.trim().to_lowercase(), Meaning::Ignored));
    let meanings: Vec<_> = happened.chain(not_done).chain(ignored).collect();
    let filter =
        filter.as_ref().map(|it| it.split_once('=').ok_or_else(|| Invalid::new("--where", "NAME=VALUE")));
    let filter = filter.transpose()?.map(|(name, value)| (name.trim().to_owned(), value.to_owned()));
    if meanings.iter().any(|(status, meaning)| meanings.iter().any(|it| it.0 == *status && it.1 != *meaning))
    {
        return Err(Invalid::new("each status", "given one meaning").into());
    }
    let reading = Reading {
        key,
        status,
        meanings,
        filter,
        effect,
        is_of_one_kind: all_rows,
        needs_each_meaning: true,
        any_shape,
        blocked,
    };
    let sheet =
        Sheet::read(&input::file(&arguments.file, Sheet::MAX)?, arguments.encoding, &reading.names())?;
    let mut progress = Progress::start();
    let compared = |records| progress.tell(format_args!("comparing with the newest records: {records}"));
    let mut plan = desk.reconcile(&sheet, &reading, compared).await?;
    for proposal in &plan.proposals {
        proposal.signed(&decided.by, &decided.why)?;
    }
    let (mut text, all) = (preview(&plan, blocked, &desk.place().await?)?, plan.proposals.len());
    let (mut written, ask) = (0, &decided.ask);
    let may_write = all > 0 && !ask.dry_run;
    let writes = may_write && confirm(&format!("{text}Reason: {}\nDecide this?", decided.why), ask.yes)?;
    // The question has shown the preview.
    if may_write && !ask.yes {
        text.clear();
    }
    if writes {
        let failed;
        (written, failed) = desk.decide_all(&plan.proposals, &decided.by, &decided.why).await?;
        text.extend(failed.iter().map(|problem| format!("{problem}\n")));
        plan.problems.extend(failed.into_iter().map(Problem::General));
        writeln!(text, "{} written.", counted(written as u64, "decision is", "decisions are"))?;
    } else {
        text.push_str("Nothing was written.\n");
    }
    let code = match if ask.dry_run { all } else { written } {
        0 if blocked && plan.has_matches => exit::NEEDS_PERSON,
        0 => exit::REFUSED,
        decided if decided < plan.doubts + plan.blocked || !plan.problems.is_empty() => exit::NEEDS_PERSON,
        _ => exit::DONE,
    };
    if !json {
        return Ok((text, code));
    }
    let decisions = plan.proposals.iter().map(|it| {
        let (name, operation) = (it.case.name(), it.case.record.operation.to_string());
        json!({ "name": name, "operation": operation, "version": it.case.version(), "finding": it.finding(), "rows": it.source,
            "cells": it.cells })
    });
    let (text, _) = json_lines(&json!({
        "dry_run": ask.dry_run, "in_doubt": plan.doubts, "decisions": decisions.collect::<Vec<_>>(), "written": written,
        "problems": plan.problems.iter().map(ToString::to_string).collect::<Vec<_>>(), "unmatched": plan.unmatched, "warnings": plan.warnings,
    }))?;
    Ok((text, code))
}

fn preview(plan: &Plan, with_blocked: bool, place: &str) -> Result<String, fmt::Error> {
    let mut text = String::new();
    for warning in &plan.warnings {
        writeln!(text, "Warning: {warning}.")?;
    }
    if !plan.proposals.is_empty() {
        let rows = plan
            .proposals
            .iter()
            .map(|it| [it.case.name(), none(it.case.record.route()), it.source.clone(), it.finding()]);
        let cells = [&[][..]].into_iter().chain(plan.proposals.iter().map(|it| &it.cells[..]));
        for (decision, cells) in table(["NAME", "ROUTE", "FROM", "DECISION"], rows).lines().zip(cells) {
            writeln!(text, "{decision}")?;
            text.extend(cells.iter().map(|row| format!("    {row}\n")));
        }
        writeln!(text, "{}\n", plan.totals())?;
    }
    if plan.unusable.count + plan.without_row.count > 0 {
        let unusable = counted(plan.unusable.count as u64, "call", "calls");
        writeln!(
            text,
            "Left in doubt: {unusable} with an unusable row, and {} without a row.",
            plan.without_row.count
        )?;
        for call in plan.without_row.calls.iter().take(LISTED) {
            writeln!(
                text,
                "    no row: {}  {}",
                call.line.summary.name,
                line(&none(call.reference.clone()))
            )?;
        }
    }
    for sentence in Problem::merged(&plan.problems).iter().chain(&plan.unmatched) {
        writeln!(text, "{}.", sentence.replace(char::is_control, " "))?;
    }
    let unknown = plan.statuses.iter().find(|(.., meaning)| *meaning == Meaning::Unknown);
    if let Some((status, ..)) = unknown.filter(|_| !plan.problems.is_empty()) {
        writeln!(text, "{}", hint_for_status(status, plan.status.is_some(), with_blocked))?;
    }
    let [key, status] =
        [&plan.key, &plan.status].map(|it| it.as_ref().map_or("none".to_owned(), |it| format!("{it:?}")));
    writeln!(text, "The --key-column is {key}, and the --status-column is {status}.")?;
    let waiting = plan.doubts + plan.blocked;
    let kinds = if plan.blocked > 0 { "in doubt or blocked" } else { "in doubt" };
    writeln!(text, "{place}: the file decides {} of {waiting} {kinds}.", plan.proposals.len())?;
    Ok(text)
}

/// Without a result, `--happened` would record the row's id, and so book a decline as paid.
fn hint_for_status(status: &str, has_column: bool, with_blocked: bool) -> String {
    let status = quote(status);
    let happened = format!("--happened {status}={}", blank("RESULT"));
    let flags = match (has_column, with_blocked) {
        (true, true) => format!("--ignore {status} or {happened}"),
        (true, false) => format!("--ignore {status}, {happened} or --not-done {status}"),
        (false, true) => happened,
        (false, false) => format!("{happened} or --not-done {status}"),
    };
    format!("A status gets its meaning from {flags}. A decline needs another result than a payment.")
}
