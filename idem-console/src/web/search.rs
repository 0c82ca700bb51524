//! A search, and the page of its results.
//!
//! A browser shows no answer to a form again, so a search redirects to its page. Addresses get into logs and
//! histories, so that one has only ids and codes, and never the text. A page that offers the words of the text has no
//! address, and answers the form itself.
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
        matches::{Matches, Reason, Untried},
    },
};

/// How many operations and jobs an address names, beside the 20 of an account. A proxy may take no more than 4 KiB
/// of headers.
const OPERATIONS: usize = 55;
const JOBS: usize = 15;

pub(super) async fn find(Extension(mut frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    let text = field(&fields, "text").unwrap_or_default();
    let is_thorough = field(&fields, "thorough").is_some();
    let found = Matches::of(&frame.desk, text, is_thorough).await.or_page(&frame)?;
    let jobs = JobLine::beside(&frame.desk, text, &found.cases).await;
    let (account, is_account) = Found::of_account(&frame.desk, text, &found.cases).await;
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
        ("searched-for", if is_account { "account" } else { "" }.to_owned()),
        ("contents", if Matches::searches_content(text) { "searched" } else { "" }.to_owned()),
    ]);
    let pairs = pairs.iter().map(|(name, value)| (*name, value.as_str())).filter(|it| !it.1.is_empty());
    if found.untried.is_some() {
        frame.is_of_form = true;
        return show(frame, pairs.map(|(name, value)| (name.into(), value.into())).collect(), found.untried)
            .await;
    }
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
    /// The matches by only an account inside a longer text, which may be any number in it.
    by_account: Vec<(Line, &'static str)>,
    untried: Option<Untried>,
    jobs: Vec<JobLine>,
    /// The operations of the account with this id.
    account: Found<Line, Gap>,
    /// Whether the text is nothing but that account. Otherwise its operations are folded.
    is_account: bool,
    is_content_searched: bool,
    /// The number of matches that are not folded. A job with both a record and a message counts once.
    count: usize,
    warnings: Vec<Gap>,
}

pub(super) async fn results(Extension(frame): Extension<Frame>, Query(fields): Query<Fields>) -> Page {
    show(frame, fields, None).await
}

async fn show(frame: Frame, fields: Fields, untried: Option<Untried>) -> Page {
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

    let is_account = field(&fields, "searched-for").is_some();
    let (by_account, others): (Vec<_>, Vec<_>) =
        found.cases.iter().partition(|case| !is_account && found.reason(case) == Some(Reason::Account));
    let of_account = account.items.iter().filter(|_| is_account).map(|it| &*it.summary.name);
    let other_names = jobs.items.iter().map(JobLine::label).chain(of_account);
    let without_case = other_names.filter(|name| others.iter().all(|case| case.name() != *name)).count();
    let line = |case: &CaseFile| {
        let mut line = Line::of(case);
        line.words = jobs.state_of(case);
        line.twin = case.twin_among(&found.cases);
        (line, found.why(case))
    };
    Ok(page(&FoundPage {
        frame,
        count: others.len() + without_case,
        found: others.into_iter().map(line).collect(),
        by_account: by_account.into_iter().map(line).collect(),
        untried,
        is_account,
        jobs: jobs.items,
        account,
        is_content_searched: field(&fields, "contents").is_some(),
        warnings,
    }))
}
