//! The scheduler of queued jobs. When a job ends, its result is recorded and the next job takes its place.
//!
//! At any time, one claim and one write of results may be under way beside the running jobs. [`Queues`] decides
//! what to claim, and which job starts next.

mod queues;

use std::{collections::BTreeSet, future::pending, mem, time::Duration};

use futures_util::{FutureExt as _, StreamExt as _, future::BoxFuture, stream::FuturesUnordered};
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

use super::{
    BATCHES, Relay, RelayReport,
    batch::lanes,
    event,
    outcomes::Outcomes,
    wakeups::{Wakes, next_search},
};
use crate::{
    error::StoreError,
    outbox::{ClaimedMessage, Outgoing, queued::Miss},
    worker::Stop,
};
use queues::{Claim, Lane, Queues};

/// While more jobs wait, the results of so long a time share a statement.
const LINGER: Duration = Duration::from_millis(50);

pub(super) struct Scheduler<'r> {
    relay: &'r Relay,
    wakes: &'r Wakes,
    queues: Queues<'r>,
    running: FuturesUnordered<BoxFuture<'r, Ended>>,
    claiming: Option<BoxFuture<'r, Claimed>>,
    recording: Option<BoxFuture<'r, Recorded>>,
    /// By the fencing token of their claim.
    unrecorded: Vec<(Uuid, Outcomes)>,
    recorded_at: Instant,
    /// Jobs may have become due. The search for them begins at `may_search_at`.
    is_woken: bool,
    may_search_at: Instant,
    claims: usize,
    /// The topics whose failure was logged as a warning since the last poll.
    warned: BTreeSet<String>,
    report: RelayReport,
    error: Option<StoreError>,
}

struct Claimed {
    claim: Claim,
    began: Instant,
    messages: Result<Option<Vec<ClaimedMessage>>, StoreError>,
}

struct Ended {
    message: Outgoing,
    tried: Result<(), Miss>,
    took: Duration,
    /// The later messages of its order key.
    rest: Lane,
}

#[derive(Default)]
struct Recorded {
    report: RelayReport,
    error: Option<StoreError>,
    has_order_keys: bool,
}

impl<'r> Scheduler<'r> {
    pub(super) fn new(relay: &'r Relay, wakes: &'r Wakes) -> Self {
        Self {
            relay,
            wakes,
            queues: Queues::new(relay),
            running: FuturesUnordered::new(),
            claiming: None,
            recording: None,
            unrecorded: Vec::new(),
            recorded_at: Instant::now(),
            is_woken: false,
            may_search_at: Instant::now(),
            claims: 0,
            warned: BTreeSet::new(),
            report: RelayReport::default(),
            error: None,
        }
    }

    /// Runs jobs until none is due that has a permit, and returns when all results are recorded.
    pub(super) async fn pass(&mut self) -> Result<RelayReport, StoreError> {
        let batch = self.relay.batch as usize;
        self.is_woken = true;
        loop {
            if mem::take(&mut self.is_woken) {
                self.queues.search_all();
            }
            self.start_jobs(false);
            if self.error.is_none() && self.claims < BATCHES * batch {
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

    /// Runs jobs until it has to stop. Then it begins no further one, and records those that have begun.
    pub(super) async fn run(mut self, mut stop: Stop) {
        let wakes = self.wakes;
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
                () = wakes.jobs.notified(), if !self.is_woken => self.is_woken = true,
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

    /// Waits until a job, the claim or the write has ended, or until results have lingered long enough.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing.
    async fn advance(&mut self) {
        let is_lingering = self.recording.is_none() && !self.unrecorded.is_empty();
        tokio::select! {
            biased;
            claimed = finished(&mut self.claiming) => self.take_claimed(claimed),
            recorded = finished(&mut self.recording) => self.take_recorded(recorded),
            Some(ended) = self.running.next() => {
                self.take_ended(ended);
                // The places that are free together share a claim.
                while let Some(Some(ended)) = self.running.next().now_or_never() {
                    self.take_ended(ended);
                }
            }
            () = sleep_until(self.recorded_at + LINGER), if is_lingering => {}
        }
    }

    fn start_jobs(&mut self, stops: bool) {
        let relay = self.relay;
        while !stops && self.running.len() < relay.concurrency {
            let Some((message, attempt, rest)) = self.queues.start_next() else { break };
            self.running.push(Box::pin(async move {
                let began = Instant::now();
                let tried = attempt.make(relay, &message).await;
                Ended { message, tried, took: began.elapsed(), rest }
            }));
        }
        // Without a running job, nothing would wake the scheduler for those that have got no permit.
        for lane in self.queues.take_stranded(stops || self.running.is_empty()) {
            self.give_back(&lane);
        }
    }

    fn take_ended(&mut self, Ended { message, tried, took, rest }: Ended) {
        let relay = self.relay;
        let has_failed = tried.is_err();
        self.queues.note_end(message.topic(), tried.is_ok().then_some(took));
        self.outcomes_of(rest.token).add(relay, message, tried, took);
        if has_failed {
            self.give_back(&rest);
        } else {
            self.queues.continue_lane(rest);
        }
    }

    fn give_back(&mut self, lane: &Lane) {
        if !lane.messages.is_empty() {
            self.outcomes_of(lane.token).untried.extend(lane.messages.iter().map(|(it, _)| it.id()));
        }
    }

    fn outcomes_of(&mut self, token: Uuid) -> &mut Outcomes {
        if self.unrecorded.iter().all(|(its, _)| *its != token) {
            self.unrecorded.push((token, Outcomes::default()));
        }
        let found = self.unrecorded.iter_mut().find(|(its, _)| *its == token);
        found.map_or_else(|| unreachable!("it was added"), |(_, outcomes)| outcomes)
    }

    /// Whether as many results wait as a batch has.
    fn has_many_unrecorded(&self) -> bool {
        self.unrecorded.iter().map(|(_, it)| it.len()).sum::<usize>() >= self.relay.batch as usize
    }

    fn begin_claim(&mut self) {
        // A store that takes no results must not get more of them.
        if self.claiming.is_some() || self.recording.is_some() && self.has_many_unrecorded() {
            return;
        }
        let Some(mut claim) = self.queues.next_claim(self.running.len()) else { return };
        claim.cursor.watermarks = self.wakes.watermarks_of_jobs.clone();
        let store = &self.relay.store;
        self.claiming = Some(Box::pin(async move {
            let began = Instant::now();
            let messages = store.claim_messages(&claim.request, &mut claim.cursor).await;
            Claimed { claim, began, messages }
        }));
    }

    fn take_claimed(&mut self, Claimed { claim, began, messages }: Claimed) {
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
        self.claims = self.claims.saturating_add(messages.len().max(1));
        self.report.claimed += messages.len() as u64;
        let token = claim.request.token;
        // The lease counts from before the claim was sent.
        let start_by = began + self.relay.lease.saturating_sub(self.relay.wait());
        let added = self.queues.add(claim, lanes(messages), start_by);
        self.is_woken |= added.may_have_more;
        if !added.left.is_empty() {
            self.outcomes_of(token).untried.extend(added.left);
        }
    }

    fn begin_record(&mut self) {
        if self.recording.is_some() || self.unrecorded.is_empty() {
            return;
        }
        let is_awaited = |(_, it): &(Uuid, Outcomes)| it.has_order_keys() || !it.untried.is_empty();
        let is_busy = self.claiming.is_some() || self.queues.has_ready();
        let may_linger = is_busy && !self.has_many_unrecorded() && !self.unrecorded.iter().any(is_awaited);
        if may_linger && Instant::now() < self.recorded_at + LINGER {
            return;
        }
        let relay = self.relay;
        let unrecorded = mem::take(&mut self.unrecorded);
        for (_, outcomes) in &unrecorded {
            outcomes.log(&mut self.warned);
        }
        self.recording = Some(Box::pin(record(relay, self.wakes, unrecorded)));
    }

    fn take_recorded(&mut self, Recorded { report, error, has_order_keys }: Recorded) {
        self.recorded_at = Instant::now();
        self.report.add(report);
        self.error = self.error.take().or(error);
        self.is_woken |= has_order_keys;
        // A job may have emitted an event, and a store that ignores the topics of a claim has given us some.
        if self.relay.publisher.is_some() && (has_order_keys || report.published + report.given_back > 0) {
            self.wakes.events.notify_one();
        }
    }
}

/// Writes the results of all claims, even if one of the writes fails.
async fn record(relay: &Relay, wakes: &Wakes, unrecorded: Vec<(Uuid, Outcomes)>) -> Recorded {
    let mut recorded = Recorded::default();
    let has_order_keys = unrecorded.iter().any(|(_, it)| it.has_order_keys());
    let mut writes: FuturesUnordered<_> =
        unrecorded.into_iter().map(|(token, it)| it.record(relay, wakes, token)).collect();
    while let Some(written) = writes.next().await {
        match written {
            Ok(report) => recorded.report.add(report),
            Err(error) => recorded.error = Some(error),
        }
    }
    Recorded { has_order_keys, ..recorded }
}

/// Waits for the call, or for ever if there is none.
async fn finished<T>(call: &mut Option<BoxFuture<'_, T>>) -> T {
    let Some(future) = call else { return pending().await };
    let result = future.await;
    *call = None;
    result
}
