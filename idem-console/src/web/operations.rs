//! The list of operations.
//!
//! Addresses get into logs and histories. So an account is named there by one of its operations, never by its scope.

use std::{collections::BTreeSet, time::Duration};

use askama::Template;
use axum::{
    Extension, Form, extract,
    http::StatusCode,
    response::{IntoResponse as _, Redirect},
};
use idem_core::{KeyId, Scope};
use uuid::Uuid;

use super::{
    Frame,
    overview::list_of,
    page::{Fields, OrPage as _, Page, field, incident_is_over, page, query},
    shown::when,
};
use crate::{
    Desk, Refused,
    incidents::Incident,
    lists::operations::{Line, Query},
    utc,
};

const LINES: usize = 50;
/// After this time a page begins no further read.
const PATIENCE: Duration = Duration::from_millis(150);
const FILTERS: [&str; 5] = ["state", "route", "account", "since", "until"];

#[derive(Template)]
#[template(path = "operations.html")]
struct OperationsPage<'a> {
    frame: Frame,
    fields: &'a Fields,
    /// The key of the operation that stands for the account or the job.
    account: Option<KeyId>,
    /// The incident to which the list is limited, in place of the filters.
    incident: Option<Incident>,
    lines: Vec<Line>,
    /// The query of the next page, and the time to which this one has read.
    next: Option<(String, String)>,
    error: Option<String>,
}

impl<'a> OperationsPage<'a> {
    const fn empty(frame: Frame, fields: &'a Fields) -> Self {
        Self { frame, fields, account: None, incident: None, lines: Vec::new(), next: None, error: None }
    }

    fn get(&self, name: &str) -> &str {
        field(self.fields, name).unwrap_or_default()
    }

    /// The query of the first page, with one filter changed.
    fn with(&self, name: &str, value: &str) -> String {
        with(self.fields, name, value)
    }

    fn routes(&self) -> BTreeSet<&str> {
        let routes = self.lines.iter().filter_map(|line| line.summary.route.as_deref());
        routes.filter(|route| !route.starts_with(Scope::JOB_PREFIX)).collect()
    }

    /// The address of all operations in the state of the incident.
    fn whole_list(&self) -> &'static str {
        self.incident.as_ref().and_then(|it| list_of(it.state)).unwrap_or("operations")
    }

    fn is_filtered(&self) -> bool {
        !self.with("", "").is_empty()
    }
}

fn with(fields: &Fields, name: &str, value: &str) -> String {
    let others = FILTERS.into_iter().filter(|it| *it != name);
    query(others.map(|it| (it, field(fields, it).unwrap_or_default())).chain([(name, value)]))
}

/// A filter that cannot be read is shown beside the form, so that what was typed stays.
fn refused(frame: Frame, fields: &Fields, refused: Refused) -> Page {
    let Refused::Decision(why) = refused else { return Err(refused).or_page(&frame) };
    let it = OperationsPage { error: Some(why), ..OperationsPage::empty(frame, fields) };
    Ok((StatusCode::BAD_REQUEST, page(&it)).into_response())
}

pub(super) async fn list(Extension(frame): Extension<Frame>, fields: extract::Query<Fields>) -> Page {
    if let Some(id) = field(&fields, "incident") {
        let Some((incident, cases)) = frame.desk.incident(id, 0).await.or_page(&frame)? else {
            return Ok(incident_is_over(frame));
        };
        let lines = cases.iter().map(Line::of).collect();
        return Ok(page(&OperationsPage {
            incident: Some(incident),
            lines,
            ..OperationsPage::empty(frame, &fields)
        }));
    }
    let account = match field(&fields, "account").map(Uuid::try_parse) {
        Some(Ok(operation)) => {
            Some(frame.desk.find_one(&operation.to_string()).await.or_page(&frame)?.record.id)
        }
        Some(Err(_)) => return Err(Refused::NotFound(String::new())).or_page(&frame),
        None => None,
    };
    let [state, route, since, until, cursor] = ["state", "route", "since", "until", "cursor"]
        .map(|it| field(&fields, it).unwrap_or_default().to_owned());
    let scope = account.as_ref().map(|id| id.scope().clone());
    let query = Query { state, route, scope, since, until, cursor, reveal: false };
    let (lines, next) = match frame.desk.list(&query, LINES, PATIENCE).await {
        Ok(listed) => listed,
        Err(error) => return refused(frame, &fields, error),
    };
    let next = next.map(|(cursor, time)| (with(&fields, "cursor", &cursor), when(&utc(&time))));
    Ok(page(&OperationsPage { account, lines, next, ..OperationsPage::empty(frame, &fields) }))
}

pub(super) async fn filter(Extension(frame): Extension<Frame>, Form(fields): Form<Fields>) -> Page {
    let query = match field(&fields, "scope").map(str::trim).filter(|scope| !scope.is_empty()) {
        None => with(&fields, "", ""),
        Some(scope) => match newest_of(&frame.desk, scope).await {
            Ok(operation) => with(&fields, "account", &operation),
            Err(error) => return refused(frame, &fields, error),
        },
    };
    Ok(Redirect::to(&format!("{}/operations{query}", frame.base)).into_response())
}

async fn newest_of(desk: &Desk, scope: &str) -> Result<String, Refused> {
    let query = Query { scope: Some(Scope::new(scope)?), ..Query::default() };
    let newest = desk.list(&query, 1, Duration::MAX).await?.0.pop();
    let none = "This account has no operations. Give its scope exactly, such as 42 or [42,\"eu\"]";
    newest.map(|line| line.summary.operation).ok_or(Refused::Decision(none.to_owned()))
}
