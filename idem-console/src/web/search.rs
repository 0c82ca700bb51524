//! The results of a search.
//!
//! The `Frame` is what every page gets: the person, the console's base path, and the `Desk`, which reads the
//! store. A `Case` is one operation as it was read, and a `Line` is its row in a list.

use askama::Template;
use axum::{
    Extension, Form,
    response::{IntoResponse as _, Redirect},
};

use super::{
    Frame,
    page::{Fields, OrPage as _, Page, field, page},
};
use crate::{Case, desk::search_result::Found, jobs::JobLine, lists::operations::Line};

#[derive(Template)]
#[template(path = "found.html")]
struct FoundPage {
    frame: Frame,
    found: Vec<Line>,
    jobs: Vec<JobLine>,
    /// The operations of the account with this id.
    account: Found<Line>,
    is_content_searched: bool,
    /// The number of matches. A job with both a record and a message counts once.
    count: usize,
    warnings: Vec<String>,
}

pub(super) async fn find(Extension(frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    let text = field(&fields, "text").unwrap_or_default();
    let is_thorough = field(&fields, "thorough").is_some();
    let Found { items: cases, mut warnings } =
        Found::operations(&frame.desk, text, is_thorough).await.or_page(&frame)?;
    // The queued jobs that match the text are listed beside the operations.
    let mut jobs = JobLine::beside(&frame.desk, text, &cases).await;
    warnings.append(&mut jobs.warnings);
    let account = Found::of_account(&frame.desk, text, &cases).await;
    let has_warnings = !warnings.is_empty() || !account.warnings.is_empty();
    let has_other_matches = !jobs.items.is_empty() || !account.items.is_empty();
    let needs_list = is_thorough || has_warnings || has_other_matches;
    if !needs_list && let [only] = &cases[..] {
        let place = format!("{}/operation/{}", frame.base, only.record.operation);
        return Ok(Redirect::to(&place).into_response());
    }
    let other_names =
        jobs.items.iter().map(JobLine::label).chain(account.items.iter().map(|it| &*it.summary.name));
    let without_case = other_names.filter(|name| cases.iter().all(|case| case.name() != *name)).count();
    let count = cases.len() + without_case;
    let is_content_searched = Found::searches_content(text);
    let line = |case: &Case| {
        let mut line = Line::of(case);
        line.words = jobs.state_of(case);
        line.twin = case.twin_among(&cases);
        line
    };
    let found = cases.iter().map(line).collect();
    Ok(page(&FoundPage { frame, found, jobs: jobs.items, account, is_content_searched, count, warnings }))
}
