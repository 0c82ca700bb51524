//! The command that lists operations.

use std::time::Duration;

use idem_console::{
    __command::{Line, Query},
    Desk,
};
use idem_core::Scope;
use serde_json::json;

use crate::{
    Output,
    arguments::List,
    exit,
    look::{json_lines, none},
    table::{line, table},
};

const NO_SCOPE: &str = "No operation matches. A scope is compared as a whole, and a tuple is JSON, such as \
    '[\"Customer\",\"a3\"]'. `idem list --reveal` shows the scopes. Ended operations are deleted after their retention.\n";

pub(crate) async fn run(desk: &Desk, list: List, json: bool) -> Output {
    let [state, route, since, until, cursor] =
        [list.state, list.route, list.since, list.until, list.cursor].map(Option::unwrap_or_default);
    let mut query = Query {
        state,
        route,
        scope: list.scope.map(Scope::new).transpose()?,
        since,
        until,
        cursor,
        reveal: list.reveal,
    };
    query.check()?;
    let (mut lines, mut next) = desk.list(&query, list.limit as usize, Duration::MAX).await?;
    if lines.is_empty() && !query.route.is_empty() && !query.route.contains(" /") {
        query.route = format!("{}{}", Scope::JOB_PREFIX, query.route.trim());
        (lines, next) = desk.list(&query, list.limit as usize, Duration::MAX).await?;
    }
    // The scope of a job is its name, after this prefix.
    let of_job = query
        .scope
        .as_ref()
        .and_then(|scope| Scope::new(format!("{}{}", Scope::JOB_PREFIX, scope.as_str())).ok());
    if lines.is_empty() && of_job.is_some() {
        query.scope = of_job;
        (lines, next) = desk.list(&query, list.limit as usize, Duration::MAX).await?;
    }
    let next = next.map(|(cursor, _)| cursor);
    if json {
        return json_lines(&json!({ "operations": lines, "next_cursor": next }));
    }
    if lines.is_empty() && query.scope.is_some() {
        return Ok((NO_SCOPE.to_owned(), exit::DONE));
    }
    if lines.is_empty() {
        return Ok((
            "No operation matches. A route has its method and its pattern, such as `POST /orders/{id}`, and a job its name. Ended \
             operations are deleted after their retention. One that has recorded no effect, step or value keeps no route.\n".to_owned(),
            exit::DONE,
        ));
    }
    let more = next.map_or_default(|cursor| format!("For older ones, add --cursor {cursor}\n"));
    Ok((table_of(&lines) + &more, exit::DONE))
}

pub(crate) fn table_of(lines: &[Line]) -> String {
    let rows = lines.iter().map(|line| {
        let Line { summary, reference, words, .. } = line;
        let response = none(summary.status.map(|status| status.to_string()));
        [
            summary.name.clone(),
            summary.created_at.clone(),
            none(summary.route.clone()),
            words.to_string(),
            line.note().map_or(response.clone(), |note| format!("{response} ({note})")),
            none(reference.clone()),
        ]
    });
    let table = table(["NAME", "STARTED", "ROUTE", "STATE", "RESPONSE", "REFERENCE"], rows);
    let secrets = [None].into_iter().chain(lines.iter().map(|it| it.account.as_ref().zip(it.key.as_ref())));
    let row = |(row, secrets): (&str, Option<(&String, &String)>)| match secrets {
        Some((account, key)) => format!("{row}\n    account {}, key {}\n", line(account), line(key)),
        None => format!("{row}\n"),
    };
    table.lines().zip(secrets).map(row).collect()
}
