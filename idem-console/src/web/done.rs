//! Confirms an action on the page to which it redirects. The address has only the action and a count, so no
//! link can put text of its own on a page.

use axum::response::{IntoResponse as _, Redirect, Response};

use super::{
    Frame,
    page::{Fields, field},
};
use crate::jobs::JobAction;

const fn participle(action: JobAction) -> &'static str {
    match action {
        JobAction::Retry => "retried",
        JobAction::Cancel => "cancelled",
        JobAction::Discard => "discarded",
    }
}

pub(super) fn redirect(frame: &Frame, page: &str, action: JobAction, count: u64) -> Response {
    Redirect::to(&format!("{}/{page}?{}={count}", frame.base, participle(action))).into_response()
}

/// Says what the action before a [`redirect`] has done. `noun` is the singular of what it has changed.
pub(super) fn sentence(fields: &Fields, noun: &str) -> Option<String> {
    [JobAction::Retry, JobAction::Cancel, JobAction::Discard].into_iter().find_map(|action| {
        let done = participle(action);
        let count: u64 = field(fields, done)?.parse().ok()?;
        Some(match (action, count) {
            (JobAction::Retry, 1) => format!("1 {noun} will be tried again"),
            (JobAction::Retry, _) => format!("{count} {noun}s will be tried again"),
            (_, 1) => format!("1 {noun} was {done}"),
            (_, _) => format!("{count} {noun}s were {done}"),
        })
    })
}
