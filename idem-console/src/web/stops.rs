//! Stops the worker from the page of an operation, or lets it try again.

use askama::Template;
use axum::{
    http::StatusCode,
    response::{IntoResponse as _, Redirect},
};

use super::{
    Frame,
    page::{Confirm, Fields, OrPage as _, Page, field, page},
};
use crate::{CaseFile, decisions::stops::Orders, desk::job_names::job_of_record, lists::operations::Line};

/// How many operations a confirmation lists.
const LISTED: usize = 200;

#[derive(Template)]
#[template(path = "stopped.html")]
struct Ordered<'a> {
    frame: Frame,
    id: &'a str,
    is_partial: bool,
    has_changes: bool,
    lines: Vec<String>,
    warnings: Vec<String>,
}

pub(super) async fn give(frame: Frame, id: &str, stop: bool, mut fields: Fields) -> Page {
    let decided = frame.signed(&fields)?;
    let is_account = field(&fields, "account").is_some();
    let mut orders = if is_account {
        let case = frame.desk.find_one(id).await.or_page(&frame)?;
        Orders::for_account(&frame.desk, case.record.id.scope().clone(), stop).await
    } else {
        let version = field(&fields, "version").unwrap_or_default();
        frame.desk.as_seen(id, version).await.and_then(|case| Orders::for_one(case, stop))
    }
    .or_page(&frame)?;
    if let Some(question) = orders.question().filter(|_| field(&fields, "confirmed").is_none()) {
        let names: Vec<_> = orders.cases.iter().map(CaseFile::name).collect();
        let mut facts = facts(&orders.cases, is_account, decided.reason());
        let question = if is_account && stop {
            facts.push(("Also", "each one that begins before you confirm".to_owned()));
            let whose = if orders.cases.iter().all(CaseFile::is_job) { "job" } else { "account" };
            format!("Stop all open operations of this {whose}?")
        } else {
            question
        };
        let warnings = orders.warnings(&frame.desk).await;
        facts.extend(warnings.into_iter().map(|warning| ("Warning", format!("{warning}."))));
        let typed = fields.clone();
        fields.push(("shown".to_owned(), names.join(" ")));
        let (words, button) = (orders.words().to_owned(), if stop { "Stop" } else { "Retry" });
        return Ok(page(&Confirm {
            frame,
            boxes: Vec::new(),
            question,
            words,
            facts,
            fields,
            button,
            why: None,
            typed,
        }));
    }
    if is_account && !stop {
        // What somebody has stopped since the question stays stopped.
        let shown: Vec<_> = field(&fields, "shown").unwrap_or_default().split(' ').collect();
        orders.keep(&shown);
    }
    let given = orders.give(&frame.desk, &decided, false).await;
    let is_partial = given.is_partial();
    if is_account || is_partial {
        let warnings = Vec::from_iter(orders.warning_on_account(&frame.desk).await);
        let has_changes = !given.changed.is_empty();
        let result =
            page(&Ordered { frame, id, is_partial, has_changes, lines: orders.report(&given), warnings });
        // Only a success is remembered as the result of its form, so a reload tries the rest.
        return Ok(if is_partial { (StatusCode::CONFLICT, result).into_response() } else { result });
    }
    Ok(Redirect::to(&format!("{}/operation/{id}", frame.base)).into_response())
}

/// Returns what a person checks before an order.
fn facts(cases: &[CaseFile], is_for_all: bool, reason: &str) -> Vec<(&'static str, String)> {
    let job = cases.first().and_then(|case| job_of_record(&case.record.id));
    let whose = if is_for_all { ", for all customers" } else { "" };
    let mut facts = Vec::from_iter(job.map(|job| ("Job", format!("{job}{whose}"))));
    let named = |case: &CaseFile| ("Operation", format!("{} ({})", Line::of(case).title(), case.name()));
    facts.extend(cases.iter().take(LISTED).map(named));
    if cases.len() > LISTED {
        facts.push(("Not listed", format!("{} more", cases.len() - LISTED)));
    }
    facts.push(("Reason", reason.to_owned()));
    facts
}
