//! The dead letters of the outbox.

use idem_console::{
    __command::{JobCounts, LetterGroup},
    Desk,
};

use crate::{
    Output,
    arguments::{Action, Which},
    confirm, exit,
    look::{counted, json_lines},
    table::table,
};

const FAILING_JOBS: &str = "Some queued jobs are failing. An open job is no dead letter, even after its last try.\n\
    List them with `idem jobs --state failing`, and try them again with `idem jobs retry --name JOB`.\n";

pub(crate) async fn run(desk: &Desk, action: Option<Action>, which: &Which, json: bool) -> Output {
    let groups = LetterGroup::all(desk, which.topic.as_deref(), &which.error).await?;
    let Some(action) = action else {
        if json {
            return json_lines(&groups);
        }
        if groups.is_empty() {
            return Ok(("No dead letters.\n".to_owned(), exit::DONE));
        }
        return Ok((table_of(&groups), exit::DONE));
    };
    let is_retry = matches!(action, Action::Retry);
    let (mut text, code) = act(desk, action, groups, which).await?;
    if is_retry && !json && has_failing_jobs(desk).await {
        text.push_str(FAILING_JOBS);
    }
    Ok((text, code))
}

/// An error only costs the advice, since the retry may be written already.
async fn has_failing_jobs(desk: &Desk) -> bool {
    JobCounts::of(desk, None).await.is_ok_and(|jobs| jobs.counts.iter().any(|count| count.failing > 0))
}

async fn act(desk: &Desk, action: Action, groups: Vec<LetterGroup>, which: &Which) -> Output {
    let warning =
        if matches!(action, Action::Retry) { LetterGroup::retry_warning(&groups) } else { String::new() };
    let warning = warning.strip_prefix(". ").map(|it| format!("{it}.\n")).unwrap_or_default();
    let ids = groups.into_iter().flat_map(|group| group.letters.ids).take(which.limit.unwrap_or(usize::MAX));
    let ids: Vec<_> = ids.collect();
    let (verb, done) = match action {
        Action::Retry => ("Send again", "will be sent again"),
        Action::Discard => ("Delete for good", "deleted"),
    };
    let place = desk.place().await?;
    let question =
        format!("{warning}{place}: {verb} {}?", counted(ids.len() as u64, "dead letter", "dead letters"));
    if ids.is_empty() || which.ask.dry_run {
        let matching = counted(ids.len() as u64, "dead letter matches", "dead letters match");
        return Ok((format!("{warning}{place}: {matching}. Nothing was written.\n"), exit::DONE));
    }
    if !confirm(&question, which.ask.yes)? {
        return Ok(("Nothing was written.\n".to_owned(), exit::REFUSED));
    }
    let changed = match action {
        Action::Retry => desk.retry(&ids).await?,
        Action::Discard => desk.discard(&ids).await?,
    };
    Ok((
        format!(
            "{}{} {done}.\n",
            if which.ask.yes { &*warning } else { "" },
            counted(changed, "message", "messages")
        ),
        exit::DONE,
    ))
}

/// The names of jobs follow the line of their group.
pub(crate) fn table_of(groups: &[LetterGroup]) -> String {
    const NAMES: usize = 8;
    let rows = groups.iter().map(|LetterGroup { letters, .. }| {
        [letters.ids.len().to_string(), letters.topic.clone(), letters.error.clone(), letters.oldest()]
    });
    let names = groups.iter().map(|group| match group.names.split_at_checked(NAMES) {
        _ if group.names.is_empty() => String::new(),
        Some((first, rest @ [_, ..])) => format!("    {} and {} more\n", first.join(" "), rest.len()),
        _ => format!("    {}\n", group.names.join(" ")),
    });
    let table = table(["COUNT", "TOPIC", "ERROR", "OLDEST"], rows);
    table
        .lines()
        .zip([String::new()].into_iter().chain(names))
        .flat_map(|(row, names)| [format!("{row}\n"), names])
        .collect()
}
