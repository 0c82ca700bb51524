//! The list of operations, with its filters as a person writes them.

use std::{
    cmp::Reverse,
    collections::HashSet,
    time::{Duration, SystemTime},
};

use idem_core::{
    Fingerprint, Scope,
    admin::{Filter, Listing, Notes},
    error::{Invalid, StoreErrorKind},
    store::{OperationId, Record},
};
use serde::Serialize;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    CaseFile, Desk, Refused, Summary,
    desk::{
        call_state::{CallState, named},
        states::{ABANDONED, Badge},
    },
    text::{
        escape::{label, route_words},
        format::clipped,
        stored_error::for_people,
        time::Time,
    },
};

/// The most characters of a cause in a list.
pub(crate) const LONGEST_CAUSE: usize = 240;

/// The filters of a list. An empty text filters nothing.
#[derive(Clone, Debug, Default)]
#[expect(missing_docs, reason = "the options of `idem list`")]
pub struct Query {
    pub state: String,
    pub route: String,
    pub scope: Option<Scope>,
    pub since: String,
    pub until: String,
    pub cursor: String,
    pub reveal: bool,
}

/// An operation in a list.
#[derive(Serialize)]
#[expect(missing_docs, reason = "the fields of `idem list --json`")]
#[expect(missing_debug_implementations, reason = "references must not reach a log")]
pub struct Line {
    #[serde(flatten)]
    pub summary: Summary,
    pub blocked: bool,
    /// In an operation that has ended, only an effect with a result counts here.
    #[serde(rename = "reference")]
    reference_in_json: Option<String>,
    /// The effects whose result is that of `give_up_after`.
    given_up: Vec<String>,
    /// Only if they were asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    #[serde(skip)]
    pub(crate) first_reference: Option<String>,
    /// That reference for people, with the number of the others.
    #[serde(skip)]
    pub reference: Option<String>,
    /// Says that a call may have happened for which nobody can give a finding.
    #[serde(skip)]
    pub unsettled: Option<String>,
    #[serde(skip)]
    pub(crate) owes_void: bool,
    /// The name of another operation with the same request, if the list was searched for one.
    #[serde(skip)]
    pub twin: Option<String>,
    /// What was requested, and when. A tombstone has neither.
    #[serde(skip)]
    pub(crate) request: Option<(Fingerprint, SystemTime)>,
    #[serde(skip)]
    pub words: Badge,
    #[serde(skip)]
    pub(crate) stopped: bool,
    /// Why it waits, if it does.
    #[serde(skip)]
    pub(crate) cause: Option<String>,
    /// The route of a job, which its scope tells even if its record has none.
    #[serde(skip)]
    of_job: Option<String>,
}

impl Query {
    /// The name of each state in a query, and its words.
    pub const STATES: [(&str, &str); 8] = [
        ("in_doubt", "in doubt"),
        ("stopped", "stopped"),
        ("blocked", "blocked"),
        ("abandoned", ABANDONED),
        ("running", "running"),
        ("completed", "completed"),
        ("free", "failed or free"),
        ("needs_retry", "in need of a retry"),
    ];

    /// Checks the filters without a store.
    ///
    /// # Errors
    /// [`Invalid`] with the first one that cannot be read.
    pub fn check(&self) -> Result<(), Invalid> {
        self.read(SystemTime::UNIX_EPOCH).map(drop)
    }

    /// Returns the store's filter, and the words of the state, which the store cannot always tell.
    fn read(&self, now: SystemTime) -> Result<(Filter, Option<&'static str>), Invalid> {
        let mut filter = Filter::default();
        let words = Self::STATES.iter().find(|(name, _)| *name == self.state).map(|(_, words)| *words);
        filter.state = match (&*self.state, words) {
            ("", _) => None,
            ("completed", _) => Some("completed"),
            ("free" | "needs_retry", _) => Some("failed"),
            (_, Some(_)) => Some("in_progress"),
            (_, None) => {
                return Err(Invalid::new(
                    "state",
                    "in_doubt, stopped, blocked, abandoned, running, completed, free or needs_retry",
                ));
            }
        };
        if self.route.contains('\0') {
            return Err(Invalid::new("route", "text without NUL"));
        }
        // A list shows the route of a job in these words.
        let route = self.route.trim();
        let of_job = route.strip_prefix("job ").map(|job| format!("{}{}", Scope::JOB_PREFIX, job.trim()));
        filter.route = of_job.or_else(|| Some(route.to_owned()).filter(|route| !route.is_empty()));
        filter.scope.clone_from(&self.scope);
        filter.may_skip_answered = self.state == "needs_retry";
        let (first, last) = (filter.since, filter.before.0);
        filter.since = time("since", &self.since, now)?.map_or(first, |since| since.clamp(first, last));
        filter.before = Filter::at(time("until", &self.until, now)?.map_or(last, |until| until.min(last)));
        if !self.cursor.is_empty() {
            let cursor = cursor(&self.cursor).ok_or(Invalid::new("cursor", "one that a list has given"))?;
            if cursor.0 < filter.before.0 {
                filter.before = cursor;
            }
        }
        Ok((filter, words.filter(|_| self.state != "free")))
    }
}

/// Reads a span before now, or a date or a time.
fn time(field: &'static str, text: &str, now: SystemTime) -> Result<Option<SystemTime>, Invalid> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(None);
    }
    let ago = |span| now.checked_sub(span).unwrap_or(SystemTime::UNIX_EPOCH).max(SystemTime::UNIX_EPOCH);
    match Time::read(text) {
        Some(Time::Zoned(time) | Time::Plain(time)) => Ok(Some(time)),
        Some(Time::Span(span)) => Ok(Some(ago(span))),
        None => Err(Invalid::new(field, "a span such as 2h, or a time in UTC such as 2026-12-24 14:30")),
    }
}

pub(super) fn cursor(text: &str) -> Option<(SystemTime, OperationId)> {
    let (nanos, operation) = text.split_once('-')?;
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(nanos.parse().ok()?))?;
    Some((time, OperationId::from_bytes(Uuid::try_parse(operation).ok()?.into_bytes())))
}

pub(super) fn cursor_text((time, operation): (SystemTime, OperationId)) -> String {
    let nanos = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
    format!("{nanos}-{}", Uuid::from_bytes(operation.to_bytes()).simple())
}

/// The reference of the first open effect, or else of the first one with a result, or else of the first refused call.
/// A later one is often the id of an earlier result, as that of a refund is.
pub(crate) fn reference(case: &CaseFile) -> Option<String> {
    let all = Notes::references(&case.record);
    recorded_reference(&all, &case.calls()).or(all.first().map(|(_, it)| it)).cloned()
}

fn recorded_reference<'a>(all: &'a [(String, String)], calls: &[(String, CallState)]) -> Option<&'a String> {
    let of = |name: &String| all.iter().find(|(it, _)| it == name).map(|(_, reference)| reference);
    let open = calls.iter().filter(|(_, state)| state.is_open());
    open.chain(calls).find_map(|(name, _)| of(name))
}

/// The references of all its calls, whatever became of them.
pub(crate) fn references(case: &CaseFile) -> Vec<String> {
    Notes::references(&case.record).into_iter().map(|(_, reference)| reference).collect()
}

/// The last failure of an operation that waits, or else the reason of its stop.
fn cause(case: &CaseFile) -> Option<String> {
    if !case.record.is_stuck(case.now) {
        return None;
    }
    if case.is_sealed("journal") {
        return Some("encrypted".to_owned());
    }
    Notes::of(&case.record).failure().map(ToOwned::to_owned)
}

impl Line {
    /// Makes the line of an operation.
    pub fn of(case: &CaseFile) -> Self {
        let (calls, all) = (case.calls(), Notes::references(&case.record));
        let (unsettled, owed) = (case.unsettled_calls(false), named(&calls, |it| it == CallState::VoidOwed));
        let recorded = recorded_reference(&all, &calls);
        let any = recorded.or(all.first().map(|(_, it)| it));
        let first = unsettled.iter().find_map(|it| it.reference.as_ref()).or(any);
        let others = all.iter().map(|(_, it)| it).collect::<HashSet<_>>().len().saturating_sub(1);
        let open: Vec<_> =
            owed.iter().map(|it| label(it)).chain(unsettled.iter().map(|it| it.label.clone())).collect();
        Self {
            summary: case.summary(),
            blocked: case.is_blocked(),
            first_reference: first.cloned(),
            reference: first
                .map(|it| if others > 0 { format!("{it} and {others} more") } else { it.clone() }),
            reference_in_json: if case.record.state.ended_at().is_some() { recorded } else { any }.cloned(),
            given_up: named(&calls, |it| it == CallState::GivenUp),
            account: None,
            key: None,
            unsettled: match &open[..] {
                [] => None,
                [call] => Some(format!("{call} may have happened")),
                calls => Some(format!("{} calls may have happened", calls.len())),
            },
            owes_void: !owed.is_empty(),
            twin: None,
            request: (!case.record.is_tombstone())
                .then_some((case.record.fingerprint, case.record.created_at)),
            // The key of a job is free between two tries, but a relay may still run it.
            words: if case.is_failed_job() && !case.needs_retry() {
                Badge::Failed
            } else {
                case.state_name()
            },
            stopped: case.is_stopped(),
            of_job: case.is_job().then(|| case.record.id.scope().as_str().to_owned()),
            cause: cause(case).map(|cause| clipped(&for_people(&cause), LONGEST_CAUSE)),
        }
    }

    /// What a person must not overlook beside its state.
    pub fn note(&self) -> Option<String> {
        let twin = self.twin.as_ref().map(|twin| format!("the same request as {twin}, with another key"));
        let given_up = match &self.given_up[..] {
            [] => None,
            [effect] => Some(format!("{} given up, not done", label(effect))),
            [first, others @ ..] => {
                Some(format!("{} and {} more given up, not done", label(first), others.len()))
            }
        };
        [self.unsettled.clone(), given_up, twin]
            .into_iter()
            .flatten()
            .reduce(|all, note| format!("{all}; {note}"))
    }

    /// The route for people.
    pub(crate) fn route(&self) -> Option<String> {
        self.summary.route.as_deref().or(self.of_job.as_deref()).map(route_words)
    }

    /// What a person knows it by: its reference, or else its route. One reference does not stand for a batch.
    pub(crate) fn title(&self) -> String {
        match self.summary.may_have_happened.len() {
            ..=1 => self.title_with(self.reference.as_deref()),
            calls => format!("{calls} calls of {}", self.title_with(None)),
        }
    }

    /// The same for one of its calls.
    pub(crate) fn title_with(&self, reference: Option<&str>) -> String {
        let reference = reference.filter(|it| !it.trim().is_empty()).map(ToOwned::to_owned);
        reference.or_else(|| self.route()).unwrap_or_else(|| "a request without a route".to_owned())
    }
}

impl Desk {
    /// Returns at most `limit` operations, the newest first. If more may follow, it also returns their cursor, and
    /// the time to which it has read. After `patience` it stops with fewer. Not a stable interface.
    #[doc(hidden)]
    pub async fn list(
        &self,
        query: &Query,
        limit: usize,
        patience: Duration,
    ) -> Result<(Vec<Line>, Option<(String, SystemTime)>), Refused> {
        let (began, (_, now)) = (Instant::now(), self.store.place().await?);
        let (mut filter, words) = query.read(now)?;
        // One more shows whether there is a next page. Few of the operations that the store finds may have the state.
        let wanted = if filter.state == Some("in_progress") || query.state == "needs_retry" {
            500
        } else {
            limit.saturating_add(1)
        };
        filter.limit = u32::try_from(wanted).unwrap_or(u32::MAX).min(500);
        let is_waiting = filter.state == Some("in_progress") && query.state != "running";
        let (mut lines, mut last) = (Vec::new(), filter.before);
        let next = 'pages: loop {
            let page = match self.store.list_records(&filter).await {
                Err(error) if error.kind() == StoreErrorKind::Invalid && is_waiting => {
                    self.list_waiting(&filter).await?
                }
                page => page?,
            };
            for case in self.cases_at(now, page.records) {
                if words.is_some_and(|words| words != case.state_name().words()) {
                    continue;
                }
                if lines.len() == limit {
                    break 'pages Some(last);
                }
                let Record { created_at, operation, .. } = case.record;
                last = (created_at, operation);
                let id = query.reveal.then_some(&case.record.id);
                let (account, key) =
                    id.map(|id| (id.scope().as_str().to_owned(), id.key().as_str().to_owned())).unzip();
                lines.push(Line { account, key, ..Line::of(&case) });
            }
            match page.next {
                Some(next) if began.elapsed() < patience && lines.len() < limit => filter.before = next,
                next => break next,
            }
        };
        Ok((lines, next.map(|next| (cursor_text(next), next.0))))
    }

    /// For a store that has no lists.
    async fn list_waiting(&self, filter: &Filter) -> Result<Listing, Refused> {
        let (waiting, mut listing) = (self.waiting(|_| true, usize::MAX).await?.0, Listing::default());
        listing.records =
            waiting.into_iter().map(|case| case.record).filter(|it| filter.matches(it)).collect();
        listing.records.sort_by_key(|it| Reverse((it.created_at, it.operation.to_bytes())));
        Ok(listing)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::utc;

    #[test]
    fn a_time_is_a_span_before_now_or_in_utc_unless_it_has_a_zone() {
        let now = humantime::parse_rfc3339("2026-12-24T14:30:00Z").expect("a time");
        let read = |text| time("since", text, now).map(|it| utc(&it.expect("not empty"))).ok();
        for (text, expected) in [
            ("90m", Some("2026-12-24T13:00:00Z")),
            ("2026-12-24", Some("2026-12-24T00:00:00Z")),
            (" 2026-12-24 09:15 ", Some("2026-12-24T09:15:00Z")),
            ("2026-12-24T09:15:07Z", Some("2026-12-24T09:15:07Z")),
            ("9999y", Some("1970-01-01T00:00:00Z")),
            ("2026-12-24T09:15:07+01:00", Some("2026-12-24T08:15:07Z")),
            ("2027-01-01 09:30:00+00", Some("2027-01-01T09:30:00Z")),
            ("24.12.2026", None),
            ("2026-13-01", None),
        ] {
            assert_eq!(read(text).as_deref(), expected, "{text}");
        }
    }
}
