//! The claimed jobs that wait for a slot, in one queue for each topic. The queues decide what to claim, and
//! which job starts next. A relay has one slot for each job that it may run at the same time.
//!
//! A relay claims only the jobs that can start at once, so that the other jobs keep their order and stay free
//! for other relays. It prefetches only for a topic whose jobs end quickly. The topic with the fewest running
//! jobs gets the next free slot, and in a tie the topic that was served longest ago.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet, VecDeque},
    mem,
    sync::Arc,
    time::Duration,
};

use tokio::{sync::Semaphore, time::Instant};
use uuid::Uuid;

use crate::outbox::{
    BatchRequest, ClaimedMessage, Cursor, MessageId, Outgoing,
    queued::JobRunner,
    relay::{Relay, attempt::Attempt, event, health::TOPIC_PAUSE},
};

/// A topic prefetches as many jobs as it has started and finished successfully within this sliding window.
const PREFETCH_WINDOW: Duration = Duration::from_millis(200);

pub(super) struct Queues<'r> {
    relay: &'r Relay,
    topics: BTreeMap<String, Queue>,
    /// The cursor of a search that returned an empty list, and so has to be continued.
    search_cursor: Cursor,
    /// The last claim has finished a search, so a backlog has the next claim. Searches that take longer than
    /// the pause between two polls would otherwise follow each other for ever.
    has_just_searched: bool,
    /// The number of jobs that have started. It serves as a logical clock.
    started: u64,
}

/// The state of one topic.
#[derive(Default)]
struct Queue {
    /// The jobs of the topic. There can be several, because names that differ only in white space share a
    /// topic.
    jobs: Vec<LimitedJob>,
    due: Due,
    /// The claimed jobs that wait for a slot.
    ready: VecDeque<Sequence>,
    running: usize,
    /// The value of [`Queues::started`] after the last start of one of the topic's jobs.
    last_served: u64,
    /// The start times of the recent jobs that succeeded within [`PREFETCH_WINDOW`].
    quick_runs: VecDeque<Instant>,
    /// The messages that only another relay can handle, collected since the topic's last pause.
    unhandled: HashSet<MessageId>,
    paused_until: Option<Instant>,
}

struct LimitedJob {
    runner: Arc<dyn JobRunner>,
    /// The permits of [`JobName::concurrency`](crate::JobName::concurrency).
    limit: Option<Arc<Semaphore>>,
}

/// What is known about the due messages of a topic.
#[derive(Default)]
enum Due {
    /// No message was due at the last claim.
    #[default]
    Nothing,
    /// Messages may be due. One claim, called a search, covers all topics in this state.
    Unknown,
    /// The topic has filled a claim. It gets claims of its own, so that its backlog does not hide the other
    /// topics.
    Backlog(Cursor),
}

/// What the claim of one topic has to know about all topics.
#[derive(Clone, Copy)]
struct Load {
    free_slots: usize,
    /// The number of claimed jobs that wait for a slot.
    ready: usize,
    /// No slot is free, and some topic has jobs that wait for a slot, or is about to prefetch some.
    is_next_slot_taken: bool,
    /// Some topic may have due jobs, and has neither a running job nor a free permit.
    is_permit_awaited: bool,
}

/// Messages of one claim and one order key, which run one after the other.
pub(super) struct Sequence {
    pub(super) token: Uuid,
    pub(super) messages: VecDeque<(Outgoing, Attempt)>,
    /// The deadline for starting a job. An attempt that began later could outlast the lease.
    start_by: Instant,
}

/// A claim that the scheduler is to send to the store.
pub(super) struct PlannedClaim {
    pub(super) request: BatchRequest,
    pub(super) cursor: Cursor,
    /// The claim covers all topics that may have due jobs, and not the backlog of one topic.
    pub(super) is_search: bool,
}

/// What became of the messages of a claim.
pub(super) struct Added {
    /// The messages that this relay cannot run, and has to release.
    pub(super) unhandled: Vec<MessageId>,
    /// The claim returned messages, and no further claim is planned. Another search is needed, because only
    /// `None` from the store proves that nothing is due.
    pub(super) may_have_more: bool,
}

impl<'r> Queues<'r> {
    pub(super) fn new(relay: &'r Relay) -> Self {
        let mut topics = BTreeMap::<_, Queue>::new();
        for (topic, name, runner) in relay.runnable_jobs() {
            let job = LimitedJob { runner: Arc::clone(runner), limit: relay.job_limits.get(name).cloned() };
            topics.entry(topic).or_default().jobs.push(job);
        }
        Self { relay, topics, search_cursor: Cursor::default(), has_just_searched: false, started: 0 }
    }

    /// Includes every topic that had nothing due in the next search.
    pub(super) fn search_all(&mut self) {
        for queue in self.topics.values_mut().filter(|it| matches!(it.due, Due::Nothing)) {
            queue.due = Due::Unknown;
        }
    }

    /// Plans no further claim until the next poll or wake-up.
    pub(super) fn wait_for_poll(&mut self) {
        for queue in self.topics.values_mut() {
            queue.due = Due::Nothing;
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        self.topics.values().any(|it| !it.ready.is_empty())
    }

    pub(super) fn running(&self) -> usize {
        self.topics.values().map(|it| it.running).sum()
    }

    fn load(&mut self, running: usize) -> Load {
        let relay = self.relay;
        let ready = self.topics.values().map(|it| it.ready.len()).sum();
        let load = Load {
            free_slots: relay.concurrency.saturating_sub(running),
            ready,
            is_next_slot_taken: false,
            is_permit_awaited: self.topics.values().any(|it| it.may_have_due_jobs() && it.awaits_permit()),
        };
        let prefetches = |queue: &mut Queue| queue.claim_limit(relay, load) > 0;
        let is_next_slot_taken =
            load.free_slots == 0 && (ready > 0 || self.topics.values_mut().any(prefetches));
        Load { is_next_slot_taken, ..load }
    }

    /// Plans the next claim. The claim's topics count as having nothing due until [`add`](Self::add) is
    /// called.
    pub(super) fn next_claim(&mut self, running: usize) -> Option<PlannedClaim> {
        let load = self.load(running);
        let relay = self.relay;
        let mut wanted = Vec::new();
        for (topic, queue) in &mut self.topics {
            let limit = queue.claim_limit(relay, load);
            if limit > 0 {
                wanted.push((topic, queue, limit));
            }
        }
        let (unknown, mut backlogs): (Vec<_>, Vec<_>) =
            wanted.into_iter().partition(|(_, queue, _)| matches!(queue.due, Due::Unknown));
        backlogs.sort_by_key(|(_, queue, _)| (queue.running + queue.ready.len(), queue.last_served));
        backlogs.truncate(1);
        let is_search = backlogs.is_empty() || !unknown.is_empty() && !self.has_just_searched;
        let wanted = if is_search { unknown } else { backlogs };
        let limit = wanted.iter().map(|(.., limit)| *limit).min()?;
        self.has_just_searched = is_search;
        let mut cursor = mem::take(&mut self.search_cursor);
        let mut topics = Vec::new();
        for (topic, queue, _) in wanted {
            if let Due::Backlog(backlog_cursor) = mem::take(&mut queue.due) {
                cursor = backlog_cursor;
            }
            topics.push(topic.clone());
        }
        let request = BatchRequest {
            skip_dead_letters: relay.skip_dead_letters,
            only_topics: Some(topics),
            ..BatchRequest::new(u32::try_from(limit).unwrap_or(u32::MAX).min(relay.batch), relay.lease)
        };
        Some(PlannedClaim { request, cursor, is_search })
    }

    /// Queues the sequences that a claim has returned, and notes which topics may have more due messages.
    pub(super) fn add(
        &mut self,
        claim: PlannedClaim,
        sequences: Vec<Vec<ClaimedMessage>>,
        start_by: Instant,
    ) -> Added {
        let PlannedClaim { request, mut cursor, is_search } = claim;
        let messages = || sequences.iter().flatten().map(ClaimedMessage::message);
        let seen: BTreeSet<_> = messages().map(|it| it.topic().to_owned()).collect();
        let is_full = messages().count() >= request.limit as usize;
        // With an empty list, the store asks for another call.
        let claims_again = sequences.is_empty() || is_full;
        self.has_just_searched &= !claims_again;
        for topic in request.only_topics.iter().flatten().filter(|_| claims_again) {
            let Some(queue) = self.topics.get_mut(topic) else { continue };
            queue.due = match (is_search, seen.contains(topic)) {
                (false, _) => Due::Backlog(mem::take(&mut cursor)),
                (true, true) => Due::Backlog(Cursor::default()),
                (true, false) => Due::Unknown,
            };
        }
        if is_search && sequences.is_empty() {
            self.search_cursor = cursor;
        }
        let mut unhandled = Vec::new();
        for sequence in sequences {
            let mut messages = VecDeque::new();
            let mut rest = sequence.into_iter();
            for claimed in rest.by_ref() {
                let Some(attempt) = self.plan_attempt(&claimed, is_full) else {
                    unhandled.push(claimed.message.id());
                    break;
                };
                messages.push_back((claimed.message, attempt));
            }
            unhandled.extend(rest.map(|claimed| claimed.message.id()));
            let sequence = Sequence { token: request.token, messages, start_by };
            if let Some(queue) = self.queue_of(&sequence) {
                queue.ready.push_back(sequence);
            }
        }
        Added { unhandled, may_have_more: !claims_again }
    }

    /// Plans the attempt for a claimed message. Returns `None` if the message is left to another relay.
    fn plan_attempt(&mut self, claimed: &ClaimedMessage, has_more: bool) -> Option<Attempt> {
        let message = &claimed.message;
        let queue = self.topics.get_mut(message.topic())?;
        let reason = match Attempt::plan(self.relay, claimed) {
            Ok(attempt) => return Some(attempt),
            Err(reason) => reason,
        };
        if self.relay.health().note_unhandled(message) {
            event::left_to_other_relays(message, reason);
        }
        // The released message goes to the end of its queue in the store. Before the topic is paused, up to a
        // batch of the messages behind it are still claimed.
        let was_seen_before = !queue.unhandled.insert(message.id());
        if was_seen_before || !has_more || queue.unhandled.len() >= self.relay.batch as usize {
            queue.unhandled.clear();
            queue.paused_until = Some(Instant::now() + TOPIC_PAUSE);
        }
        None
    }

    fn queue_of(&mut self, sequence: &Sequence) -> Option<&mut Queue> {
        self.topics.get_mut(sequence.messages.front()?.0.topic())
    }

    /// Puts the rest of a sequence at the front of its queue, after the sequence's first message has ended.
    pub(super) fn continue_sequence(&mut self, sequence: Sequence) {
        if let Some(queue) = self.queue_of(&sequence) {
            queue.ready.push_front(sequence);
        }
    }

    /// Returns the next message that could acquire its permits, and the rest of its sequence.
    pub(super) fn start_next(&mut self) -> Option<(Outgoing, Attempt, Sequence)> {
        let relay = self.relay;
        let mut queues: Vec<_> = self.topics.values_mut().filter(|it| !it.ready.is_empty()).collect();
        queues.sort_by_key(|it| (it.running, it.last_served));
        queues.into_iter().find_map(|queue| {
            let next = queue.start_next(relay)?;
            self.started += 1;
            queue.last_served = self.started;
            Some(next)
        })
    }

    /// Removes and returns the sequences that cannot start any more. With `takes_all`, returns every
    /// sequence.
    pub(super) fn take_stranded(&mut self, takes_all: bool) -> Vec<Sequence> {
        let mut stranded = Vec::new();
        for queue in self.topics.values_mut().filter(|it| !it.ready.is_empty()) {
            // A topic without a free permit is stranded if it has no running job that could free a permit.
            if takes_all || queue.awaits_permit() {
                stranded.extend(queue.ready.drain(..));
            }
            let late;
            (late, queue.ready) = queue.ready.drain(..).partition::<VecDeque<_>, _>(Sequence::is_too_late);
            stranded.extend(late);
        }
        stranded
    }

    /// Notes that a job has ended. `took` is the job's duration if it succeeded, and `None` if it failed.
    pub(super) fn note_end(&mut self, topic: &str, took: Option<Duration>) {
        let Some(queue) = self.topics.get_mut(topic) else { return };
        queue.running -= 1;
        queue.forget_old_runs();
        queue
            .quick_runs
            .extend(took.filter(|took| *took < PREFETCH_WINDOW).map(|took| Instant::now() - took));
    }
}

impl Queue {
    fn start_next(&mut self, relay: &Relay) -> Option<(Outgoing, Attempt, Sequence)> {
        let may_start = |sequence: &mut Sequence| {
            !sequence.is_too_late()
                && sequence
                    .messages
                    .front_mut()
                    .is_some_and(|(_, attempt)| attempt.try_acquire_permits(relay))
        };
        let mut sequence = self.ready.pop_front_if(may_start)?;
        let (message, attempt) = sequence.messages.pop_front()?;
        self.running += 1;
        Some((message, attempt, sequence))
    }

    fn free_permits(&self) -> usize {
        let free_for_job = |LimitedJob { runner, limit }: &LimitedJob| {
            runner.free_permits().min(limit.as_ref().map_or(usize::MAX, |it| it.available_permits()))
        };
        self.jobs.iter().map(free_for_job).min().unwrap_or_default()
    }

    fn awaits_permit(&self) -> bool {
        self.running == 0 && self.free_permits() == 0
    }

    fn may_have_due_jobs(&self) -> bool {
        !matches!(self.due, Due::Nothing) && self.paused_until.is_none_or(|until| until <= Instant::now())
    }

    fn forget_old_runs(&mut self) {
        while self.quick_runs.pop_front_if(|began| began.elapsed() > PREFETCH_WINDOW).is_some() {}
    }

    /// Returns how many jobs of this topic to claim.
    fn claim_limit(&mut self, relay: &Relay, load: Load) -> usize {
        if !self.may_have_due_jobs() {
            return 0;
        }
        self.forget_old_runs();
        let permits = self.free_permits();
        let max_ready = max_ready(relay);
        // A permit may stay taken for any length of time, so jobs are prefetched only if slots are the limit,
        // and not permits.
        let has_own_limit = permits.saturating_add(self.running) < relay.concurrency;
        // A prefetched job would take the next free permit, which another topic needs before it can claim.
        let yields_permit = permits == 0 && load.is_permit_awaited;
        let prefetch = if has_own_limit || yields_permit { 0 } else { self.quick_runs.len().min(max_ready) };
        if self.ready.len() > prefetch / 2 {
            return 0;
        }
        let waiting = (prefetch - self.ready.len()).min(max_ready.saturating_sub(load.ready));
        // A topic without a ready job claims one even if no slot is free. Otherwise the ready jobs of another
        // topic would take each slot as soon as it is free.
        let needs_fair_share =
            load.is_next_slot_taken && self.ready.is_empty() && permits > 0 && max_ready > 0;
        load.free_slots.min(permits) + waiting.max(needs_fair_share.into())
    }
}

impl Sequence {
    fn is_too_late(&self) -> bool {
        Instant::now() > self.start_by
            || self.messages.front().is_some_and(|(_, attempt)| attempt.is_too_late(false))
    }
}

/// Returns how many claimed jobs may wait for a slot, so that each job ends within the lease even if all jobs
/// hang until their timeout. Of the rounds of timeouts that fit into a lease, one belongs to the running
/// jobs, and one is spare.
fn max_ready(relay: &Relay) -> usize {
    let rounds = relay.lease.as_nanos() / relay.attempt_timeout().as_nanos().max(1);
    usize::try_from(rounds).unwrap_or(usize::MAX).saturating_sub(2).saturating_mul(relay.concurrency)
}
