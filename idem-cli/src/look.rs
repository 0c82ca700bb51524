//! The commands that only read.

use std::time::Duration;

use idem_console::{
    __command::{JobCounts, JobLine, Query, incident_rows},
    Backlog, Condition, Desk, Listed, Waiting, utc,
};
use idem_core::Scope;
use serde::Serialize;
use serde_json::json;
use tracing::warn;

use crate::{
    Output, exit,
    table::{line, table},
};

const LATE_MESSAGE: &str = "The list of jobs has no events. An event waits while its broker is down, or if no \
    process has a publisher.\n";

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
fn ago(seconds: u64) -> String {
    idem_console::rough(Duration::from_secs(seconds))
}

pub(crate) fn none(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".to_owned())
}

/// A store counts the messages of its outbox up to this number.
const MAX_DEPTH: u64 = 100_000;

pub(crate) fn counted(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

/// How long work may wait before `--check` fails.
pub(crate) struct Limits {
    /// For any work.
    pub(crate) overdue: Option<Duration>,
    /// For a stored request or a job.
    pub(crate) waiting: Option<Duration>,
    /// For any message that is due.
    pub(crate) oldest_message: Option<Duration>,
}

/// `idem` is the start of each suggested command.
pub(crate) async fn overview(desk: &Desk, idem: &str, json: bool, check: bool, limits: Limits) -> Output {
    let Limits { overdue, waiting: patience, oldest_message } = limits;
    let oldest_message = oldest_message.into_iter().chain(overdue).min();
    let Backlog { place, in_doubt, blocked, abandoned, outbox, .. } = desk.backlog().await?;
    let is_late = |it: &Listed| has_waited(it, overdue) || it.stored && has_waited(it, patience);
    let has_late_message = outbox.waiting > 0 && oldest_message.is_some_and(|most| outbox.oldest >= most);
    let needs_person = !in_doubt.is_empty() || !blocked.is_empty() || outbox.dead > 0 || has_late_message;
    // No job is older than the oldest message.
    let has_late_job = match patience.filter(|most| outbox.waiting > 0 && outbox.oldest >= *most) {
        Some(most) => JobLine::is_any_overdue(desk, most).await?,
        None => false,
    };
    let code = if check && (needs_person || has_late_job || abandoned.iter().any(is_late)) {
        exit::NEEDS_PERSON
    } else {
        exit::DONE
    };
    let (stopped, failing): (Vec<_>, Vec<_>) = blocked.iter().cloned().partition(|it| it.stopped);
    // The count does not change the exit code, and its search is most of the work.
    let retries = if check && !json { None } else { count_retries(desk).await };
    let scheduled = if check && !json { None } else { JobCounts::scheduled(desk).await };
    if json {
        let (text, _) = json_lines(&json!({
            "database": place, "in_doubt": in_doubt.len(), "abandoned": abandoned.len() + blocked.len(),
            "blocked": blocked.len(), "dead_letters": outbox.dead, "waiting_messages": outbox.waiting,
            "oldest_message_seconds": outbox.oldest.as_secs(), "stopped": stopped.len(),
            "needs_retry": retries.as_ref().map(|(count, _)| count),
            "needs_retry_is_partial": retries.as_ref().is_none_or(|(_, since)| since.is_some()),
            "scheduled_jobs": scheduled.map(|(count, _)| count),
            "scheduled_jobs_is_partial": scheduled.is_none_or(|(_, is_partial)| is_partial),
        }))?;
        return Ok((text, code));
    }
    let since = |listed: &[Listed]| match listed.iter().map(|it| it.waiting.for_seconds).max() {
        Some(longest) => {
            let age = listed.iter().filter_map(|it| it.age_seconds).max().unwrap_or(0).max(longest);
            format!(
                ", the longest for {} since its last run, the oldest began {} ago",
                ago(longest),
                ago(age)
            )
        }
        None => String::new(),
    };
    let mark = |acts| if acts { "!" } else { " " };
    let oldest = if outbox.waiting > 0 {
        format!(", the oldest for {}", ago(outbox.oldest.as_secs()))
    } else {
        String::new()
    };
    let urgent = |listed: &[Listed], state| {
        [
            format!("{} {} {state}{}", mark(!listed.is_empty()), listed.len(), since(listed)),
            format!("{idem} doubts"),
        ]
    };
    let mut advice = if has_late_message { LATE_MESSAGE.to_owned() } else { String::new() };
    advice += &advice_on_overdue(&abandoned, overdue, idem);
    let (jobs, abandoned): (Vec<_>, Vec<_>) = abandoned.into_iter().partition(|it| is_job(&it.waiting));
    let (stored, abandoned): (Vec<_>, Vec<_>) = abandoned.into_iter().partition(|it| it.stored);
    let clients = counted(abandoned.len() as u64, "waits for its client", "wait for their client");
    let dead = in_outbox(outbox.dead, "dead letter", "dead letters");
    let mut rows = vec![
        urgent(&in_doubt, "in doubt"),
        urgent(&failing, "blocked"),
        [
            format!("{} {clients}{}", mark(abandoned.iter().any(is_late)), since(&abandoned)),
            format!("{idem} doubts --all"),
        ],
        [format!("{} {dead}", mark(outbox.dead > 0)), format!("{idem} outbox")],
        [
            format!(
                "{} {}{oldest}",
                mark(has_late_job || has_late_message),
                in_outbox(outbox.waiting, "message waits", "messages wait")
            ),
            if outbox.waiting > 0 { format!("{idem} jobs") } else { String::new() },
        ],
    ];
    if let Some((count, since)) = retries.filter(|(count, since)| *count > 0 || since.is_some()) {
        let retries = counted(count as u64, "needs a retry", "need a retry");
        let part = since.map(|since| format!(", counted only back to {since}")).unwrap_or_default();
        rows.insert(3, [format!("  {retries}{part}"), format!("{idem} list --state needs_retry")]);
    }
    for (listed, what) in [(jobs, "job"), (stored, "request")] {
        if !listed.is_empty() {
            let count = counted(listed.len() as u64, &format!("{what} is"), &format!("{what}s are"));
            let words = format!("{} {count} unfinished{}", mark(listed.iter().any(is_late)), since(&listed));
            rows.insert(3, [words, format!("{idem} doubts --all")]);
        }
    }
    rows.extend(scheduled.and_then(|(count, is_partial)| scheduled_row(count, is_partial, idem)));
    if !stopped.is_empty() {
        rows.insert(2, urgent(&stopped, "stopped"));
    }
    // A check runs every minute, and its exit code needs no cause.
    let incidents = if check { None } else { Some(incident_rows(desk).await) };
    let incidents = match incidents.transpose() {
        Ok(incidents) => incidents.map(table_of_incidents).unwrap_or_default(),
        Err(error) => format!("The incidents could not be read: {}\n", line(&error.to_string())),
    };
    Ok((table([&place, ""], rows) + &advice + &incidents, code))
}

fn has_waited(listed: &Listed, limit: Option<Duration>) -> bool {
    limit.is_some_and(|limit| listed.waiting.for_seconds >= limit.as_secs())
}

/// Says what to do about the abandoned operations that `--overdue` has found.
fn advice_on_overdue(abandoned: &[Listed], overdue: Option<Duration>, idem: &str) -> String {
    let is_any_late = |stored| abandoned.iter().any(|it| it.stored == stored && has_waited(it, overdue));
    let mut advice = Vec::new();
    if is_any_late(true) {
        advice.push(
            "The worker has not finished an operation whose request is stored. Check that a worker runs and has \
             its route or job: see IdemAbandoned in the runbook.\n"
                .to_owned(),
        );
    }
    if is_any_late(false) {
        advice.push(format!(
            "No worker can finish an operation whose request is not stored, and it may have charged. It counts until \
             its client retries, or you end it by hand:\n  \
             1. List them with `{idem} doubts --all`, and read one with `{idem} show NAME`.\n  \
             2. Ask the provider about each open call, and note what the operation has charged and written.\n  \
             3. End it with `{idem} answer NAME@VERSION STATUS --why REASON`. Every retry gets that response, so give a \
             success only if you will book the order, and a refusal such as 409 only if you will undo it.\n  \
             4. Pay, book or undo only once `{idem} log` has that answer under your name.\n\
             The manual has the details, in \"End an operation by hand\".\n"
        ));
    }
    advice.concat()
}

fn table_of_incidents(rows: Vec<[String; 4]>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    format!("\n{}", table(["INCIDENT", "ROUTE OR JOB", "SINCE (UTC)", "CAUSE"], rows))
}

fn in_outbox(count: u64, one: &str, many: &str) -> String {
    let least = if count == MAX_DEPTH { "at least " } else { "" };
    format!("{least}{}", counted(count, one, many))
}

fn scheduled_row(count: usize, is_partial: bool, idem: &str) -> Option<[String; 2]> {
    let least = if is_partial { "at least " } else { "" };
    let jobs = counted(count as u64, "job is", "jobs are");
    (count > 0 || is_partial)
        .then(|| [format!("  {least}{jobs} scheduled"), format!("{idem} jobs --state scheduled")])
}

/// They have ended, so only a search finds them. Returns their number, and the time that the search has reached if it
/// has stopped early. A search that fails must not hide the rest of the overview.
async fn count_retries(desk: &Desk) -> Option<(usize, Option<String>)> {
    let query = Query { state: "needs_retry".to_owned(), ..Query::default() };
    let (lines, next) = desk.list(&query, 1000, Duration::from_secs(1)).await.ok()?;
    Some((lines.len(), next.map(|(_, time)| utc(&time))))
}

fn is_job(waiting: &Waiting) -> bool {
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
            it.words.to_owned(),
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

pub(crate) async fn log(desk: &Desk, json: bool) -> Output {
    let log = desk.log().await?;
    if json {
        let entry = |(name, it): &(String, idem_core::admin::LoggedDecision)| {
            json!({
                "at": utc(&it.at), "name": name, "operation": it.operation.to_string(), "decision": it.decision,
                "by": it.decided.by(), "why": it.decided.reason(),
            })
        };
        return json_lines(&log.iter().map(entry).collect::<Vec<_>>());
    }
    if log.is_empty() {
        return Ok(("No decisions.\n".to_owned(), exit::DONE));
    }
    let rows = log.into_iter().map(|(name, it)| {
        [
            utc(&it.at),
            name,
            it.decision.to_owned(),
            it.decided.by().to_owned(),
            it.decided.reason().to_owned(),
        ]
    });
    Ok((table(["TIME", "NAME", "DECISION", "BY", "WHY"], rows), exit::DONE))
}

#[cfg(test)]
mod tests {
    use super::in_outbox;

    #[test]
    fn a_count_at_the_limit_of_the_store_is_a_lower_bound() {
        assert_eq!(in_outbox(99_999, "waits", "wait"), "99999 wait");
        assert_eq!(in_outbox(100_000, "waits", "wait"), "at least 100000 wait");
    }
}
