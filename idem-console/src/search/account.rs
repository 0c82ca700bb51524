//! Finds the operations of the account whose id a person has searched for.

use std::time::{Duration, SystemTime};

use idem_core::{Scope, error::StoreErrorKind};
use tokio::time::timeout;

use super::{
    gap::Gap,
    terms::{readings, values},
};
use crate::{
    CaseFile, Desk, Refused,
    desk::{PATIENCE, search_result::Found},
    lists::operations::{Line, Query},
};

/// How many operations of the account are shown.
const NEWEST: usize = 20;
/// After this time the search begins no further read.
const READING: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_hours(24);

/// What a person has to know about the operations of an account.
pub const JOBS_APART: &str = "Jobs, such as renewals, belong to no account. Search for their own keys, such as \
    the id of an order or a subscription";

impl Found<Line, Gap> {
    /// Returns the newest operations of the first account whose scope is this text, or a value in this line of a
    /// log, unless the text names one of these operations. A failure hides no other match, and becomes a warning.
    /// The flag says that the text is nothing but that account.
    pub async fn of_account(desk: &Desk, text: &str, cases: &[CaseFile]) -> (Self, bool) {
        let text = text.trim();
        let is_other = text.contains('\n')
            || text.starts_with(Scope::JOB_PREFIX)
            || cases.iter().any(|case| case.is_named_in(text));
        if is_other {
            return Default::default();
        }
        let wholes = [vec![text.to_owned()], readings(text)].concat();
        let mut texts = [wholes.clone(), values(text)].concat();
        texts.dedup();
        for scope in texts.iter().filter_map(|text| Scope::new(text).ok()) {
            let is_whole = wholes.iter().any(|it| it == scope.as_str());
            let found = Self::of_scope(desk, scope).await;
            if !found.items.is_empty() || !found.warnings.is_empty() {
                return (found, is_whole);
            }
        }
        Default::default()
    }

    async fn of_scope(desk: &Desk, scope: Scope) -> Self {
        let query = Query { scope: Some(scope), ..Query::default() };
        let (mut items, warning) = match timeout(PATIENCE, desk.list(&query, NEWEST, READING)).await {
            Ok(Ok((lines, None))) => (lines, None),
            Ok(Ok((lines, Some(_)))) if !lines.is_empty() => (lines, Some(Gap::MoreOfAccount)),
            // A store need not have lists.
            Ok(Err(Refused::Store(error))) if error.kind() == StoreErrorKind::Invalid => (Vec::new(), None),
            Ok(_) | Err(_) => (Vec::new(), Some(Gap::AccountFailed)),
        };
        mark_twins(&mut items);
        Self { items, warnings: Vec::from_iter(warning) }
    }
}

/// Takes the operations of one account. The same order on another day is no twin.
pub(crate) fn mark_twins(lines: &mut [Line]) {
    let requests: Vec<_> =
        lines.iter().filter_map(|it| Some((it.summary.name.clone(), it.request?))).collect();
    for line in lines {
        let Some((fingerprint, began)) = line.request else { continue };
        let is_near = |time: SystemTime| time.duration_since(began).unwrap_or_else(|it| it.duration()) <= DAY;
        let mut others = requests.iter().filter(|(name, _)| *name != line.summary.name);
        let twin = others.find(|(_, (other, time))| *other == fingerprint && is_near(*time));
        line.twin = twin.map(|(name, _)| name.clone());
    }
}
