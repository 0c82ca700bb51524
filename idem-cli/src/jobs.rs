//! The command that lists, retries, cancels and discards queued jobs.

use std::fmt::{self, Write as _};

use idem_console::{
    __command::{Found, JobAction, JobCounts, JobLine, JobPlan, JobQuery, JobState},
    Desk,
};
use idem_core::error::Invalid;
use serde_json::json;

use crate::{
    Output,
    arguments::Jobs,
    confirm, exit,
    look::{counted, json_lines, none, table_of_jobs},
    outbox,
    progress::Progress,
    refusal,
    table::{line, one_per_line, table},
};

const NO_JOBS: &str = "No queued job is scheduled, waiting, failing or dead.\n\
    Events are not listed here. Plain `idem` counts them, and says why they fail.\n";

pub(crate) async fn run(desk: &Desk, arguments: Jobs, json: bool) -> Output {
    // Scripts pass an empty text for no filter, such as the cursor of the first page.
    let filter = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    let query = JobQuery {
        name: filter(&arguments.name),
        state: arguments.state,
        error: filter(&arguments.error),
        due_before: arguments.due_before,
        cursor: filter(&arguments.cursor),
    };
    let Some(action) = arguments.action else { return list(desk, &query, &arguments, json).await };
    let plan = match &arguments.job {
        Some(job) => {
            let mut progress = Progress::start();
            let searched = |jobs| progress.tell(format_args!("searching the queued jobs: {jobs}"));
            JobPlan::for_one(desk, action, job, query.name.as_deref(), searched).await?
        }
        None if query.name.is_none() => {
            return Err(Invalid::new("an action", "given one job, or --name").into());
        }
        None => JobPlan::for_all(desk, action, &query).await?,
    };
    act(desk, action, plan, &arguments, json).await
}

async fn list(desk: &Desk, query: &JobQuery, arguments: &Jobs, json: bool) -> Output {
    let counts = JobCounts::of(desk, query.name.as_deref()).await?;
    let (Found { items: lines, warnings, .. }, next) =
        query.list(desk, arguments.limit as usize, usize::MAX, arguments.reveal).await?;
    if json {
        let JobCounts { counts, counts_are_partial, dead_groups, .. } = counts;
        return json_lines(&json!({
            "counts": counts, "counts_are_partial": counts_are_partial, "dead_groups": dead_groups, "jobs": lines,
            "next_cursor": next, "warnings": warnings,
        }));
    }
    let is_filtered =
        !matches!(query, JobQuery { name: None, state: None, error: None, due_before: None, cursor: None });
    if counts.counts.is_empty() && lines.is_empty() && !is_filtered {
        return Ok((NO_JOBS.to_owned(), exit::DONE));
    }
    let rows = counts.counts.iter().map(|it| {
        let [scheduled, waiting, failing, dead] =
            [it.scheduled, it.waiting, it.failing, it.dead].map(|it| it.to_string());
        [it.job_name.clone(), scheduled, waiting, failing, dead, none(it.oldest())]
    });
    let mut text = String::new();
    if !counts.counts.is_empty() {
        text += &table(["JOB", "SCHEDULED", "WAITING", "FAILING", "DEAD", "OLDEST"], rows);
    }
    if counts.counts_are_partial {
        text.push_str("There are more messages than were counted, so these are lower bounds.\n");
    }
    if !counts.dead_causes.is_empty() {
        write!(text, "\n{}", outbox::table_of(&counts.dead_causes))?;
    }
    if !text.is_empty() {
        text.push('\n');
    }
    text += &table_of_jobs(&lines);
    if is_filtered && !lines.is_empty() {
        text.push_str("Only the jobs that match these filters are listed.\n");
    }
    text += &one_per_line(&warnings, ".");
    if let Some(cursor) = next {
        writeln!(text, "For further ones, add --cursor {cursor}")?;
    }
    Ok((text, exit::DONE))
}

/// Describes queued jobs. `idem` is the start of each suggested command.
pub(crate) fn describe(lines: &[JobLine], idem: &str) -> Result<String, fmt::Error> {
    let mut text = String::new();
    for it in lines {
        writeln!(text, "{} is a queued job that is {}.", it.label(), it.words)?;
        let facts = [
            ("Job", Some(it.job.clone())),
            ("Message", Some(it.id.clone())),
            ("Queued for", Some(it.time.clone())),
            ("Queued by", it.queued_by.clone()),
            ("Operation", Some(it.operation.clone().unwrap_or_else(|| "none is recorded".to_owned()))),
            ("Tries", Some(it.tries.to_string())),
            ("Next try", it.next_try.clone()),
            ("Last failure", it.cause.clone()),
            ("Note", it.note()),
            ("Key", it.key.clone()),
            ("Input", it.input.clone()),
        ];
        for (name, fact) in facts.into_iter().filter_map(|(name, fact)| Some((name, fact?))) {
            writeln!(text, "  {name:<13} {}", line(&fact))?;
        }
        if it.is_in_doubt {
            writeln!(text, "To settle it:     {idem} show {}", it.label())?;
            continue;
        }
        if it.is_stopped {
            writeln!(text, "To lift the stop: {idem} show {}", it.label())?;
            continue;
        }
        if matches!(it.state, JobState::Failing | JobState::Dead) {
            writeln!(text, "To try it again:  {idem} jobs retry {}", it.id)?;
        }
        if it.state != JobState::Done {
            let action = if it.unreadable.is_some() { "discard" } else { "cancel" };
            writeln!(text, "To end it:        {idem} jobs {action} {}", it.id)?;
        }
    }
    Ok(text)
}

async fn act(desk: &Desk, action: JobAction, mut plan: JobPlan, arguments: &Jobs, json: bool) -> Output {
    let (ask, decided) = (&arguments.ask, arguments.signature.decided()?);
    let mut text = format!("{}: {}.\n", desk.place().await?, plan.words());
    text += &one_per_line(&plan.preview, "");
    text += &one_per_line(&plan.warnings, ".");
    let changed = if ask.dry_run || plan.jobs.is_empty() {
        plan.jobs.iter().map(|it| it.id.clone()).collect()
    } else if confirm(&format!("{text}{}", line(&plan.question())), ask.yes)? {
        plan.apply(desk, &decided).await
    } else {
        return Ok(("Nothing was written.\n".to_owned(), exit::REFUSED));
    };
    let code = match plan.problems.first() {
        Some(problem) if changed.is_empty() && arguments.job.is_some() => return Err(refusal(problem)),
        Some(_) => exit::NEEDS_PERSON,
        None => exit::DONE,
    };
    if json {
        let report = json!({
            "dry_run": ask.dry_run, "words": plan.words(), "changed": changed, "problems": plan.problems,
            "preview": plan.preview, "warnings": plan.warnings,
        });
        return Ok((json_lines(&report)?.0, code));
    }
    for problem in &plan.problems {
        writeln!(text, "{}.", line(problem))?;
    }
    if action != JobAction::Retry {
        let ended = plan.jobs.iter().filter(|it| changed.contains(&it.id));
        writeln!(text, "{}", ended.map(JobLine::label).collect::<Vec<_>>().join(" "))?;
    }
    let jobs = counted(changed.len() as u64, "job", "jobs");
    match action {
        _ if ask.dry_run => writeln!(text, "{jobs} would be changed. Nothing was written.")?,
        JobAction::Retry => writeln!(text, "{jobs} will be tried again.")?,
        JobAction::Cancel => writeln!(text, "{jobs} cancelled.")?,
        JobAction::Discard => writeln!(text, "{jobs} discarded.")?,
    }
    Ok((text, code))
}
