//! The pages that only show lists.

use askama::Template;
use axum::{
    Extension, Form,
    extract::State,
    response::{IntoResponse as _, Redirect},
};
use idem_core::admin::LoggedDecision;

use super::{
    Console, Frame,
    page::{Fields, OrPage as _, Page, field, page},
};
use crate::{Backlog, Listed, Summary, rough};

#[derive(Template)]
#[template(path = "waiting.html")]
struct WaitingPage {
    frame: Frame,
    doubts: Vec<Listed>,
    blocked: Vec<Listed>,
    abandoned: Vec<Listed>,
    dead: u64,
    messages: u64,
    oldest: String,
}

pub(super) async fn waiting(State(console): State<Console>, frame: Extension<Frame>) -> Page {
    let frame = frame.0.at("waiting");
    let Backlog { in_doubt: doubts, blocked, abandoned, outbox, .. } =
        console.desk.backlog().await.or_page(&frame)?;
    let (dead, messages, oldest) = (outbox.dead, outbox.waiting, rough(outbox.oldest));
    Ok(page(&WaitingPage { frame, doubts, blocked, abandoned, dead, messages, oldest }))
}

#[derive(Template)]
#[template(path = "found.html")]
struct FoundPage {
    frame: Frame,
    /// With the state, and the name of another record of the same request.
    found: Vec<(Summary, &'static str, Option<String>)>,
}

pub(super) async fn find(
    State(console): State<Console>,
    frame: Extension<Frame>,
    Form(fields): Form<Fields>,
) -> Page {
    let frame = frame.0;
    let text = field(&fields, "text").unwrap_or_default();
    let cases = console.desk.find_all(text).await.or_page(&frame)?;
    if let [only] = &cases[..] {
        let place = format!("{}/operation/{}", frame.base, only.record.operation);
        return Ok(Redirect::to(&place).into_response());
    }
    let found = cases.iter().map(|case| (case.summary(), case.words(), case.twin_among(&cases))).collect();
    Ok(page(&FoundPage { frame, found }))
}

#[derive(Template)]
#[template(path = "decisions.html")]
struct DecisionsPage {
    frame: Frame,
    log: Vec<(String, LoggedDecision)>,
}

pub(super) async fn decisions(State(console): State<Console>, frame: Extension<Frame>) -> Page {
    let frame = frame.0.at("decisions");
    let log = console.desk.log().await.or_page(&frame)?;
    Ok(page(&DecisionsPage { frame, log }))
}
