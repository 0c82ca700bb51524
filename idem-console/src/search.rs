//! Finds the operations that a text names.

pub(crate) mod account;
mod content;
pub(crate) mod gap;
mod log_subject;
pub(crate) mod matches;
mod mentions;
pub(crate) mod terms;

use std::{
    cmp::Reverse,
    time::{Duration, SystemTime},
};

use idem_core::{
    admin::{Filter, Wanted},
    store::{OperationId, Record},
};
use tokio::time::timeout;
use tracing::warn;

use crate::{
    CaseFile, Desk, Refused,
    desk::{PATIENCE, STUCK, store::optional},
};
use gap::Gap;
use matches::{Matches, Reason, Untried};
use terms::{Sought, choices, readings, whole};

/// For how many records others of the same request are looked up.
const TWINS: usize = 10;
/// The most records that a search returns.
const FOUND: usize = 100;
/// How long a thorough search looks for a key among the references.
const THOROUGH: Duration = Duration::from_secs(30);
/// The longest text in which names are looked for.
const TEXT: usize = 100_000;
/// The longest text that is looked for as a whole.
const LINE: usize = 1024;
/// How many of the newest records are checked for content that cannot be opened.
const SAMPLE: u32 = 100;

impl Matches {
    /// Finds operations as [`Desk::find`] does, each waiting one whose reference, key or account is in the text,
    /// and other records of the same requests. A search that is not thorough waits less, for a page.
    ///
    /// Unless the text has the name or the id of an operation, it may also be a provider key, a reference, or
    /// a text in a result or a response, such as the id of a charge. That is looked for in the 300,000 newest
    /// records. If the text has a key too, that search gets 30 seconds.
    ///
    /// # Errors
    /// As for [`Desk::find`].
    pub async fn of(desk: &Desk, text: &str, is_thorough: bool) -> Result<Self, Refused> {
        let mut found = Self::default();
        for case in desk.find(text).await? {
            found.add(if case.is_named_in(text) { Reason::Name } else { Reason::Key }, [case]);
        }
        let is_named = found.has(Reason::Name);
        if !(is_named && found.has_exact(text)) {
            desk.find_waiting(text, &mut found).await?;
        }
        let mut tried = Vec::new();
        if !is_named && Self::searches_content(text) {
            tried = found.add_content(desk, text, is_thorough).await?;
        }
        if !is_named {
            found.gaps.extend(desk.gap_of_sealed(&found.cases).await);
        }
        if Self::searches_content(text) {
            tried.extend(readings(text));
        }
        // One line of a log has done its job if it names a record.
        if !found.has_exact(text) && (!is_named || whole(text).contains('\n')) {
            let words = choices(text);
            let untried = words.iter().filter(|word| !tried.contains(word)).count();
            found.untried = (untried > 0).then_some(Untried { count: untried, words });
        }
        found.gaps.extend((found.cases.len() >= FOUND).then_some(Gap::MoreRecords(FOUND)));
        found.sort();
        found.add_twins(desk, is_thorough).await?;
        found.sort();
        Ok(found)
    }

    /// Returns whether the text is also looked for in references, provider keys, results and responses.
    pub fn searches_content(text: &str) -> bool {
        let whole = whole(text);
        whole.len() <= LINE && !whole.contains('\n')
    }

    /// Returns the single words that it has tried. The id of an order is often the key of its jobs, and the
    /// reference of its payments, so a failure of this search must not hide a key.
    async fn add_content(
        &mut self,
        desk: &Desk,
        text: &str,
        is_thorough: bool,
    ) -> Result<Vec<String>, Refused> {
        if !self.has(Reason::Key) {
            return desk.find_content(text, self).await;
        }
        let patience = if is_thorough { THOROUGH } else { PATIENCE };
        let Ok(Ok(tried)) = timeout(patience, desk.find_content(text, self)).await else {
            self.gaps.push(Gap::ContentFailed { may_wait_longer: !is_thorough });
            return Ok(Vec::new());
        };
        Ok(tried)
    }

    /// Adds other records of the same requests. A search that is not thorough adds only
    /// [near twins](Desk::near_twins).
    async fn add_twins(&mut self, desk: &Desk, is_thorough: bool) -> Result<(), Refused> {
        let mut has_all_twins = true;
        let first = self.cases.iter().filter(|case| self.reason(case) != Some(Reason::Account)).take(TWINS);
        for case in first.cloned().collect::<Vec<_>>() {
            let twins = if is_thorough {
                desk.twins(&case).await
            } else {
                let (twins, is_whole) = desk.near_twins(&case).await?;
                has_all_twins &= is_whole;
                Some(twins)
            };
            let Some(twins) = twins else {
                self.gaps.push(Gap::TwinsFailed);
                break;
            };
            self.add(Reason::Twin, twins);
        }
        self.gaps.extend((!has_all_twins).then_some(Gap::MoreTwins));
        Ok(())
    }
}

impl Desk {
    /// Finds operations in any text: a name, an operation, a key, or lines of a log.
    ///
    /// # Errors
    /// `Decision` if the text has more than 100,000 bytes. `Store`.
    pub async fn find(&self, text: &str) -> Result<Vec<CaseFile>, Refused> {
        if text.len() > TEXT {
            return Err(Refused::Decision(format!(
                "the text has {} bytes: give at most {TEXT}, such as the lines of one request",
                text.len()
            )));
        }
        let mut found = self.find_sought(Sought::of(text)).await?;
        // A text that is a key itself does not also mean the keys in it.
        let mut readings = [text.trim().to_owned(), whole(text)].into_iter();
        if let Some(whole) = readings.find(|whole| found.iter().any(|it| it.id.key().as_str() == whole)) {
            found.retain(|it| {
                [it.id.key().as_str(), &it.id.name(), &it.operation.to_string()].contains(&&*whole)
            });
        }
        if found.len() >= FOUND {
            warn!("more records may match: these are the newest {FOUND}");
        }
        found.sort_by_key(|record| Reverse(record.created_at));
        self.cases(found).await
    }

    /// Finds those of these operations that still have their record.
    pub(crate) async fn with_operations(
        &self,
        operations: Vec<OperationId>,
    ) -> Result<Vec<CaseFile>, Refused> {
        let sought = Sought { names: Vec::new(), operations, keys: Vec::new(), is_one: false };
        self.cases(self.find_sought(sought).await?).await
    }

    async fn find_sought(&self, sought: Sought) -> Result<Vec<Record>, Refused> {
        let Sought { mut names, mut operations, keys, is_one } = sought;
        let mut found = Vec::new();
        operations.sort_by_key(|it| it.to_bytes());
        operations.dedup();
        // The database is searched only for a record that was not seen before and does not wait.
        for is_seen in [true, false] {
            let ids: Vec<_> = if is_seen {
                let seen = self.seen();
                operations.iter().filter_map(|operation| seen.get(operation).cloned()).collect()
            } else if names.is_empty() && operations.is_empty() {
                break;
            } else {
                let mut stuck = self.store.records().stuck(STUCK).await?;
                stuck.retain(|it| operations.contains(&it.operation) || names.contains(&it.id.name()));
                stuck.into_iter().map(|stuck| stuck.id).collect()
            };
            for id in ids {
                let record = self.store.records().find(&id).await?;
                let is_meant =
                    |it: &Record| operations.contains(&it.operation) || names.contains(&it.id.name());
                found.extend(record.filter(is_meant));
            }
            names.retain(|name| !found.iter().any(|record| record.id.name() == *name));
            operations.retain(|operation| !found.iter().any(|record| record.operation == *operation));
        }
        let is_done =
            names.is_empty() && operations.is_empty() && keys.is_empty() || is_one && !found.is_empty();
        if !is_done {
            let others = self.store.search(&Wanted::Any { names, operations, keys }).await?;
            let is_new = |other: &Record| found.iter().all(|record: &Record| record.id != other.id);
            let others: Vec<_> = others.into_iter().filter(is_new).collect();
            found.extend(others);
        }
        Ok(found)
    }

    /// A search by content passes over the records that it cannot open, and no store counts them. So this
    /// looks for one among the matches and among the newest records.
    async fn gap_of_sealed(&self, matches: &[CaseFile]) -> Option<Gap> {
        let is_sealed = |record: &Record| !record.sealed().is_empty();
        if matches.iter().any(|case| is_sealed(&case.record)) {
            return Some(Gap::Sealed);
        }
        let mut filter = Filter::default();
        filter.limit = SAMPLE;
        match optional(self.store.list_records(&filter).await) {
            Ok(newest) => newest?.records.iter().any(is_sealed).then_some(Gap::Sealed),
            Err(_) => Some(Gap::NewestUnread),
        }
    }

    /// Finds the only operation that this text names.
    ///
    /// # Errors
    /// `NotFound`. `Decision` if there are several. `Store`.
    pub async fn find_one(&self, text: &str) -> Result<CaseFile, Refused> {
        let mut found = self.find(text).await?;
        let operations: Vec<_> = found.iter().map(|case| case.record.operation.to_string()).collect();
        match (found.pop(), found.len()) {
            (Some(case), 0) => Ok(case),
            (None, _) => Err(Refused::NotFound(text.to_owned())),
            (Some(_), _) => Err(Refused::Decision(format!(
                "several records match; name one by its operation: {}",
                operations.join(", ")
            ))),
        }
    }

    /// Finds other records of the same request within a day: the client may have generated a new key for a retry.
    pub(crate) async fn twins(&self, case: &CaseFile) -> Option<Vec<CaseFile>> {
        let mut same = self.search_briefly(&Wanted::SameRequest(&case.record)).await?;
        same.retain(|record| record.id != case.record.id && !record.is_tombstone());
        Some(self.cases_at(case.now, same))
    }

    /// Searches for records that only help a person. Returns `None`, and logs a warning, if it fails or takes long.
    pub(crate) async fn search_briefly(&self, wanted: &Wanted<'_>) -> Option<Vec<Record>> {
        let error = match timeout(PATIENCE, self.store.search(wanted)).await {
            Ok(Ok(records)) => return Some(records),
            Ok(Err(error)) => error.to_string(),
            Err(late) => late.to_string(),
        };
        warn!(error, "similar records could not be looked up");
        None
    }

    /// Looks for twins only as far as one page of a list reaches. The flag says whether that was all.
    pub(crate) async fn near_twins(&self, case: &CaseFile) -> Result<(Vec<CaseFile>, bool), Refused> {
        let (record, day, mut filter) = (&case.record, Duration::from_hours(24), Filter::default());
        if record.is_tombstone() {
            return Ok((Vec::new(), true));
        }
        (filter.scope, filter.fingerprint) = (Some(record.id.scope().clone()), Some(record.fingerprint));
        filter.since = filter.since.max(record.created_at.checked_sub(day).unwrap_or(SystemTime::UNIX_EPOCH));
        filter.before = Filter::at(record.created_at + day);
        let Some(mut same) = optional(self.store.list_records(&filter).await)? else {
            return Ok(self.twins(case).await.map_or((Vec::new(), false), |twins| (twins, true)));
        };
        same.records.retain(|other| other.id != record.id);
        Ok((self.cases_at(case.now, same.records), same.next.is_none()))
    }
}
