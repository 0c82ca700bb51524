//! Made-up trouble, to try the tool without a database.

mod jobs;
mod stories;

use std::{
    cmp::Reverse,
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_core::{
    BoxError, KeyId,
    admin::{
        Admin, Counts, Filter, JobFilter, JobListing, Listing, LoggedDecision, Wanted, copy::StoredMessage,
    },
    error::StoreError,
    outbox::{DeadLetter, Depth, MessageId},
    store::{OperationId, Record, State},
};
use idem_memory::{ManualClock, MemoryStore};
use tokio::time::Instant;
use uuid::Uuid;

use crate::{ConsoleStore, jobs::dead_letter};

/// A store in memory with half a day of a made-up shop, and its trouble: charges in doubt, abandoned requests,
/// queued jobs, and dead letters.
#[derive(Clone, Debug)]
pub struct Demo {
    store: MemoryStore,
    clock: ManualClock,
    ids: Arc<[KeyId]>,
    letters: Arc<Mutex<Vec<DeadLetter>>>,
    jobs: Arc<Mutex<Vec<StoredMessage>>>,
    /// When the clock was moved last.
    moved_at: Arc<Mutex<Instant>>,
}

impl Demo {
    /// Makes the trouble.
    ///
    /// # Errors
    /// None that a user can cause.
    pub async fn start() -> Result<Self, BoxError> {
        let clock = ManualClock::new();
        #[expect(clippy::disallowed_methods, reason = "the demo shows the time of day")]
        clock.advance(SystemTime::now().duration_since(clock.now())?.saturating_sub(stories::OPENED));
        let store = MemoryStore::with_clock(clock.clone());
        let ids = stories::tell(&store, &clock).await?;
        let moved_at = Arc::new(Mutex::new(Instant::now()));
        let demo =
            Self { store, clock, ids: ids.into(), letters: Arc::default(), jobs: Arc::default(), moved_at };
        let refused =
            (1..=104 - jobs::DEAD).map(|number| format!("connection refused: 10.0.0.{}:4222", number % 3));
        let large = (201..=203).map(|number| format!("message too large: {} bytes", 1_048_576 + number));
        let mut errors = refused.chain(large);
        for (record, topic, at) in demo.all().await?.iter().rev().skip(100).filter_map(emitted) {
            let Some(error) = errors.next() else { break };
            demo.letters().push(DeadLetter {
                id: Uuid::from_bytes(record.attempt.to_bytes()).into(),
                topic: topic.to_owned(),
                operation: Some(record.operation),
                tries: 20,
                error,
                dead_for: demo.clock.now().duration_since(at + Duration::from_mins(20))?,
            });
        }
        let all = demo.all().await?;
        let orders: Vec<_> = all.iter().skip(40).filter_map(emitted).map(|(record, ..)| record).collect();
        *demo.jobs() = jobs::queued(&orders, demo.now())?;
        Ok(demo)
    }

    /// Every record, the newest first.
    async fn all(&self) -> Result<Vec<Record>, StoreError> {
        let mut all = Vec::new();
        for id in &*self.ids {
            all.extend(self.store.find(id).await?);
        }
        all.sort_by_key(|record| Reverse((record.created_at, record.operation.to_bytes())));
        Ok(all)
    }

    /// Lets the clock of the store follow the time of day.
    fn now(&self) -> SystemTime {
        let mut moved_at = self.moved_at.lock().unwrap_or_else(PoisonError::into_inner);
        self.clock.advance(moved_at.elapsed());
        *moved_at = Instant::now();
        self.clock.now()
    }

    fn jobs(&self) -> MutexGuard<'_, Vec<StoredMessage>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// No relay runs, so a job that is tried again counts as done.
    fn remove_jobs(&self, ids: &[MessageId]) -> u64 {
        self.jobs().extract_if(.., |job| ids.contains(&job.id.into())).count() as u64
    }

    fn letters(&self) -> MutexGuard<'_, Vec<DeadLetter>> {
        self.letters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The topic and the time of the message that a successful operation has emitted.
fn emitted(record: &Record) -> Option<(&Record, &'static str, SystemTime)> {
    let State::Completed { response, ended_at } = &record.state else { return None };
    let topic = if record.route()? == "POST /refunds" { "order.refunded" } else { "order.charged" };
    (response.status() == 201).then_some((record, topic, *ended_at))
}

#[async_trait]
impl ConsoleStore for Demo {
    fn records(&self) -> &dyn Admin {
        self.now();
        &self.store
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        Ok(("the demo".to_owned(), self.now()))
    }

    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        Ok(self
            .all()
            .await?
            .into_iter()
            .filter(|it| wanted.matches(it))
            .take(wanted.limit() as usize)
            .collect())
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        let mut decisions = Vec::new();
        for id in &*self.ids {
            decisions
                .extend(self.store.decisions(id).await?.into_iter().map(|decision| (id.clone(), decision)));
        }
        decisions.sort_by_key(|(_, decision)| Reverse(decision.at));
        Ok(decisions)
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        let now = self.now();
        let dead = self.dead_letters(u32::MAX).await?.len() as u64;
        let jobs = self.jobs();
        let ages = jobs
            .iter()
            .filter(|it| it.dead_at.is_none())
            .filter_map(|it| now.duration_since(it.created_at).ok());
        Ok(Depth { waiting: ages.clone().count() as u64, dead, oldest: ages.max().unwrap_or_default() })
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        let now = self.now();
        let jobs = self.jobs().clone().into_iter().filter_map(|job| dead_letter(job, now));
        Ok(self.letters().iter().cloned().chain(jobs).take(limit as usize).collect())
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.discard_dead_letters(ids).await
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        Ok(self.letters().extract_if(.., |letter| ids.contains(&letter.id)).count() as u64
            + self.remove_jobs(ids))
    }

    async fn retry_messages(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        Ok(self.remove_jobs(ids))
    }

    async fn discard_messages(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        Ok(self.remove_jobs(ids))
    }

    async fn list_jobs(&self, filter: &JobFilter) -> Result<JobListing, StoreError> {
        let mut listing = JobListing::default();
        listing.messages.clone_from(&self.jobs());
        listing.messages.retain(|it| {
            it.dead_at.is_some() == filter.is_dead
                && it.place_in_list() > filter.after
                && filter.topic.as_ref().is_none_or(|topic| *topic == it.topic)
        });
        listing.messages.sort_by_key(StoredMessage::place_in_list);
        listing.messages.truncate(filter.limit as usize);
        listing.next =
            listing.messages.get((filter.limit as usize).saturating_sub(1)).map(StoredMessage::place_in_list);
        Ok(listing)
    }

    async fn find_messages(&self, ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        Ok(self.jobs().iter().filter(|job| ids.contains(&job.id)).cloned().collect())
    }

    async fn list_records(&self, filter: &Filter) -> Result<Listing, StoreError> {
        let (mut listing, limit) = (Listing::default(), filter.limit as usize);
        listing.records = self.all().await?.into_iter().filter(|it| filter.matches(it)).take(limit).collect();
        listing.next =
            listing.records.get(limit.saturating_sub(1)).map(|last| (last.created_at, last.operation));
        Ok(listing)
    }

    async fn count_begun(&self, span: Range<SystemTime>) -> Result<u64, StoreError> {
        Ok(self.all().await?.iter().filter(|it| span.contains(&it.created_at)).count() as u64)
    }

    async fn count_states(&self, newest: u32) -> Result<Counts, StoreError> {
        let (mut counts, now) = (Counts::default(), self.now());
        for (record, place) in self.all().await?.iter().zip(0..) {
            let is_new = u64::from(place < newest);
            counts.newest += is_new;
            match record.state {
                State::InProgress => counts.running += u64::from(!record.is_stuck(now)),
                State::Completed { .. } => counts.completed += is_new,
                State::Failed { .. } => counts.failed += is_new,
            }
        }
        Ok(counts)
    }

    async fn messages_of(&self, operation: OperationId) -> Result<Vec<StoredMessage>, StoreError> {
        let record = self.all().await?.into_iter().find(|it| it.operation == operation);
        let Some((record, topic, at)) = record.as_ref().and_then(emitted) else { return Ok(Vec::new()) };
        let mut it = StoredMessage::default();
        (it.id, it.topic, it.created_at) =
            (Uuid::from_bytes(record.attempt.to_bytes()), topic.to_owned(), at);
        match self.letters().iter().find(|letter| letter.operation == Some(operation)) {
            Some(letter) => {
                (it.dead_at, it.error) = (Some(at + Duration::from_mins(20)), Some(letter.error.clone()));
            }
            None => it.published_at = Some(at + Duration::from_secs(1)),
        }
        Ok([it]
            .into_iter()
            .chain(self.jobs().iter().filter(|job| job.operation == Some(operation)).cloned())
            .collect())
    }
}
