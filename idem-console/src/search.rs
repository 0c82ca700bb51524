//! Finds the operations that a text names.

pub(crate) mod account;
pub(crate) mod terms;

use std::{
    cmp::Reverse,
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use idem_core::{
    admin::{Filter, Notes, Wanted},
    store::Record,
};
use tokio::time::timeout;
use tracing::warn;
use uuid::Uuid;

use crate::{
    Case, Desk, Refused,
    desk::{PATIENCE, STUCK, search_result::Found, store::optional},
    lists::operations::reference,
    search::terms::{Sought, readings, values, whole},
    text::{escape::escape_directions, sanitize::visible},
};

/// For how many records others of the same request are looked up.
const TWINS: usize = 10;
/// If a few words fit more references than this, those are not looked up as a whole.
const REFERENCES: usize = 3;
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

const CONTENT_FAILED: &str = "References, results and responses could not be searched in time, so payments \
    with this text may be missing";
const NAMES_ONLY: &str = "The text is long or has several lines, so only names, operations and keys were looked \
    for in it. Search for each reference or id of a charge by itself";
const SEALED: &str = "Some records are encrypted with a key that is not in the keyring, so payments with \
    this text may be missing";

impl Found<Case> {
    /// Finds operations as [`Desk::find`] does, and adds other records of the same requests. A search that is
    /// not thorough waits less, for a page.
    ///
    /// Unless the text is the name or the id of an operation, it may also be a provider key, a reference, or
    /// a text in a result or a response, such as the id of a charge. It is looked for in the operations that
    /// wait, and in the 300,000 newest records. If it is a key too, that search gets 30 seconds.
    ///
    /// # Errors
    /// As for [`Desk::find`].
    pub async fn operations(desk: &Desk, text: &str, is_thorough: bool) -> Result<Self, Refused> {
        let mut found = desk.find_with_twins(text, is_thorough).await?;
        if !found.items.iter().any(|case| case.is_named_in(text)) {
            let warning = desk.warning_of_sealed(&found.items).await;
            found.warnings.extend(warning.map(ToOwned::to_owned));
        }
        // A long line of a log has done its job if it names a record.
        if whole(text).contains('\n') || !Self::searches_content(text) && found.items.is_empty() {
            found.warnings.push(NAMES_ONLY.to_owned());
        }
        Ok(found)
    }

    /// Returns whether the text is also looked for in references, provider keys, results and responses.
    pub fn searches_content(text: &str) -> bool {
        let whole = whole(text);
        whole.len() <= LINE && !whole.contains('\n')
    }
}

impl Desk {
    /// Finds operations in any text: a name, an operation, a key, or lines of a log.
    ///
    /// # Errors
    /// `Decision` if the text has more than 100,000 bytes. `Store`.
    pub async fn find(&self, text: &str) -> Result<Vec<Case>, Refused> {
        if text.len() > TEXT {
            return Err(Refused::Decision(format!(
                "the text has {} bytes: give at most {TEXT}, such as the lines of one request",
                text.len()
            )));
        }
        let Sought { mut names, mut operations, keys, is_one } = Sought::of(text);
        let mut found = Vec::new();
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

    /// Finds operations as [`find`](Self::find) does, and adds other records of the same requests. A search
    /// that is not thorough adds only [near twins](Self::near_twins).
    async fn find_with_twins(&self, text: &str, is_thorough: bool) -> Result<Found<Case>, Refused> {
        let mut found = self.find(text).await?;
        let mut warnings = Vec::new();
        if found.is_empty() {
            found = self.find_content(text).await?;
        } else if !found.iter().any(|case| case.is_named_in(text)) {
            // The id of an order is often the key of its jobs, and the reference of its payments.
            let patience = if is_thorough { THOROUGH } else { PATIENCE };
            if let Ok(Ok(others)) = timeout(patience, self.find_content(text)).await {
                add_new(&mut found, others);
            } else {
                let advice = if is_thorough { "" } else { ". `idem find` waits longer" };
                warnings.push(format!("{CONTENT_FAILED}{advice}"));
            }
        }
        if found.len() >= FOUND {
            warnings.push(format!("More records may match: a search returns the newest {FOUND}"));
        }
        let mut has_all_twins = true;
        for case in found.clone().iter().take(TWINS) {
            let twins = if is_thorough {
                self.twins(case).await
            } else {
                let (twins, is_whole) = self.near_twins(case).await?;
                has_all_twins &= is_whole;
                Some(twins)
            };
            let Some(twins) = twins else {
                warnings.push("Other records of the same requests could not be looked up".to_owned());
                break;
            };
            for twin in twins {
                if !found.iter().any(|case| case.record.id == twin.record.id) {
                    found.push(twin);
                }
            }
        }
        if !has_all_twins {
            warnings.push("Not all other records of the same requests were looked up".to_owned());
        }
        Ok(Found { items: found, warnings })
    }

    /// A search by content passes over the records that it cannot open, and no store counts them. So this
    /// looks for one among the matches and among the newest records.
    async fn warning_of_sealed(&self, matches: &[Case]) -> Option<&'static str> {
        let is_sealed = |record: &Record| !record.sealed().is_empty();
        if matches.iter().any(|case| is_sealed(&case.record)) {
            return Some(SEALED);
        }
        let mut filter = Filter::default();
        filter.limit = SAMPLE;
        match optional(self.store.list_records(&filter).await) {
            Ok(newest) => newest?.records.iter().any(is_sealed).then_some(SEALED),
            Err(_) => Some("The newest records could not be read, so encrypted ones may have been skipped"),
        }
    }

    /// Finds the only operation that this text names.
    ///
    /// # Errors
    /// `NotFound`. `Decision` if there are several. `Store`.
    pub async fn find_one(&self, text: &str) -> Result<Case, Refused> {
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
    pub(crate) async fn twins(&self, case: &Case) -> Option<Vec<Case>> {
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
    pub(crate) async fn near_twins(&self, case: &Case) -> Result<(Vec<Case>, bool), Refused> {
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

    /// Finds waiting operations by a provider key, by a reference, or by whole words of a reference.
    async fn waiting_with(&self, text: &str) -> Result<Vec<Case>, Refused> {
        let key = provider_key(text);
        let mut waiting = self.waiting(|_| true, usize::MAX).await?.0;
        waiting.retain(|case| {
            let (record, notes) = (&case.record, Notes::of(&case.record));
            let mut references = case.effects().into_iter().filter_map(|it| notes.reference(&it.name));
            references.any(|it| has_words(&visible(it), text) || has_words(&escape_directions(it), text))
                || key.is_some_and(|key| has_provider_key(record, key))
        });
        waiting.truncate(FOUND);
        Ok(waiting)
    }

    /// Provider keys are not stored, so this derives those of the newest records until one fits.
    async fn ended_with(&self, key: Uuid) -> Result<Vec<Case>, Refused> {
        let mut filter = Filter::default();
        filter.limit = 500;
        for _ in 0..Wanted::WINDOW / filter.limit {
            let Some(page) = optional(self.store.list_records(&filter).await)? else { break };
            if let Some(record) = page.records.into_iter().find(|record| has_provider_key(record, key)) {
                return self.cases(vec![record]).await;
            }
            let Some(next) = page.next else { break };
            filter.before = next;
        }
        Ok(Vec::new())
    }

    /// Finds a provider key, a reference, or a text in a result or a response. Without a match, it tries the values
    /// in a line of a log.
    async fn find_content(&self, text: &str) -> Result<Vec<Case>, Refused> {
        if !Found::searches_content(text) {
            return Ok(Vec::new());
        }
        let mut found = self.find_readings(&readings(text)).await?;
        if found.is_empty() {
            for value in values(text) {
                add_new(&mut found, self.find_readings(&[value]).await?);
            }
        }
        Ok(found)
    }

    /// Takes the readings of one text, the plainest last.
    async fn find_readings(&self, readings: &[String]) -> Result<Vec<Case>, Refused> {
        let Some(plain) = readings.last() else { return Ok(Vec::new()) };
        let mut found = self.waiting_with(plain).await?;
        if let Some(key) = provider_key(plain) {
            if found.is_empty() {
                found = self.ended_with(key).await?;
            }
            if !found.is_empty() {
                return Ok(found);
            }
        }
        // An operation that has ended is found only by its whole reference, which one that waits may tell.
        let references = found.iter().filter_map(reference).filter(|it| !readings.contains(it));
        let references: BTreeSet<_> = references.filter(|it| has_words(it, plain)).collect();
        for reference in references.iter().filter(|_| references.len() <= REFERENCES) {
            add_new(&mut found, self.cases(self.store.search(&Wanted::Content(reference)).await?).await?);
        }
        for reading in readings {
            let records = self.store.search(&Wanted::Content(reading)).await?;
            if !records.is_empty() {
                add_new(&mut found, self.cases(records).await?);
                break;
            }
        }
        Ok(found)
    }
}

fn add_new(found: &mut Vec<Case>, mut others: Vec<Case>) {
    others.retain(|other| found.iter().all(|case| case.record.id != other.record.id));
    found.extend(others);
}

/// Reads 32 hex digits, or a UUID of the version that provider keys have.
fn provider_key(text: &str) -> Option<Uuid> {
    Uuid::try_parse(text).ok().filter(|key| text.len() == 32 || key.get_version_num() == 8)
}

fn has_provider_key(record: &Record, key: Uuid) -> bool {
    let (hex, uuid) = (key.simple().to_string(), key.to_string());
    record.provider_keys().iter().any(|it| it.hex() == hex || it.uuid() == uuid)
}

/// So `invoice 50` does not find `invoice 501`.
fn has_words(text: &str, words: &str) -> bool {
    text.match_indices(words).any(|(at, _)| {
        let (before, rest) = text.split_at(at);
        !before.ends_with(char::is_alphanumeric) && !rest[words.len()..].starts_with(char::is_alphanumeric)
    })
}
