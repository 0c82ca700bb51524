//! The log of decisions.

use askama::Template;
use axum::Extension;
use idem_core::admin::LoggedDecision;

use super::{
    Frame,
    page::{OrPage as _, Page, page},
};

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
