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
    call::{Answer, Call},
    first_read,
    leases::Leases,
};
use crate::connection::{
    Database, clock,
    error::Failure,
    write::{FirstRows, Write},
};

/// The most calls of one commit.
const GROUP: usize = 512;
/// While another transaction has the lock, claims are answered from a snapshot at this interval.
const LOOK_EVERY: Duration = Duration::from_millis(10);

pub(crate) struct Queue {
    home: Home,
    database: Arc<Database>,
    pub(crate) leases: Leases,
    /// `Some` while a task serves the queue.
    jobs: Mutex<Option<VecDeque<Queued>>>,
}

struct Queued {
    call: Call,
    until: Instant,
    reply: oneshot::Sender<Answer>,
}

impl Queued {
    fn answer(self, answer: Answer) {
        // The caller may have gone.
        drop(self.reply.send(answer));
    }

    fn fail(self, failure: &Failure) {
        let error = failure.clone().of(self.call.name());
        self.answer(Err(error));
    }
}

impl Queue {
    pub(crate) fn new(database: &Arc<Database>) -> Self {
        Self {
            database: Arc::clone(database),
            leases: Leases::new(database),
            jobs: Mutex::default(),
            home: Home::here(),
        }
    }

    pub(crate) async fn send(self: &Arc<Self>, call: Call) -> Answer {
        if let Call::Claim(ClaimRequest { lease, .. }) | Call::Renew(_, lease) = &call {
            self.leases.note(*lease);
        }
        let ((reply, answer), name) = (oneshot::channel(), call.name());
        let is_first = {
            let mut jobs = self.jobs();
            let is_first = jobs.is_none();
            jobs.get_or_insert_default().push_back(Queued { call, until: self.database.deadline(), reply });
            is_first
        };
        if is_first {
            // The task ends when the queue is empty.
            self.home
                .runtime()
                .spawn(Server { queue: Arc::clone(self), waiting: VecDeque::new(), is_done: false }.run());
        }
        answer
            .await
            .map_err(|_| StoreError::new(StoreErrorKind::Unknown, name).because("its task has stopped"))?
    }

    fn jobs(&self) -> MutexGuard<'_, Option<VecDeque<Queued>>> {
        self.jobs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn arrived(&self) -> VecDeque<Queued> {
        self.jobs().as_mut().map(std::mem::take).unwrap_or_default()
    }

    async fn commit(
        &self,
        group: &[Queued],
        mut write: Write,
        (first, rows): (&KeyId, FirstRows),
    ) -> Result<Vec<Answer>, Failure> {
        let ids = group.iter().map(|job| job.call.id()).collect();
        let mut records = Records::read_after(Some(first).zip(rows), ids, &mut write).await?;
        // Not before the last call has arrived, or its lease would begin before it was sent.
        let now = write.time();
        let mut answers = Vec::with_capacity(group.len());
        for job in group {
            answers.push(records.apply(&job.call, now, &self.leases, &mut write).await?);
        }
        records.end(write, &self.database).await?;
        Ok(answers)
    }

    /// The answer to a claim that needs no write. A doubt waits for the lock, which verifies the clock.
    async fn look(&self, call: &Call, records: &Records) -> Option<ClaimOutcome> {
        let Call::Claim(request) = call else { return None };
        let mut record = records.get(&request.id).ok()??.record.clone();
        self.leases.apply(&mut record).await.ok()?;
        let outcome = state::look(Some(&record), request, clock::time(clock::now())).ok()?;
        outcome.filter(|outcome| !matches!(outcome, ClaimOutcome::InDoubt { .. }))
    }
}

/// The task that serves the queue.
struct Server {
    queue: Arc<Queue>,
    waiting: VecDeque<Queued>,
    is_done: bool,
}

impl Server {
    async fn run(mut self) {
        while !self.ends() {
            let Some((first, needs_sync)) = self.next() else { continue };
            let Some(write) = self.lock(&first, needs_sync).await.transpose() else { continue };
            self.waiting.append(&mut self.queue.arrived());
            // A call that has arrived since, and needs a sync, goes into the next group.
            let fit = self.waiting.iter().take(GROUP).take_while(|job| needs_sync || !job.call.needs_sync());
            let group = self.waiting.drain(..fit.count());
            let group: Vec<Queued> = group.filter(|job| !job.reply.is_closed()).collect();
            let answers = match write {
                Ok((write, rows)) => self.queue.commit(&group, write, (&first, rows)).await,
                Err(failure) => Err(failure),
            };
            match answers {
                Ok(answers) => group.into_iter().zip(answers).for_each(|(job, answer)| job.answer(answer)),
                Err(failure) => group.into_iter().for_each(|job| job.fail(&failure)),
            }
        }
    }

    /// The key of the next call, and whether any call needs a sync.
    fn next(&self) -> Option<(KeyId, bool)> {
        let arrived = self.queue.jobs();
        let mut calls = self.waiting.iter().chain(arrived.iter().flatten()).map(|job| &job.call).peekable();
        Some((calls.peek()?.id().clone(), calls.any(Call::needs_sync)))
    }

    fn ends(&mut self) -> bool {
        self.is_done = self.waiting.is_empty() && self.queue.jobs().take_if(|jobs| jobs.is_empty()).is_some();
        self.is_done
    }

    /// Waits for the write lock without losing its place in line. Returns `None` if it stays busy.
    async fn lock(&mut self, first: &KeyId, needs_sync: bool) -> Result<Option<(Write, FirstRows)>, Failure> {
        let database = Arc::clone(&self.queue.database);
        let mut locking = pin!(database.write_after(first_read(first), needs_sync));
        loop {
            match timeout(LOOK_EVERY, &mut locking).await {
                Ok(Err(failure)) if failure.is_busy() => break,
                Ok(locked) => return locked.map(Some),
                Err(_) => self.answer_without_lock().await,
            }
        }
        self.answer_without_lock().await;
        Ok(None)
    }

    async fn answer_without_lock(&mut self) {
        let arrived = self.queue.arrived();
        let claims = arrived.iter().filter(|job| matches!(job.call, Call::Claim(_)));
        let ids: Vec<_> = claims.map(|job| job.call.id()).collect();
        let mut records = None;
        // After an error the calls wait, and get the error of the write.
        if !ids.is_empty()
            && let Ok(mut snapshot) = self.queue.database.read().await
        {
            records = Records::read(ids, &mut snapshot).await.ok();
        }
        for job in arrived {
            if let Some(records) = &records
                && let Some(outcome) = self.queue.look(&job.call, records).await
            {
                job.answer(Ok(Some(outcome)));
            } else {
                self.waiting.push_back(job);
            }
        }
        while let Some(late) = self.waiting.pop_front_if(|job| job.until <= Instant::now()) {
            late.fail(&Failure::busy());
        }
    }
}

/// After a panic, or the end of its runtime, no call waits for this task, and the next call starts another.
impl Drop for Server {
    fn drop(&mut self) {
        if !self.is_done {
            self.queue.jobs().take();
        }
    }
}
