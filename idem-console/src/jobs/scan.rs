//! Reads the messages of jobs page by page, within bounds.

use std::time::{Duration, SystemTime};

use idem_core::{
    admin::{JobFilter, copy::StoredMessage},
    error::StoreError,
};
use uuid::Uuid;

use crate::Desk;

/// The most jobs that a search reads in each part of the queue, and that an action takes of one state.
pub(super) const MOST: usize = 10_000;

/// The least number of messages in a read, since many of them may not be wanted.
pub(super) const PAGE: usize = 1000;

type Cursor = (SystemTime, i64, Uuid);

pub(super) struct Scan {
    pub(super) filter: JobFilter,
    /// The most messages that the scan returns.
    pub(super) most: usize,
    /// The most calls of the store.
    pub(super) reads: usize,
    /// The scan ends at the first message that is due after this time.
    pub(super) until: Option<SystemTime>,
}

impl Scan {
    /// Returns the wanted messages, and where to go on if it has stopped at `most` or `reads`.
    pub(super) async fn run(
        mut self,
        desk: &Desk,
        mut is_wanted: impl FnMut(&StoredMessage) -> bool + Send,
    ) -> Result<(Vec<StoredMessage>, Option<Cursor>), StoreError> {
        self.filter.limit = u32::try_from(self.most.clamp(PAGE, MOST)).unwrap_or(u32::MAX);
        let is_in_time = |cursor: &Cursor| self.until.is_none_or(|until| cursor.0 <= until);
        let mut found = Vec::new();
        for _ in 0..self.reads {
            let page = desk.store.list_jobs(&self.filter).await?;
            for message in
                page.messages.into_iter().filter(|it| is_in_time(&it.place_in_list()) && is_wanted(it))
            {
                let cursor = message.place_in_list();
                found.push(message);
                if found.len() >= self.most {
                    return Ok((found, Some(cursor)));
                }
            }
            let Some(next) = page.next.filter(is_in_time) else { return Ok((found, None)) };
            self.filter.after = next;
        }
        Ok((found, Some(self.filter.after)))
    }
}

impl Desk {
    /// Returns the first jobs that are not due, with one small read, and whether there may be more. The failing
    /// ones wait for their backoff, so they come before most scheduled ones. Returns `None` if the store cannot
    /// tell, which must not hide the rest of an overview.
    pub(crate) async fn jobs_not_due(&self, now: SystemTime) -> Option<(Vec<StoredMessage>, bool)> {
        let mut filter = filter_of(None, false);
        filter.after.0 = now;
        let scan = Scan { filter, most: PAGE, reads: 1, until: None };
        let (jobs, next) = scan.run(self, |_| true).await.ok()?;
        Some((jobs, next.is_some()))
    }

    /// Returns the first `most` jobs of each part of the queue: the dead letters, the messages that are due,
    /// and those that are not due yet. Also returns whether there may be more.
    pub(super) async fn first_jobs(
        &self,
        name: Option<&str>,
        most: usize,
        now: SystemTime,
    ) -> Result<(Vec<StoredMessage>, bool), StoreError> {
        let first = |filter| Scan { filter, most, reads: 1, until: None }.run(self, |_| true);
        let (dead, unpublished) =
            tokio::try_join!(first(filter_of(name, true)), first(filter_of(name, false)))?;
        let is_partial = dead.1.is_some() || unpublished.1.is_some();
        let mut messages = [dead.0, unpublished.0].concat();
        // A backlog must not hide the jobs that fail or are scheduled.
        if unpublished.1.is_some_and(|cursor| cursor.0 < now) {
            let mut later = filter_of(name, false);
            later.after.0 = now;
            messages.extend(first(later).await?.0);
        }
        Ok((messages, is_partial))
    }
}

pub(super) fn filter_of(name: Option<&str>, is_dead: bool) -> JobFilter {
    let mut filter = JobFilter::default();
    filter.is_dead = is_dead;
    filter.topic = name.map(StoredMessage::topic_of_job);
    filter
}

pub(super) fn cursor_text(is_dead: bool, (time, position, id): Cursor) -> String {
    let micros = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_micros();
    format!("{}_{micros}_{position}_{}", if is_dead { "dead" } else { "due" }, id.simple())
}

/// Reads a cursor, and returns first whether it points into the dead letters.
pub(super) fn cursor(text: &str) -> Option<(bool, Cursor)> {
    let [kind @ ("dead" | "due"), micros, position, id] = *text.split('_').collect::<Vec<_>>() else {
        return None;
    };
    // The stores take no time beyond this.
    let micros = micros.parse().ok().filter(|micros| *micros < 1 << 53)?;
    let time = SystemTime::UNIX_EPOCH + Duration::from_micros(micros);
    Some((kind == "dead", (time, position.parse().ok()?, Uuid::try_parse(id).ok()?)))
}
