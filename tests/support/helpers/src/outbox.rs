//! An outbox in memory. It follows tokio's clock, so a test in paused time does not depend on the machine's
//! speed.

mod admin;
mod store;
mod table;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use idem_core::{
    Error, KeyStore as _, Operation, StoredResponse,
    admin::Admin,
    error::{Invalid, StoreError, StoreErrorKind},
    outbox::{Message, MessageCounter, MessageId},
    store::{__private::JobCommits, OperationId},
};
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use table::{Row, Stage, Table};

/// An outbox that keeps the contract of the SQL stores, and notes what relays ask of it. Clones share the
/// messages.
#[derive(Clone, Debug)]
pub struct MemoryOutbox {
    keys: Arc<dyn Admin>,
    state: Arc<Mutex<State>>,
    job_commits: Arc<JobCommits>,
    latency: Duration,
    fails_every: Option<u64>,
}

/// What a relay has done with one message under the token of one claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The message.
    pub id: MessageId,
    /// The fencing token of the claim.
    pub token: Uuid,
    /// What the relay has done.
    pub action: Action,
}

/// A claim, or one of the writes that end a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// `claim_messages` has returned the message.
    Claimed,
    /// `mark_published` was called.
    Published,
    /// `mark_failed` was called.
    Failed,
    /// `release_messages` was called.
    Released,
}

#[derive(Debug)]
struct State {
    table: Table,
    started: Instant,
    /// The store's time at `started`.
    origin: SystemTime,
    history: Vec<Entry>,
    calls: u64,
}

impl State {
    fn time(&self) -> SystemTime {
        self.origin + self.started.elapsed()
    }
}

impl MemoryOutbox {
    /// Creates an empty outbox, whose jobs have their records in `keys`.
    pub fn new(keys: impl Admin) -> Self {
        #[expect(
            clippy::disallowed_methods,
            reason = "delayed jobs name a time of day, so the clock starts there"
        )]
        let origin = SystemTime::now();
        let state =
            State { table: Table::default(), started: Instant::now(), origin, history: Vec::new(), calls: 0 };
        Self {
            keys: Arc::new(keys),
            state: Arc::new(Mutex::new(state)),
            job_commits: Arc::default(),
            latency: Duration::ZERO,
            fails_every: None,
        }
    }

    /// Lets each claim and each write of results take this long.
    #[must_use]
    pub fn latency(self, latency: Duration) -> Self {
        Self { latency, ..self }
    }

    /// Lets one in so many claims and writes of results fail with `Unavailable`.
    #[must_use]
    pub fn fails_every(self, calls: u64) -> Self {
        Self { fails_every: Some(calls), ..self }
    }

    /// Commits a message. A job wakes the relays.
    ///
    /// # Errors
    /// The message asks for a stable id, which needs an operation.
    pub fn add(&self, message: Message) -> Result<MessageId, Invalid> {
        self.add_late(message, Duration::ZERO)
    }

    /// Commits a message that its transaction has added `age` ago.
    ///
    /// # Errors
    /// The errors of [`add`](Self::add).
    pub fn add_late(&self, message: Message, age: Duration) -> Result<MessageId, Invalid> {
        let (id, message) = message.for_outbox(None)?;
        self.insert(id, None, message, self.time() - age);
        Ok(id)
    }

    /// Ends an operation with the result of its job, and adds the messages if that has succeeded. A database
    /// does both in one transaction.
    ///
    /// # Errors
    /// The operation has lost its key.
    pub async fn finish(
        &self,
        operation: Operation,
        messages: Vec<Message>,
        result: u32,
    ) -> Result<(), Error> {
        let transaction = operation.join_transaction().await?;
        let claim = Arc::clone(transaction.claim());
        let retention = transaction.retention();
        let mut counter = MessageCounter::new(&claim, "");
        let messages: Vec<_> = messages.into_iter().map(|message| counter.for_outbox(message)).collect();
        let outbox = self.clone();
        let commit = |response| async move {
            outbox.keys.complete(&claim, &response, retention).await?;
            for (id, message) in messages {
                outbox.insert(id, Some(counter.operation()), message, outbox.time());
            }
            Ok(())
        };
        transaction.complete(StoredResponse::json(200, &result)?, commit).await.map(drop)
    }

    fn insert(&self, id: MessageId, operation: Option<OperationId>, message: Message, added: SystemTime) {
        let due_at = timestamp(message.not_before().map_or(added, |time| time.max(added)));
        let is_job = message.is_job();
        let stage = Stage::Waiting;
        self.state().table.add(Row {
            id,
            operation,
            message,
            created_at: due_at,
            due_at,
            token: None,
            tries: 0,
            error: None,
            stage,
        });
        if is_job {
            self.job_commits.wake();
        }
    }

    /// Returns the time by the outbox's clock.
    pub fn time(&self) -> SystemTime {
        self.state().time()
    }

    /// Moves the outbox's clock forward, and leaves tokio's clock alone.
    pub fn elapse(&self, by: Duration) {
        self.state().origin += by;
    }

    /// Returns the tries of a stored message.
    pub fn tries(&self, id: MessageId) -> Option<u32> {
        self.state().table.find(id).map(|row| row.tries)
    }

    /// Returns all claims and writes of results in their order, including the writes that have failed.
    pub fn history(&self) -> Vec<Entry> {
        self.state().history.clone()
    }

    /// Returns how many messages all searches together have looked at.
    pub fn rows_read(&self) -> usize {
        self.state().table.rows_read
    }

    /// Stands for the way to the database, on which other tasks get their turn.
    async fn round_trip(&self) -> Result<(), StoreError> {
        if self.latency.is_zero() {
            tokio::task::yield_now().await;
        } else {
            sleep_until(Instant::now() + self.latency).await;
        }
        let mut state = self.state();
        state.calls += 1;
        if self.fails_every.is_some_and(|calls| state.calls.is_multiple_of(calls)) {
            return Err(StoreError::new(StoreErrorKind::Unavailable, "relay"));
        }
        Ok(())
    }

    fn note(&self, action: Action, token: Uuid, ids: impl Iterator<Item = MessageId>) {
        self.state().history.extend(ids.map(|id| Entry { id, token, action }));
    }

    fn now(&self) -> i64 {
        timestamp(self.time())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn timestamp(time: SystemTime) -> i64 {
    micros(time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default())
}

fn micros(span: Duration) -> i64 {
    i64::try_from(span.as_micros()).unwrap_or(i64::MAX)
}
