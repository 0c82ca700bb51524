//! The scheduler of queued jobs. When a job ends, its result is recorded and the next job takes its slot.
//!
//! At any time, one claim and one write of results may be under way beside the running jobs. [`Queues`]
//! decides what to claim, and which job starts next.

mod queues;

use std::{collections::BTreeSet, future::pending, mem, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use super::{
    MAX_BATCHES, Relay, RelayReport,
    batch::split_by_order_key,
    event,
    outcomes::Outcomes,
    wakeups::{Wakeups, next_search},
};
use crate::{
    error::StoreError,
    outbox::{ClaimedMessage, Outgoing, queued::AttemptError},
    worker::Stop,
};
use queues::{PlannedClaim, Queues, Sequence};

/// While more jobs are waiting, the results that arrive within this time are written in one statement.
const LINGER: Duration = Duration::from_millis(50);

/// Claims jobs, runs them in the relay's slots, and records their results. There is one slot for each job
/// that may run at the same time.
pub(super) struct Scheduler<'r> {
    relay: &'r Relay,
    wakeups: &'r Wakeups,
    queues: Queues<'r>,
    running: FuturesUnordered<BoxFuture<'r, JobResult>>,
    /// The claim that is in flight.
    claiming: Option<BoxFuture<'r, ClaimResult>>,
    /// The write of results that is in flight.
    recording: Option<BoxFuture<'r, WriteResult>>,
    /// The results that are not written yet, by the fencing token of their claim.
    unrecorded: Vec<(Uuid, Outcomes)>,
    recorded_at: Instant,
    /// Jobs may have become due. The search for them begins at `may_search_at`.
    is_woken: bool,
    may_search_at: Instant,
    /// The number of claimed messages, where an empty list counts as one. It limits the length of a pass.
    claim_count: usize,
    /// The number of claimed messages for which no write has begun. Only assertions read it.
    held: usize,
    /// The topics whose failure was logged as a warning since the last poll.
    warned: BTreeSet<String>,
    report: RelayReport,
    error: Option<StoreError>,
}

struct ClaimResult {
    claim: PlannedClaim,
    began: Instant,
    messages: Result<Option<Vec<ClaimedMessage>>, StoreError>,
}

struct JobResult {
    message: Outgoing,
    result: Result<(), AttemptError>,
    took: Duration,
    /// The later messages with the same order key.
    rest: Sequence,
}

#[derive(Default)]
struct WriteResult {
    report: RelayReport,
    error: Option<StoreError>,
    has_order_keys: bool,
}

impl<'r> Scheduler<'r> {
    pub(super) fn new(relay: &'r Relay, wakeups: &'r Wakeups) -> Self {
        Self {
            relay,
            wakeups,
            queues: Queues::new(relay),
            running: FuturesUnordered::new(),
            claiming: None,
            recording: None,
            unrecorded: Vec::new(),
            recorded_at: Instant::now(),
            is_woken: false,
            may_search_at: Instant::now(),
            claim_count: 0,
            held: 0,
            warned: BTreeSet::new(),
            report: RelayReport::default(),
            error: None,
        }
    }

    /// Runs jobs until no due job can get a permit, and returns when all results are recorded.
    pub(super) async fn pass(&mut self) -> Result<RelayReport, StoreError> {
        let batch = self.relay.batch as usize;
        self.is_woken = true;
        loop {
            if mem::take(&mut self.is_woken) {
                self.queues.search_all();
            }
            let is_late = self.relay.is_late();
            self.start_jobs(is_late);
            if !is_late && self.error.is_none() && self.claim_count < MAX_BATCHES * batch {
                self.begin_claim();
            }
            self.begin_record();
            if self.is_idle() {
                let report = mem::take(&mut self.report);
                return self.error.take().map_or(Ok(report), Err);
            }
            self.advance().await;
        }
    }

    /// Runs jobs until the relay has to stop. After that, starts no further job, and records the results of
    /// the running jobs.
    pub(super) async fn run(mut self, mut stop: Stop) {
        let wakeups = self.wakeups;
        let mut poll_at = Instant::now();
        while !stop.is_asked() {
            let now = Instant::now();
            if now >= poll_at {
                poll_at = now + self.relay.every.min(crate::store::MAX_SPAN);
                self.warned.clear();
                self.is_woken = true;
                self.may_search_at = now;
            }
            if now >= self.may_search_at && mem::take(&mut self.is_woken) {
                self.queues.search_all();
            }
            self.start_jobs(false);
            self.begin_claim();
            self.begin_record();
            let until = if self.is_woken { poll_at.min(self.may_search_at) } else { poll_at };
            tokio::select! {
                biased;
                () = stop.asked() => {}
                () = wakeups.jobs.notified(), if !self.is_woken => self.is_woken = true,
                () = self.advance() => self.log_error(),
                () = sleep_until(until) => {}
            }
        }
        loop {
            self.start_jobs(true);
            self.begin_record();
            if self.is_idle() {
                return;
            }
            self.advance().await;
            self.log_error();
        }
    }

    fn log_error(&mut self) {
        if let Some(error) = self.error.take() {
            event::pass_failed(&error);
        }
    }

    fn is_idle(&self) -> bool {
        self.running.is_empty()
            && self.claiming.is_none()
            && self.recording.is_none()
            && self.unrecorded.is_empty()
    }

    /// Waits until a job, the claim or the write has ended, or until unwritten results have waited for
    /// [`LINGER`].
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    async fn advance(&mut self) {
        let is_lingering = self.recording.is_none() && !self.unrecorded.is_empty();
        tokio::select! {
            biased;
            claimed = await_pending(&mut self.claiming) => self.on_claimed(claimed),
            recorded = await_pending(&mut self.recording) => self.on_recorded(recorded),
            Some(ended) = self.running.next() => {
                self.on_job_ended(ended);
                // All ended jobs are collected here, so that one claim fills all their slots.
                while let Some(Some(ended)) = self.running.next().now_or_never() {
                    self.on_job_ended(ended);
                }
            }
            () = sleep_until(self.recorded_at + LINGER), if is_lingering => {}
        }
    }

    fn start_jobs(&mut self, is_stopping: bool) {
        let relay = self.relay;
        while !is_stopping && self.running.len() < relay.concurrency {
            let Some((message, attempt, rest)) = self.queues.start_next() else { break };
            self.running.push(Box::pin(async move {
                let began = Instant::now();
                let result = attempt.execute(relay, &message).await;
                JobResult { message, result, took: began.elapsed(), rest }
            }));
        }
        // If no job is running, nothing would wake the scheduler for the jobs that got no permit, so those
        // jobs are released.
        for sequence in self.queues.take_stranded(is_stopping || self.running.is_empty()) {
            self.release(&sequence);
        }
        debug_assert!(self.running.len() <= relay.concurrency, "more jobs run than the relay has slots");
        debug_assert_eq!(self.running.len(), self.queues.running(), "the queues miscount the running jobs");
        debug_assert!(
            !self.is_idle() || self.held == 0,
            "a claimed message is neither recorded nor released"
        );
    }

    fn on_job_ended(&mut self, JobResult { message, result, took, rest }: JobResult) {
        let relay = self.relay;
        let has_failed = result.is_err();
        self.queues.note_end(message.topic(), result.is_ok().then_some(took));
        self.outcomes_of(rest.token).add(relay, message, result, took);
        if has_failed {
            self.release(&rest);
        } else {
            self.queues.continue_sequence(rest);
        }
    }

    /// Notes the messages of a sequence as untried, so that the next write releases them in the store.
    fn release(&mut self, sequence: &Sequence) {
        if !sequence.messages.is_empty() {
            self.outcomes_of(sequence.token).untried.extend(sequence.messages.iter().map(|(it, _)| it.id()));
        }
    }

    fn outcomes_of(&mut self, token: Uuid) -> &mut Outcomes {
        if self.unrecorded.iter().all(|(other, _)| *other != token) {
            self.unrecorded.push((token, Outcomes::default()));
        }
        let found = self.unrecorded.iter_mut().find(|(other, _)| *other == token);
        found.map_or_else(|| unreachable!("it was added"), |(_, outcomes)| outcomes)
    }

    /// Returns whether at least a full batch of results is waiting to be written.
    fn has_many_unrecorded(&self) -> bool {
        self.unrecorded.iter().map(|(_, it)| it.len()).sum::<usize>() >= self.relay.batch as usize
    }

    fn begin_claim(&mut self) {
        // This is backpressure: while the store is slow to take results, no more jobs are claimed.
        if self.claiming.is_some() || self.recording.is_some() && self.has_many_unrecorded() {
            return;
        }
        let Some(mut claim) = self.queues.next_claim(self.running.len()) else { return };
        claim.cursor.watermarks = self.wakeups.job_watermarks.clone();
        let store = &self.relay.store;
        self.claiming = Some(Box::pin(async move {
            let began = Instant::now();
            let messages = store.claim_messages(&claim.request, &mut claim.cursor).await;
            ClaimResult { claim, began, messages }
        }));
    }

    fn on_claimed(&mut self, ClaimResult { claim, began, messages }: ClaimResult) {
        if claim.is_search {
            self.may_search_at = next_search(began);
        }
        let messages = match messages {
            Ok(Some(messages)) => messages,
            Ok(None) => return,
            Err(error) => {
                self.queues.wait_for_poll();
                self.error.get_or_insert(error);
                return;
            }
        };
        self.claim_count = self.claim_count.saturating_add(messages.len().max(1));
        self.held += messages.len();
        self.report.claimed += messages.len() as u64;
        let token = claim.request.token;
        // The lease counts from before the claim was sent.
        let start_by = began + self.relay.lease.saturating_sub(self.relay.attempt_timeout());
        let added = self.queues.add(claim, split_by_order_key(messages), start_by);
        self.is_woken |= added.may_have_more;
        if !added.unhandled.is_empty() {
            self.outcomes_of(token).untried.extend(added.unhandled);
        }
    }

    /// Starts to write the collected results, unless a write is in flight or the results may wait for more.
    fn begin_record(&mut self) {
        if self.recording.is_some() || self.unrecorded.is_empty() {
            return;
        }
        let is_urgent = |(_, it): &(Uuid, Outcomes)| it.has_order_keys() || !it.untried.is_empty();
        let is_busy = self.claiming.is_some() || self.queues.has_ready();
        let may_linger = is_busy && !self.has_many_unrecorded() && !self.unrecorded.iter().any(is_urgent);
        if may_linger && Instant::now() < self.recorded_at + LINGER {
            return;
        }
        let relay = self.relay;
        let unrecorded = mem::take(&mut self.unrecorded);
        for (_, outcomes) in &unrecorded {
            debug_assert!(outcomes.len() <= self.held, "a claimed message is recorded or released twice");
            self.held = self.held.saturating_sub(outcomes.len());
            outcomes.log(&mut self.warned);
        }
        self.recording = Some(Box::pin(record(relay, self.wakeups, unrecorded)));
    }

    fn on_recorded(&mut self, WriteResult { report, error, has_order_keys }: WriteResult) {
        self.recorded_at = Instant::now();
        self.report.add(report);
        self.error = self.error.take().or(error);
        self.is_woken |= has_order_keys;
        // The event loop may have work: a job may have emitted an event, and a store that ignores the topics
        // of a claim may have returned events, which were released.
        if self.relay.publisher.is_some() && (has_order_keys || report.published + report.given_back > 0) {
            self.wakeups.events.notify_one();
        }
    }
}

/// Writes the results of all claims, even if one of the writes fails.
async fn record(relay: &Relay, wakeups: &Wakeups, unrecorded: Vec<(Uuid, Outcomes)>) -> WriteResult {
    let mut recorded = WriteResult::default();
    let has_order_keys = unrecorded.iter().any(|(_, it)| it.has_order_keys());
    let mut writes: FuturesUnordered<_> =
        unrecorded.into_iter().map(|(token, it)| it.record(relay, wakeups, token)).collect();
    while let Some(written) = writes.next().await {
        match written {
            Ok(report) => recorded.report.add(report),
            Err(error) => recorded.error = Some(error),
        }
    }
    WriteResult { has_order_keys, ..recorded }
}

/// Waits for the call and then clears it. Never returns if there is no call.
async fn await_pending<T>(call: &mut Option<BoxFuture<'_, T>>) -> T {
    let Some(future) = call else { return pending().await };
    let result = future.await;
    *call = None;
    result
}
