//! The dead letters of the outbox.

use idem_console::{
    __command::{Found, JobAction, JobCounts, LetterGroup, Selection},
    Desk,
};
use serde_json::json;

use crate::{
    Output,
    arguments::{Action, Which},
    confirm, exit,
    look::{counted, json_lines, log_warnings},
    table::{line, one_per_line, table},
};

const FAILING_JOBS: &str = "Some queued jobs are failing. An open job is no dead letter, even after its last try.\n\
    List them with `idem jobs --state failing`, and try them again with `idem jobs retry --name JOB`.\n";

const MASKED: &str =
    "A # stands for what differs within a group. To select one, give --error words without a #.\n";

pub(crate) async fn run(desk: &Desk, action: Option<Action>, which: &Which, json: bool) -> Output {
    let topic = which.topic.as_deref();
    // An action with `--limit` takes the first letters of the groups in JSON.
    let Found { items: groups, mut warnings, .. } = if json || action.is_some() {
        LetterGroup::all(desk, topic, &which.error).await?
    } else {
        LetterGroup::by_cause(desk, topic, &which.error).await?
    };
    let Some(action) = action else { return list(&groups, &warnings, which, json) };
    let all = groups.iter().flat_map(|group| &group.letters.ids);
    let ids: Vec<_> = all.take(which.limit.unwrap_or(usize::MAX)).cloned().collect();
    let change = if matches!(action, Action::Retry) { JobAction::Retry } else { JobAction::Discard };
    let selection = Selection::of(desk, change, &ids).await?;
    let ids = selection.ids();
    let asks = !which.ask.yes && !which.ask.dry_run && !ids.is_empty();
    let shown = selection.groups.into_iter().filter(|_| asks || which.ask.dry_run || json);
    let preview: Vec<_> = shown.map(|same| same.sentence).collect();
    warnings.extend(selection.notes.into_iter().chain(desk.warning_of_log().await));
    let head = one_per_line(&preview, "") + &one_per_line(&warnings, ".");
    let (result, code) = act(desk, action, &groups, &ids, &head, which).await?;
    if json {
        let report = json!({ "text": result.trim_end(), "preview": preview, "warnings": warnings });
        return Ok((format!("{report}\n"), code));
    }
    let mut text = if asks { result } else { head + &result };
    if matches!(action, Action::Retry) && has_failing_jobs(desk).await {
        text.push_str(FAILING_JOBS);
    }
    Ok((text, code))
}

fn list(groups: &[LetterGroup], warnings: &[String], which: &Which, json: bool) -> Output {
    if json {
        log_warnings(warnings);
        return json_lines(&groups);
    }
    let is_filtered = which.topic.is_some() || !which.error.is_empty();
    let text = match (groups, is_filtered) {
        ([], false) => "No dead letters.\n".to_owned(),
        ([], true) => "No dead letters match these filters.\n".to_owned(),
        (_, false) => table_of(groups),
        (_, true) => table_of(groups) + "Only the dead letters that match these filters are listed.\n",
    };
    Ok((text + &one_per_line(warnings, "."), exit::DONE))
}

/// An error only costs the advice, since the retry may be written already.
async fn has_failing_jobs(desk: &Desk) -> bool {
    JobCounts::of(desk, None).await.is_ok_and(|jobs| jobs.counts.iter().any(|count| count.failing > 0))
}

/// Changes the messages with these ids. The `preview` precedes the question.
async fn act(
    desk: &Desk,
    action: Action,
    groups: &[LetterGroup],
    ids: &[String],
    preview: &str,
    which: &Which,
) -> Output {
    let warning =
        if matches!(action, Action::Retry) { LetterGroup::retry_warning(groups) } else { String::new() };
    let warning = warning.strip_prefix(". ").map_or_default(|it| format!("{it}.\n"));
    let (verb, done) = match action {
        Action::Retry => ("Send again", "will be sent again"),
        Action::Discard => ("Delete for good", "deleted"),
    };
    let (place, decided) = (desk.place().await?, which.signature.decided()?);
    let question = format!(
        "{preview}{warning}{place}: {verb} {}?",
        counted(ids.len() as u64, "dead letter", "dead letters")
    );
    if ids.is_empty() || which.ask.dry_run {
        let matching = counted(ids.len() as u64, "dead letter matches", "dead letters match");
        return Ok((format!("{warning}{place}: {matching}. Nothing was written.\n"), exit::DONE));
    }
    if !confirm(&question, which.ask.yes)? {
        return Ok(("Nothing was written.\n".to_owned(), exit::REFUSED));
    }
    let changed = match action {
        Action::Retry => desk.retry(ids, &decided).await?,
        Action::Discard => desk.discard(ids, &decided).await?,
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
    let names = groups.iter().map(|group| {
        let job = line(group.job().unwrap_or_default());
        match group.names.split_at_checked(NAMES) {
            _ if group.names.is_empty() => String::new(),
            Some((first, rest @ [_, ..])) => {
                format!("    {job}: {} and {} more\n", first.join(" "), rest.len())
            }
            _ => format!("    {job}: {}\n", group.names.join(" ")),
        }
    });
    let table = table(["COUNT", "TOPIC", "ERROR", "OLDEST"], rows);
    let is_masked = groups.iter().any(|it| it.letters.ids.len() > 1 && it.letters.error.contains('#'));
    table
        .lines()
        .zip([String::new()].into_iter().chain(names))
        .flat_map(|(row, names)| [format!("{row}\n"), names])
        .chain(is_masked.then(|| MASKED.to_owned()))
        .collect()
}
