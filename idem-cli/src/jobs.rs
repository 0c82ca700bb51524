//! The command that lists, retries, cancels and discards queued jobs.

use std::fmt::{self, Write as _};

use idem_console::{
    __command::{JobAction, JobCounts, JobLine, JobPlan, JobQuery, JobState},
    Desk,
};
use idem_core::error::Invalid;
use serde_json::json;

use crate::{
    Output,
    arguments::Jobs,
    confirm, exit,
    look::{counted, json_lines, none, table_of_jobs},
    outbox, refusal,
    table::{line, table},
};

pub(crate) async fn run(desk: &Desk, arguments: Jobs, json: bool) -> Output {
    // Scripts pass an empty text for no filter, such as the cursor of the first page.
    let filter = |text: &Option<String>| text.clone().filter(|text| !text.is_empty());
    let query = JobQuery {
        name: filter(&arguments.name),
        state: arguments.state,
        error: filter(&arguments.error),
        cursor: filter(&arguments.cursor),
    };
    let Some(action) = arguments.action else { return list(desk, &query, &arguments, json).await };
    let plan = match &arguments.job {
        Some(job) => JobPlan::for_one(desk, action, job, query.name.as_deref()).await?,
        None if query.name.is_none() => {
            return Err(Invalid::new("an action", "given one job, or --name").into());
        }
        None => JobPlan::for_all(desk, action, &query).await?,
    };
    act(desk, action, plan, &arguments, json).await
}

async fn list(desk: &Desk, query: &JobQuery, arguments: &Jobs, json: bool) -> Output {
    let counts = JobCounts::of(desk, query.name.as_deref()).await?;
    let (lines, next) = query.list(desk, arguments.limit as usize, usize::MAX, arguments.reveal).await?;
    if json {
        let JobCounts { counts, counts_are_partial, dead_groups } = counts;
        return json_lines(&json!({
            "counts": counts, "counts_are_partial": counts_are_partial, "dead_groups": dead_groups, "jobs": lines,
            "next_cursor": next,
        }));
    }
    if counts.counts.is_empty() && lines.is_empty() {
        return Ok(("No queued job is scheduled, waiting, failing or dead.\n".to_owned(), exit::DONE));
    }
    let rows = counts.counts.iter().map(|it| {
        let [scheduled, waiting, failing, dead] =
            [it.scheduled, it.waiting, it.failing, it.dead].map(|it| it.to_string());
        [it.job.clone(), scheduled, waiting, failing, dead, none(it.oldest())]
    });
    let mut text = table(["JOB", "SCHEDULED", "WAITING", "FAILING", "DEAD", "OLDEST"], rows);
    if counts.counts_are_partial {
        text.push_str("There are more messages than were counted, so these are lower bounds.\n");
    }
    if !counts.dead_groups.is_empty() {
        write!(text, "\n{}", outbox::table_of(&counts.dead_groups))?;
    }
    write!(text, "\n{}", table_of_jobs(&lines))?;
    if let Some(cursor) = next {
        writeln!(text, "For further ones, add --cursor {cursor}")?;
    }
    Ok((text, exit::DONE))
}

/// Describes queued jobs. `idem` is the start of each suggested command.
pub(crate) fn describe(lines: &[JobLine], idem: &str) -> Result<String, fmt::Error> {
    let mut text = String::new();
    for it in lines {
        writeln!(text, "{} is a queued job that is {}.", it.label(), it.state)?;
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
    let ask = &arguments.ask;
    let words = format!("{}: {}.", desk.place().await?, plan.words());
    let changed = if ask.dry_run || plan.jobs.is_empty() {
        plan.jobs.iter().map(|it| it.id.clone()).collect()
    } else if confirm(&format!("{words}\n{}", line(&plan.question())), ask.yes)? {
        plan.apply(desk).await
    } else {
        return Ok(("Nothing was written.\n".to_owned(), exit::REFUSED));
    };
    let code = match plan.problems.first() {
        Some(problem) if changed.is_empty() && arguments.job.is_some() => return Err(refusal(problem)),
        Some(_) => exit::NEEDS_PERSON,
        None => exit::DONE,
    };
    if json {
        let report = json!({ "dry_run": ask.dry_run, "words": plan.words(), "changed": changed, "problems": plan.problems });
        return Ok((json_lines(&report)?.0, code));
    }
    let mut text = format!("{words}\n");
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
