//! The commands that list doubts, jobs and the log, and the helpers that all lists share.

use std::time::Duration;

use idem_console::{
    __command::{JobLine, LogQuery},
    Backlog, Condition, Desk, Listed, Waiting,
};
use idem_core::Scope;
use serde::Serialize;
use tracing::warn;

use crate::{
    Output, arguments, exit,
    table::{line, table},
};

/// Writes warnings to the standard error, for an output that has no place for them, such as a JSON array.
pub(crate) fn log_warnings(warnings: &[String]) {
    for warning in warnings {
        warn!("{warning}");
    }
}

/// Prints JSON.
pub(crate) fn json_lines(value: &impl Serialize) -> Output {
    Ok((serde_json::to_string_pretty(value)? + "\n", exit::DONE))
}

/// A time span for a table.
pub(crate) fn ago(seconds: u64) -> String {
    idem_console::rough(Duration::from_secs(seconds))
}

pub(crate) fn none(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

pub(crate) fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

pub(crate) fn is_job(waiting: &Waiting) -> bool {
    waiting.route.as_ref().is_some_and(|route| route.starts_with(Scope::JOB_PREFIX))
}

pub(crate) async fn doubts(desk: &Desk, json: bool, all: bool) -> Output {
    let Backlog { in_doubt: mut listed, blocked, abandoned, .. } = desk.backlog().await?;
    listed.extend(blocked);
    if all {
        listed.extend(abandoned);
    }
    if json {
        return json_lines(&listed);
    }
    if listed.is_empty() {
        return Ok(("No operation waits for a decision.\n".to_owned(), exit::DONE));
    }
    let rows = listed.into_iter().map(|listed| {
        let age = none(listed.age_seconds.map(ago));
        let Listed { waiting, blocked, stopped, stored, order, failure, first_open, reference, .. } = listed;
        let also = if stopped { ", and stopped" } else { "" };
        let failure = match (failure, order.filter(|_| stopped)) {
            (Some(failure), Some(order)) => Some(format!("{failure} ({order})")),
            (failure, order) => failure.or(order),
        };
        let since = format!("{} ago", waiting.since());
        let decide = match (waiting.state, waiting.decide_in_seconds) {
            (Condition::InDoubt, 0) => format!("now{also}"),
            (Condition::InDoubt, _) => format!("in {}{also}", waiting.decide_in()),
            _ if stopped => "stopped: idem retry or idem answer".to_owned(),
            _ if blocked => "blocked".to_owned(),
            _ if is_job(&waiting) => "resumes with the worker or the next run".to_owned(),
            _ if stored => "resumes with the worker or the next request".to_owned(),
            _ => "resumes with the next request".to_owned(),
        };
        [
            waiting.name,
            none(waiting.route),
            none(first_open),
            since,
            age,
            decide,
            none(reference),
            none(failure),
        ]
    });
    Ok((
        table(
            ["NAME", "ROUTE", "FIRST OPEN EFFECT", "LAST RUN", "AGE", "DECIDE", "REFERENCE", "LAST FAILURE"],
            rows,
        ),
        exit::DONE,
    ))
}

pub(crate) fn table_of_jobs(lines: &[JobLine]) -> String {
    if lines.is_empty() {
        return "No job matches these filters.\n".to_owned();
    }
    let rows = lines.iter().map(|it| {
        let cause = [it.note(), it.cause.clone()]
            .into_iter()
            .flatten()
            .reduce(|note, cause| format!("{note}. {cause}"));
        let tries = it.tries.to_string();
        [
            it.label().to_owned(),
            it.job.clone(),
            it.words.to_string(),
            tries,
            none(it.next_try.clone()),
            none(cause),
        ]
    });
    let table = table(["NAME", "JOB", "STATE", "TRIES", "NEXT TRY", "CAUSE"], rows);
    let contents = [None].into_iter().chain(lines.iter().map(|it| it.key.as_ref().zip(it.input.as_ref())));
    let row = |(row, content): (&str, Option<(&String, &String)>)| match content {
        Some((key, input)) => format!("{row}\n    key {}, input {}\n", line(key), line(input)),
        None => format!("{row}\n"),
    };
    table.lines().zip(contents).map(row).collect()
}

pub(crate) async fn log(desk: &Desk, arguments: arguments::Log, json: bool) -> Output {
    let subjects = match &arguments.operation {
        Some(text) => desk.subjects_in_log(text).await?,
        None => Vec::new(),
    };
    let [by, cursor] = [arguments.by, arguments.cursor].map(Option::unwrap_or_default);
    let is_filtered = !subjects.is_empty() || !by.is_empty() || !cursor.is_empty();
    let log = desk.log(&LogQuery { by, subjects, cursor }, arguments.limit).await?;
    log_warnings(&log.warnings);
    if json {
        return json_lines(&log.lines);
    }
    let more = log.next.map_or_default(|cursor| format!("For older ones, add --cursor {cursor}\n"));
    if log.lines.is_empty() && more.is_empty() {
        let text = if is_filtered { "No entry matches.\n" } else { "The log is empty.\n" };
        return Ok((text.to_owned(), exit::DONE));
    }
    let rows = log
        .lines
        .into_iter()
        .map(|it| [it.at, none(it.name), none(it.references), it.by, it.words, it.reason]);
    Ok((table(["TIME", "NAME", "REFERENCE", "BY", "WHAT", "WHY"], rows) + &more, exit::DONE))
}
