//! Group commit: all calls that wait for the write lock share one transaction and one sync.

use std::{
    collections::VecDeque,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use idem_core::{
    KeyId,
    error::{StoreError, StoreErrorKind},
    store::{ClaimOutcome, ClaimRequest, home::Home, state},
};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::{
    Records,
    call::{Call, CallResult},
    first_read,
    leases::Leases,
};
use crate::connection::{
    Database, clock,
    error::Failure,
    write::{FirstRows, Write},
};

/// The most calls of one commit.
const MAX_GROUP: usize = 512;
/// While another transaction has the lock, claims that need no write get their outcome from a snapshot, at
/// this interval.
const SNAPSHOT_EVERY: Duration = Duration::from_millis(10);

pub(crate) struct Queue {
    /// The thread that created the store, which decides in which runtime the `Committer` runs.
    creating_thread: Home,
    database: Arc<Database>,
    pub(crate) leases: Leases,
    /// The calls that have arrived. This is `Some` while a `Committer` task serves the queue.
    calls: Mutex<Option<VecDeque<Queued>>>,
}

struct Queued {
    call: Call,
    deadline: Instant,
    reply: oneshot::Sender<CallResult>,
}

impl Queued {
    fn finish(self, result: CallResult) {
        // The caller may have gone.
        drop(self.reply.send(result));
    }

    fn fail(self, failure: &Failure) {
        let error = failure.clone().of(self.call.name());
        self.finish(Err(error));
    }
}

impl Queue {
    pub(crate) fn new(database: &Arc<Database>) -> Self {
        Self {
            database: Arc::clone(database),
            leases: Leases::new(database),
            calls: Mutex::default(),
            creating_thread: Home::here(),
        }
    }

    pub(crate) async fn send(self: &Arc<Self>, call: Call) -> CallResult {
        if let Call::Claim(ClaimRequest { lease, .. }) | Call::Renew(_, lease) = &call {
            self.leases.note(*lease);
        }
        let ((reply, result), name) = (oneshot::channel(), call.name());
        let is_first = {
            let mut calls = self.calls();
            let is_first = calls.is_none();
            calls.get_or_insert_default().push_back(Queued {
                call,
                deadline: self.database.deadline(),
                reply,
            });
            is_first
        };
        if is_first {
            // The task ends when the queue is empty.
            self.creating_thread
                .runtime()
                .spawn(Committer { queue: Arc::clone(self), waiting: VecDeque::new(), is_done: false }.run());
        }
        result
            .await
            .map_err(|_| StoreError::new(StoreErrorKind::Unknown, name).because("its task has stopped"))?
    }

    fn calls(&self) -> MutexGuard<'_, Option<VecDeque<Queued>>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn arrived(&self) -> VecDeque<Queued> {
        self.calls().as_mut().map(std::mem::take).unwrap_or_default()
    }

    async fn commit(
        &self,
        group: &[Queued],
        mut write: Write,
        (first, rows): (&KeyId, FirstRows),
    ) -> Result<Vec<CallResult>, Failure> {
        let ids = group.iter().map(|queued| queued.call.id()).collect();
        let mut records = Records::read_after(Some(first).zip(rows), ids, &mut write).await?;
        // The time is read only after the last call has arrived. Otherwise that call's lease would begin
        // before the call was sent.
        let now = write.time();
        let mut results = Vec::with_capacity(group.len());
        for queued in group {
            results.push(records.apply(&queued.call, now, &self.leases, &mut write).await?);
        }
        records.end(write, &self.database).await?;
        Ok(results)
    }

    /// Returns the outcome of a claim that needs no write, such as a replay. A claim that would be told "in
    /// doubt" waits for the write lock instead, because the clock is verified only under that lock.
    async fn outcome_without_write(&self, call: &Call, records: &Records) -> Option<ClaimOutcome> {
        let Call::Claim(request) = call else { return None };
        let mut record = records.get(&request.id).ok()??.record.clone();
        self.leases.apply(&mut record).await.ok()?;
        let outcome = state::look(Some(&record), request, clock::time(clock::now())).ok()?;
        outcome.filter(|outcome| !matches!(outcome, ClaimOutcome::InDoubt { .. }))
    }
}

/// The task that serves the queue: it takes the write lock, and commits the waiting calls as one group.
struct Committer {
    queue: Arc<Queue>,
    waiting: VecDeque<Queued>,
    is_done: bool,
}

impl Committer {
    async fn run(mut self) {
        while !self.ends() {
            let Some((first, needs_sync)) = self.next() else { continue };
            let Some(write) = self.lock(&first, needs_sync).await.transpose() else { continue };
            self.waiting.append(&mut self.queue.arrived());
            // A call that has arrived since, and needs a sync, goes into the next group.
            let fit = self
                .waiting
                .iter()
                .take(MAX_GROUP)
                .take_while(|queued| needs_sync || !queued.call.needs_sync());
            let group = self.waiting.drain(..fit.count());
            let group: Vec<Queued> = group.filter(|queued| !queued.reply.is_closed()).collect();
            let results = match write {
                Ok((write, rows)) => self.queue.commit(&group, write, (&first, rows)).await,
                Err(failure) => Err(failure),
            };
            match results {
                Ok(results) => {
                    group.into_iter().zip(results).for_each(|(queued, result)| queued.finish(result));
                }
                Err(failure) => group.into_iter().for_each(|queued| queued.fail(&failure)),
            }
        }
    }

    /// Returns the key of the next call, and whether any call needs a sync.
    fn next(&self) -> Option<(KeyId, bool)> {
        let arrived = self.queue.calls();
        let mut calls =
            self.waiting.iter().chain(arrived.iter().flatten()).map(|queued| &queued.call).peekable();
        Some((calls.peek()?.id().clone(), calls.any(Call::needs_sync)))
    }

    fn ends(&mut self) -> bool {
        self.is_done =
            self.waiting.is_empty() && self.queue.calls().take_if(|calls| calls.is_empty()).is_some();
        self.is_done
    }

    /// Waits for the write lock, and meanwhile serves the calls that need no write, without leaving the
    /// lock's queue. Returns `None` if the lock stays busy.
    async fn lock(&mut self, first: &KeyId, needs_sync: bool) -> Result<Option<(Write, FirstRows)>, Failure> {
        let database = Arc::clone(&self.queue.database);
        let mut locking = pin!(database.write_after(first_read(first), needs_sync));
        loop {
            match timeout(SNAPSHOT_EVERY, &mut locking).await {
                Ok(Err(failure)) if failure.is_busy() => break,
                Ok(locked) => return locked.map(Some),
                Err(_) => self.serve_without_lock().await,
            }
        }
        self.serve_without_lock().await;
        Ok(None)
    }

    async fn serve_without_lock(&mut self) {
        let arrived = self.queue.arrived();
        let claims = arrived.iter().filter(|queued| matches!(queued.call, Call::Claim(_)));
        let ids: Vec<_> = claims.map(|queued| queued.call.id()).collect();
        let mut records = None;
        // If the read fails, the calls keep waiting, and get the error of the write.
        if !ids.is_empty()
            && let Ok(mut snapshot) = self.queue.database.read().await
        {
            records = Records::read(ids, &mut snapshot).await.ok();
        }
        for queued in arrived {
            if let Some(records) = &records
                && let Some(outcome) = self.queue.outcome_without_write(&queued.call, records).await
            {
                queued.finish(Ok(Some(outcome)));
            } else {
                self.waiting.push_back(queued);
            }
        }
        while let Some(late) = self.waiting.pop_front_if(|queued| queued.deadline <= Instant::now()) {
            late.fail(&Failure::busy());
        }
    }
}

/// If the task panics or its runtime ends, this fails the waiting calls, and lets the next call start a new
/// task.
impl Drop for Committer {
    fn drop(&mut self) {
        if !self.is_done {
            self.queue.calls().take();
        }
    }
}
