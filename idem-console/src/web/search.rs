//! A search, and the page of its results.
//!
//! A browser shows no answer to a form again, so a search redirects to its page. Addresses get into logs and
//! histories, so that one has only ids and codes, and never the text.
//!
//! The `Frame` is what every page gets: the person, the console's base path, and the `Desk`, which reads the
//! store. A `CaseFile` is one operation as it was read, and a `Line` is its row in a list.

use askama::Template;
use axum::{
    Extension, Form,
    extract::Query,
    response::{IntoResponse as _, Redirect},
};
use idem_core::store::OperationId;
use uuid::Uuid;

use super::{
    Frame,
    page::{Fields, OrPage as _, Page, field, page, query},
};
use crate::{
    CaseFile,
    desk::search_result::Found,
    jobs::JobLine,
    lists::operations::Line,
    search::{
        account::mark_twins,
        gap::Gap,
        matches::{Matches, Reason},
    },
};

/// How many operations and jobs an address names, beside the 20 of an account. A proxy may take no more than 4 KiB
/// of headers.
const OPERATIONS: usize = 55;
const JOBS: usize = 15;

pub(super) async fn find(Extension(frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    let text = field(&fields, "text").unwrap_or_default();
    let is_thorough = field(&fields, "thorough").is_some();
    let found = Matches::of(&frame.desk, text, is_thorough).await.or_page(&frame)?;
    let jobs = JobLine::beside(&frame.desk, text, &found.cases).await;
    let account = Found::of_account(&frame.desk, text, &found.cases).await;
    let mut gaps = [&found.gaps[..], &jobs.warnings].concat();
    let has_more = !gaps.is_empty() || !account.warnings.is_empty() || !jobs.items.is_empty();
    if let [only] = &found.cases[..]
        && found.is_exact(only, text)
        && !(is_thorough || has_more || !account.items.is_empty())
    {
        let place = format!("{}/operation/{}", frame.base, only.record.operation);
        return Ok(Redirect::to(&place).into_response());
    }

    let left_out = found.cases.len().saturating_sub(OPERATIONS) + jobs.items.len().saturating_sub(JOBS);
    gaps.extend((left_out > 0).then_some(Gap::NotShown(left_out)));
    let of_reason = |(reason, code, _): (Reason, &'static str, _)| {
        let cases = found.cases.iter().take(OPERATIONS).filter(|case| found.reason(case) == Some(reason));
        (code, list(cases.map(|case| case.record.operation.to_string())))
    };
    let mut pairs = Reason::ALL.map(of_reason).to_vec();
    pairs.extend([
        ("jobs", list(jobs.items.into_iter().take(JOBS).map(|line| line.id))),
        ("of-account", list(account.items.into_iter().map(|line| line.summary.operation))),
        ("gaps", codes(&gaps)),
        ("gaps-of-account", codes(&account.warnings)),
        ("contents", if Matches::searches_content(text) { "searched" } else { "" }.to_owned()),
    ]);
    let pairs = pairs.iter().map(|(name, value)| (*name, value.as_str()));
    Ok(Redirect::to(&format!("{}/found{}", frame.base, query(pairs))).into_response())
}

fn list(ids: impl Iterator<Item = String>) -> String {
    ids.map(|id| id.replace('-', "")).collect::<Vec<_>>().join(".")
}

fn ids(fields: &Fields, name: &str) -> Vec<Uuid> {
    let list = field(fields, name).unwrap_or_default().split('.');
    list.filter_map(|id| Uuid::try_parse(id).ok()).take(OPERATIONS).collect()
}

fn codes(gaps: &[Gap]) -> String {
    if gaps.is_empty() { String::new() } else { serde_json::to_string(gaps).unwrap_or_default() }
}

fn gaps(fields: &Fields, name: &str) -> Vec<Gap> {
    field(fields, name).and_then(|codes| serde_json::from_str(codes).ok()).unwrap_or_default()
}

#[derive(Template)]
#[template(path = "found.html")]
struct FoundPage {
    frame: Frame,
    /// Each with what has matched.
    found: Vec<(Line, &'static str)>,
    jobs: Vec<JobLine>,
    /// The operations of the account with this id.
    account: Found<Line, Gap>,
    is_content_searched: bool,
    /// The number of matches. A job with both a record and a message counts once.
    count: usize,
    warnings: Vec<Gap>,
}

impl FoundPage {
    fn has_untried_words(&self) -> bool {
        self.warnings.iter().any(|gap| matches!(gap, Gap::UntriedWords(_)))
    }
}

pub(super) async fn results(Extension(frame): Extension<Frame>, Query(fields): Query<Fields>) -> Page {
    let operations = |code| ids(&fields, code).into_iter().map(|id| OperationId::from_bytes(id.into_bytes()));
    let mut wanted: Vec<_> = Reason::ALL.iter().flat_map(|(_, code, _)| operations(*code)).collect();
    wanted.extend(operations("of-account"));
    let cases = frame.desk.with_operations(wanted.clone()).await.or_page(&frame)?;
    let case_of = |operation| cases.iter().find(|case| case.record.operation == operation);
    let mut warnings = gaps(&fields, "gaps");
    let gone = wanted.into_iter().filter(|operation| case_of(*operation).is_none()).count();
    warnings.extend((gone > 0).then_some(Gap::Gone(gone)));

    let mut found = Matches::default();
    for (reason, code, _) in Reason::ALL {
        found.add(reason, operations(code).filter_map(case_of).cloned());
    }
    let jobs = JobLine::with_ids(&frame.desk, &ids(&fields, "jobs")).await.or_page(&frame)?;
    let mut account = Found {
        items: operations("of-account").filter_map(case_of).map(Line::of).collect(),
        warnings: gaps(&fields, "gaps-of-account"),
    };
    mark_twins(&mut account.items);

    let other_names =
        jobs.items.iter().map(JobLine::label).chain(account.items.iter().map(|it| &*it.summary.name));
    let without_case = other_names.filter(|name| found.cases.iter().all(|case| case.name() != *name)).count();
    let line = |case: &CaseFile| {
        let mut line = Line::of(case);
        line.words = jobs.state_of(case);
        line.twin = case.twin_among(&found.cases);
        (line, found.why(case))
    };
    Ok(page(&FoundPage {
        frame,
        found: found.cases.iter().map(line).collect(),
        count: found.cases.len() + without_case,
        jobs: jobs.items,
        account,
        is_content_searched: field(&fields, "contents").is_some(),
        warnings,
    }))
}
