//! The pages of the queued jobs.

use askama::Template;
use axum::{
    Extension, Form,
    extract::{Path, Query},
    http::StatusCode,
    response::IntoResponse as _,
};

use super::{
    Frame, done,
    page::{Confirm, Fields, Notice, OrPage as _, Page, field, page, query},
};
use crate::{
    Refused,
    desk::search_result::Found,
    jobs::{JobAction, JobCounts, JobLine, JobPlan, JobQuery, JobState},
    refused::refused,
};

const GONE: &str = "This job is no longer queued. It has run, or somebody has ended it, which the log shows.";

const LINES: usize = 50;
/// How often a page reads the store for its list.
const READS: usize = 2;

#[derive(Template)]
#[template(path = "jobs.html")]
struct JobsPage {
    frame: Frame,
    filters: JobQuery,
    counts: JobCounts,
    lines: Vec<JobLine>,
    next: Option<String>,
    warnings: Vec<String>,
    done: Option<done::Done>,
}

impl JobsPage {
    fn next_link(&self, cursor: &str) -> String {
        let name = self.filters.name.as_deref().unwrap_or_default();
        self.link(name, self.filters.state.map_or("", JobState::name), cursor)
    }

    fn link(&self, name: &str, state: &str, cursor: &str) -> String {
        format!("{}/jobs{}", self.frame.base, query([("name", name), ("state", state), ("cursor", cursor)]))
    }
}

pub(super) async fn list(Extension(frame): Extension<Frame>, Query(fields): Query<Fields>) -> Page {
    let filter = |name| field(&fields, name).filter(|value| !value.is_empty());
    let filters = JobQuery {
        name: filter("name").map(ToOwned::to_owned),
        state: filter("state").map(str::parse).transpose().or_page(&frame)?,
        cursor: filter("cursor").map(ToOwned::to_owned),
        ..JobQuery::default()
    };
    let counts = JobCounts::of(&frame.desk, filters.name.as_deref());
    let (counts, (found, next)) =
        tokio::try_join!(counts, filters.list(&frame.desk, LINES, READS, false)).or_page(&frame)?;
    let done = done::Done::of(&fields, "job");
    Ok(page(&JobsPage { frame, filters, counts, lines: found.items, next, warnings: found.warnings, done }))
}

#[derive(Template)]
#[template(path = "job.html")]
struct JobPage {
    frame: Frame,
    /// One key may be queued several times.
    lines: Vec<JobLine>,
    warnings: Vec<String>,
}

pub(super) async fn job(Extension(frame): Extension<Frame>, Path(id): Path<String>) -> Page {
    show(frame, &id, false).await
}

async fn show(frame: Frame, id: &str, reveal: bool) -> Page {
    let Found { items: lines, warnings } = JobLine::find(&frame.desk, id, reveal).await.or_page(&frame)?;
    if lines.is_empty() {
        let text = "No such job is among the first that wait, fail or are dead. It may be done, cancelled or discarded, \
                    or it was run without a queue.";
        let text = warnings.iter().fold(text.to_owned(), |text, warning| format!("{text} {warning}."));
        let notice = Notice { frame, title: "Not found", text };
        return Ok((StatusCode::NOT_FOUND, page(&notice)).into_response());
    }
    for line in lines.iter().filter(|_| reveal) {
        log_look(&frame, line);
    }
    Ok(page(&JobPage { frame, lines, warnings }))
}

fn log_look(frame: &Frame, line: &JobLine) {
    tracing::warn!(by = frame.person.name, message_id = line.id, "a person looked at the contents of a job");
}

/// Returns what tells a person whose job this is. Only a person with that privilege sees its key.
fn identity(frame: &Frame, line: &JobLine) -> Vec<(&'static str, String)> {
    let mut facts = Vec::from_iter(line.reference.clone().map(|reference| ("Reference", reference)));
    if let Some(id) = line.record.as_ref().filter(|_| frame.person.reveals) {
        log_look(frame, line);
        facts.push(("Key", id.key().as_str().to_owned()));
    }
    facts
}

pub(super) async fn act(
    Extension(frame): Extension<Frame>,
    Path(id): Path<String>,
    Form(fields): Form<Fields>,
) -> Page {
    let action = match field(&fields, "action") {
        Some("reveal") if frame.person.reveals => return show(frame, &id, true).await,
        Some("reveal") => return refused("You may not see these contents.").or_page(&frame),
        Some("retry") => JobAction::Retry,
        Some("cancel") => JobAction::Cancel,
        Some("discard") => JobAction::Discard,
        _ => return refused("The form names no action.").or_page(&frame),
    };
    frame.may_decide()?;
    let mut plan = match JobPlan::for_one(&frame.desk, action, &id, None, |_| {}).await {
        Err(Refused::NotFound(_)) => refused(GONE),
        plan => plan,
    }
    .or_page(&frame)?;
    if field(&fields, "confirmed").is_none() {
        let mut facts = plan.jobs.first().map_or_default(|line| identity(&frame, line));
        facts.extend(plan.jobs.iter().map(|line| ("Message", line.id.clone())));
        facts.extend(plan.preview.iter().map(|line| ("Selected", line.clone())));
        facts.extend(plan.warnings.iter().map(|warning| ("Warning", format!("{warning}."))));
        let button = if action == JobAction::Cancel { "Cancel the job" } else { plan.verb() };
        return Ok(page(&Confirm {
            frame,
            boxes: Vec::new(),
            question: plan.question(),
            words: plan.words(),
            facts,
            fields,
            button,
            why: Some(String::new()),
            typed: Fields::new(),
        }));
    }
    let changed = plan.apply(&frame.desk, &frame.signed(&fields)?).await;
    if let Some(problem) = plan.problems.first() {
        let notice = Notice { frame, title: "Not all of it is done", text: problem.clone() };
        return Ok((StatusCode::CONFLICT, page(&notice)).into_response());
    }
    Ok(done::redirect(&frame, "jobs", action, changed.len() as u64))
}
