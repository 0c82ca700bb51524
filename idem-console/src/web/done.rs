//! Confirms an action on the page to which it redirects. The address has only the action and a count, so no
//! link can put text of its own on a page.

use axum::response::{IntoResponse as _, Redirect, Response};

use super::{
    Frame,
    page::{Fields, field},
};
use crate::jobs::JobAction;

pub(super) fn redirect(frame: &Frame, page: &str, action: JobAction, count: u64) -> Response {
    Redirect::to(&format!("{}/{page}?{}={count}", frame.base, action.participle())).into_response()
}

/// What the action before a [`redirect`] has done.
pub(super) struct Done {
    pub(super) sentence: String,
    pub(super) has_changes: bool,
}

impl Done {
    /// `noun` is the singular of what the action has changed.
    pub(super) fn of(fields: &Fields, noun: &str) -> Option<Self> {
        [JobAction::Retry, JobAction::Cancel, JobAction::Discard].into_iter().find_map(|action| {
            let done = action.participle();
            let count: u64 = field(fields, done)?.parse().ok()?;
            let sentence = match (action, count) {
                (_, 0) => format!(
                    "Nothing was changed: no {noun} was {done}. The log shows whether somebody else was first"
                ),
                (JobAction::Retry, 1) => format!("1 {noun} will be tried again"),
                (JobAction::Retry, _) => format!("{count} {noun}s will be tried again"),
                (_, 1) => format!("1 {noun} was {done}"),
                (_, _) => format!("{count} {noun}s were {done}"),
            };
            Some(Self { sentence, has_changes: count > 0 })
        })
    }
}
