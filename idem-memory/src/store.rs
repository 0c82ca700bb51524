//! The reference store.

mod lifecycle;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use idem_core::{
    KeyId, KeyStatus, KeyStore, Scope, StoredResponse,
    admin::{
        Admin, Decided, Decision, Erased, LogEntry, LogFilter, LogTable, LoggedDecision, Stuck,
        copy::{Row, Table},
    },
    error::StoreError,
    store::{
        AttemptId, Claim, ClaimOutcome, ClaimRequest, Command, OperationId, Record, RecoveryPoint, Repeat,
        Transition, state,
    },
};

use crate::{
    clock::{Clock, ManualClock},
    room::{Full, Room},
    shard::Shards,
};

/// A store in the memory of the process, for tests and examples. Clones share the records.
///
/// ```
/// # mod idem { pub use {idem_core::*, idem_memory::MemoryStore}; }
/// use idem::{Engine, MemoryStore, Service};
///
/// let store = MemoryStore::new();
/// let engine = Engine::new(store.clone());
/// let service = Service::without_outbox(&engine, &store, ());
/// ```
///
/// A restart forgets every key, so a retry after it runs the handler again. This store has no transactions
/// for your rows, and cannot queue jobs or events. A service that moves money uses `SqliteStore` or
/// `PostgresStore`.
///
/// # If the store is full
///
/// A store that has reached [`max_records`](Self::max_records) or [`max_bytes`](Self::max_bytes) deletes
/// expired records to make room. If there are none, it refuses new keys with `Unavailable`. It never deletes
/// a record in progress or within its retention. With the default retention, the default limit allows about
/// 35,000 keys a day, so give a busy process a shorter [retention](idem_core::Policy::retention).
///
/// # Cancel safety
///
/// No call waits for another task, so a call happens completely in its first poll.
#[derive(Clone, Debug)]
pub struct MemoryStore {
    shards: Arc<Shards>,
    room: Room,
    /// The log of decisions. Each entry is added under the lock of its record.
    log: Arc<Mutex<HashMap<KeyId, Vec<LoggedDecision>>>>,
    /// The logged actions of operators.
    actions: Arc<Mutex<Vec<LogEntry>>>,
    clock: Clock,
}

impl MemoryStore {
    /// Creates an empty store that uses the clock of the system.
    pub fn new() -> Self {
        Self {
            shards: Arc::new(Shards::new()),
            room: Room::new(),
            log: Arc::default(),
            actions: Arc::default(),
            clock: Clock::System,
        }
    }

    /// Creates an empty store with a clock that a test controls.
    pub fn with_clock(clock: ManualClock) -> Self {
        Self { clock: Clock::Manual(clock), ..Self::new() }
    }

    /// Limits the number of records. The default is [`MAX_RECORDS`](crate::MAX_RECORDS).
    #[must_use]
    pub fn max_records(mut self, records: usize) -> Self {
        self.room.max_records = records;
        self
    }

    /// Limits the bytes of all scopes, keys, stored requests, journals and responses. The default is 1 GiB.
    ///
    /// Only new operations are refused, so those in progress can exceed the limit by what they still write.
    /// The fixed size of each record and the log of decisions are not counted.
    #[must_use]
    pub fn max_bytes(mut self, bytes: usize) -> Self {
        self.room.max_bytes = bytes;
        self
    }

    /// Runs the one atomic step of a method, and makes room for it if necessary.
    fn step<A>(
        &self,
        id: &KeyId,
        decide: impl Fn(Option<&Record>, SystemTime) -> Transition<A>,
    ) -> Result<A, StoreError> {
        loop {
            if let Ok(answer) = self.try_step(id, &decide) {
                return answer;
            }
            if !self.shards.make_room(self.clock.now(), &self.room) {
                // Another caller may have swept in the meantime.
                return self.try_step(id, &decide)?;
            }
        }
    }

    fn try_step<A>(
        &self,
        id: &KeyId,
        decide: impl FnOnce(Option<&Record>, SystemTime) -> Transition<A>,
    ) -> Result<Result<A, StoreError>, Full> {
        self.shards.with(id, |records| {
            let transition = decide(records.get(id), self.clock.now());
            if let Some(write) = transition.write {
                records.put(write, &self.room)?;
            }
            Ok(transition.answer)
        })
    }

    fn write(&self, id: &KeyId, command: &Command<'_>) -> Result<(), StoreError> {
        self.step(id, |record, now| state::write(record, command, now))
    }

    fn log(&self) -> MutexGuard<'_, HashMap<KeyId, Vec<LoggedDecision>>> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn actions(&self) -> MutexGuard<'_, Vec<LogEntry>> {
        self.actions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new()
    }
}

#[async_trait]
impl KeyStore for MemoryStore {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        self.step(&request.id, |record, now| state::claim(record, request, now, OperationId::random()))
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        let now = self.clock.now();
        self.shards.with(&request.id, |records| state::look(records.get(&request.id), request, now))
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), &Command::Renew(claim, lease))
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        self.write(claim.id(), &Command::Checkpoint(claim, point, repeat))
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        self.write(claim.id(), &Command::Complete(claim, response, retention))
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), &Command::Release(claim, retention))
    }

    async fn key_status(&self, id: &KeyId) -> Result<KeyStatus, StoreError> {
        Ok(self.shards.with(id, |records| state::status(records.get(id), self.clock.now())))
    }

    async fn cancel_key(&self, id: &KeyId, retention: Duration) -> Result<KeyStatus, StoreError> {
        self.step(id, |record, now| state::cancel(record, id, retention, now, OperationId::random()))
    }

    fn max_recovery_data(&self) -> usize {
        RecoveryPoint::MAX_LONG_DATA
    }

    async fn ended(&self, _claim: &Claim) {}
}

#[async_trait]
impl Admin for MemoryStore {
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        let (now, limit) = (self.clock.now(), limit as usize);
        let mut swept = 0;
        self.shards.each(|records| swept += records.sweep(now, limit - swept, &self.room));
        Ok(swept as u64)
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        let now = self.clock.now();
        let mut stuck = Vec::new();
        self.shards.each(|records| {
            let listed = records.values().filter(|record| record.is_stuck(now));
            stuck.extend(listed.map(|record| Stuck::of(record, now)));
        });
        Ok(Stuck::longest(stuck, limit))
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        Ok(self.shards.with(id, |records| records.get(id).cloned()))
    }

    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let command = Command::Resolve(seen, decision, retention, AttemptId::random());
        self.step(&seen.id, |record, now| {
            let transition = state::write(record, &command, now);
            if transition.write.is_some() {
                let entry = LoggedDecision::of(seen, decision, decided, now);
                self.log().entry(seen.id.clone()).or_default().push(entry);
            }
            transition
        })
    }

    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError> {
        Ok(self.shards.with(id, |_| self.log().get(id).cloned().unwrap_or_default()))
    }

    async fn drop_answers(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        state::check_span("drop_answers", "age", older_than)?;
        let (now, limit, mut dropped) = (self.clock.now(), limit as usize, 0);
        let is_old = |record: &Record| record.state.ended_at().is_some_and(|at| at + older_than <= now);
        let rule = |record: &Record| is_old(record).then(|| state::dropped(record, now))?;
        self.shards.each(|records| dropped += records.entomb(rule, limit - dropped, &self.room));
        Ok(dropped as u64)
    }

    async fn sweep_decisions(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        state::check_span("sweep_decisions", "age", older_than)?;
        let (now, mut swept) = (self.clock.now(), 0);
        self.log().retain(|_, entries| {
            swept +=
                entries.extract_if(.., |it| it.at + older_than <= now).take(limit as usize - swept).count();
            !entries.is_empty()
        });
        let is_old = |it: &mut LogEntry| it.place().0 + older_than <= now;
        swept += self.actions().extract_if(.., is_old).take(limit as usize - swept).count();
        Ok(swept as u64)
    }

    async fn erase_scope(&self, scope: &Scope, dry_run: bool) -> Result<Erased, StoreError> {
        Ok(self.erase(scope, dry_run))
    }

    async fn export_rows(&self, table: Table, after: Option<&Row>) -> Result<Vec<Row>, StoreError> {
        Ok(self.export(table, after.map_or(("", ""), Row::key)))
    }

    async fn import_rows(&self, rows: &[Row]) -> Result<(), StoreError> {
        rows.iter().try_for_each(|row| self.import(row))
    }

    async fn log_actions(&self, actions: &[LogEntry]) -> Result<u64, StoreError> {
        let (mut all, mut added) = (self.actions(), 0);
        for mut action in actions.iter().cloned() {
            if all.iter().all(|it| it.id != action.id) {
                action.at.get_or_insert_with(|| self.clock.now());
                all.push(action);
                added += 1;
            }
        }
        Ok(added)
    }

    async fn list_log(&self, table: LogTable, filter: &LogFilter) -> Result<Vec<LogEntry>, StoreError> {
        let of_key = |(id, entries): (KeyId, Vec<_>)| {
            entries.into_iter().map(move |it| LogEntry::of_decision(id.clone(), it))
        };
        Ok(match table {
            LogTable::Decisions => filter.select(self.log().clone().into_iter().flat_map(of_key)),
            LogTable::Actions => filter.select(self.actions().clone()),
        })
    }
}
