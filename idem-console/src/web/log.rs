//! The log of decisions and actions.
//!
//! Addresses get into logs and histories. So an operation is named there by its id or name, never by its key.

use askama::Template;
use axum::{
    Extension, Form,
    extract::Query,
    response::{IntoResponse as _, Redirect},
};
use uuid::Uuid;

use super::{
    Frame,
    page::{Fields, OrPage as _, Page, field, page, query},
};
use crate::{
    Refused,
    lists::log::{Log, LogQuery},
    text::stored_error::is_operation_name,
};

const LINES: u32 = 100;
/// How many operations a redirect names. A proxy may take no more than 4 KiB of headers.
const REDIRECTED: usize = 50;

#[derive(Template)]
#[template(path = "decisions.html")]
struct LogPage<'a> {
    frame: Frame,
    by: &'a str,
    operation: &'a str,
    is_first: bool,
    log: Log,
}

fn link(frame: &Frame, by: &str, operation: &str, cursor: &str) -> String {
    format!("{}/decisions{}", frame.base, query([("by", by), ("operation", operation), ("cursor", cursor)]))
}

pub(super) async fn list(Extension(frame): Extension<Frame>, Query(fields): Query<Fields>) -> Page {
    let [by, operation, cursor] =
        ["by", "operation", "cursor"].map(|it| field(&fields, it).unwrap_or_default());
    let subjects: Vec<_> = operation.split_whitespace().map(ToOwned::to_owned).collect();
    if !subjects.iter().all(|it| is_operation_name(it) || Uuid::try_parse(it).is_ok()) {
        return Err(Refused::NotFound(String::new())).or_page(&frame);
    }
    let query = LogQuery { by: by.to_owned(), subjects, cursor: cursor.to_owned() };
    let log = frame.desk.log(&query, LINES).await.or_page(&frame)?;
    Ok(page(&LogPage { frame, by, operation, is_first: cursor.is_empty(), log }))
}

pub(super) async fn filter(Extension(frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    let [by, text] = ["by", "operation"].map(|it| field(&fields, it).unwrap_or_default().trim());
    if text.is_empty() {
        return Ok(Redirect::to(&link(&frame, by, "", "")).into_response());
    }
    let subjects = match frame.desk.subjects_in_log(text).await {
        Err(absent @ Refused::NotFound(_)) => {
            let log = Log { warnings: vec![format!("The filter finds nothing: {absent}")], ..Log::default() };
            return Ok(page(&LogPage { frame, by, operation: text, is_first: true, log }));
        }
        subjects => subjects.or_page(&frame)?,
    };
    let (operation, are_many) = (subjects.join(" "), subjects.len() > REDIRECTED);
    let query = LogQuery { by: by.to_owned(), subjects, cursor: String::new() };
    let log = frame.desk.log(&query, if are_many { LINES } else { 1 }).await.or_page(&frame)?;
    // A text that only looks like a name or an id must not reach an address.
    if log.lines.is_empty() || are_many {
        return Ok(page(&LogPage { frame, by, operation: &operation, is_first: true, log }));
    }
    Ok(Redirect::to(&link(&frame, by, &operation, "")).into_response())
}
