//! The results of a search, and the log of decisions.

use askama::Template;
use axum::{
    Extension, Form,
    response::{IntoResponse as _, Redirect},
};
use idem_core::admin::LoggedDecision;

use super::{
    Frame,
    page::{Fields, OrPage as _, Page, field, page},
};
use crate::{jobs::JobLine, list::Line};

#[derive(Template)]
#[template(path = "found.html")]
struct FoundPage {
    frame: Frame,
    /// Each with the name of another record of the same request.
    found: Vec<(Line, Option<String>)>,
    jobs: Vec<JobLine>,
    is_complete: bool,
}

pub(super) async fn find(Extension(frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    let text = field(&fields, "text").unwrap_or_default();
    let is_thorough = field(&fields, "thorough").is_some();
    let (cases, is_complete) = frame.desk.find_with_twins(text, is_thorough).await.or_page(&frame)?;
    let jobs = JobLine::beside(&frame.desk, text, &cases).await;
    if let ([only], false) = (&cases[..], is_thorough || !is_complete || !jobs.is_empty()) {
        let place = format!("{}/operation/{}", frame.base, only.record.operation);
        return Ok(Redirect::to(&place).into_response());
    }
    let found = cases.iter().map(|case| (Line::of(case), case.twin_among(&cases))).collect();
    Ok(page(&FoundPage { frame, found, jobs, is_complete }))
}

#[derive(Template)]
#[template(path = "decisions.html")]
struct DecisionsPage {
    frame: Frame,
    log: Vec<(String, LoggedDecision)>,
}

pub(super) async fn decisions(Extension(frame): Extension<Frame>) -> Page {
    let log = frame.desk.log().await.or_page(&frame)?;
    Ok(page(&DecisionsPage { frame, log }))
}
