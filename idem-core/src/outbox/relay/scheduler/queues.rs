//! The claimed jobs that wait for a place, by topic. It decides what to claim, and which job starts next.
//!
//! A relay claims only the jobs that can start at once, so that the others stay in their order, and free for other
//! relays. Only for a topic whose jobs end quickly does it claim ahead. The topic with the fewest running jobs gets
//! the next free place.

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
    relay::{Relay, attempt::Attempt, event, health::PAUSE},
};

/// A topic claims as many jobs ahead as have begun and ended within so long a time.
const READ_AHEAD: Duration = Duration::from_millis(200);

/// The most topics of events that a claim leaves out.
const FOREIGN_TOPICS: usize = 1000;

pub(super) struct Queues<'r> {
    relay: &'r Relay,
    topics: BTreeMap<String, Queue>,
    /// Other topics that a store has returned, because it ignores [`BatchRequest::only_topics`].
    foreign: BTreeSet<String>,
    /// The cursor of a search that has to be repeated.
    search: Cursor,
}

#[derive(Default)]
struct Queue {
    /// Names that differ only in white space have one topic.
    jobs: Vec<LimitedJob>,
    due: Due,
    ready: VecDeque<Lane>,
    running: usize,
    /// When the jobs began that have succeeded quickly.
    quick_runs: VecDeque<Instant>,
    /// The messages that only another relay can handle, since the last pause.
    left: HashSet<MessageId>,
    paused_until: Option<Instant>,
}

struct LimitedJob {
    runner: Arc<dyn JobRunner>,
    /// The permits of [`Relay::job_concurrency`].
    limit: Option<Arc<Semaphore>>,
}

/// What is known about the due messages of a topic.
#[derive(Default)]
enum Due {
    /// There were none at the last claim.
    #[default]
    Nothing,
    /// One search covers all such topics.
    Perhaps,
    /// The topic has filled a claim. It gets claims of its own, so that it does not hide the other topics.
    Backlog(Cursor),
}

/// Messages of one claim and one order key, which run one after the other.
pub(super) struct Lane {
    pub(super) token: Uuid,
    pub(super) messages: VecDeque<(Outgoing, Attempt)>,
    /// A try that began later could outlast the lease.
    start_by: Instant,
}

pub(super) struct Claim {
    pub(super) request: BatchRequest,
    pub(super) cursor: Cursor,
    /// It covers all topics that may have due jobs, and not one backlog.
    pub(super) is_search: bool,
}

/// What became of the messages of a claim.
pub(super) struct Added {
    /// Those that have to be given back.
    pub(super) left: Vec<MessageId>,
    /// The claim was not full, but only `None` says that nothing is due.
    pub(super) may_have_more: bool,
}

impl<'r> Queues<'r> {
    pub(super) fn new(relay: &'r Relay) -> Self {
        let mut topics = BTreeMap::<_, Queue>::new();
        for (topic, name, runner) in relay.own_jobs() {
            let job = LimitedJob { runner: Arc::clone(runner), limit: relay.job_limits.get(name).cloned() };
            topics.entry(topic).or_default().jobs.push(job);
        }
        Self { relay, topics, foreign: BTreeSet::new(), search: Cursor::default() }
    }

    pub(super) fn search_all(&mut self) {
        for queue in self.topics.values_mut().filter(|it| matches!(it.due, Due::Nothing)) {
            queue.due = Due::Perhaps;
        }
    }

    pub(super) fn wait_for_poll(&mut self) {
        for queue in self.topics.values_mut() {
            queue.due = Due::Nothing;
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        self.topics.values().any(|it| !it.ready.is_empty())
    }

    /// Returns the next claim. Its topics count as empty until [`add`](Self::add) is called.
    pub(super) fn next_claim(&mut self, running: usize) -> Option<Claim> {
        let free = self.relay.concurrency.saturating_sub(running);
        let ready = self.topics.values().map(|it| it.ready.len()).sum();
        let relay = self.relay;
        let mut wanted = Vec::new();
        for (topic, queue) in self.topics.iter_mut().filter(|(_, it)| !matches!(it.due, Due::Nothing)) {
            let limit = queue.claim_limit(relay, free, ready);
            if limit > 0 {
                wanted.push((topic, queue, limit));
            }
        }
        let is_search = wanted.iter().any(|(_, queue, _)| matches!(queue.due, Due::Perhaps));
        if is_search {
            wanted.retain(|(_, queue, _)| matches!(queue.due, Due::Perhaps));
        } else {
            wanted.sort_by_key(|(_, queue, _)| queue.running + queue.ready.len());
            wanted.truncate(1);
        }
        let limit = wanted.iter().map(|(.., limit)| *limit).min()?;
        let mut cursor = mem::take(&mut self.search);
        let mut topics = Vec::new();
        for (topic, queue, _) in wanted {
            if let Due::Backlog(own) = mem::take(&mut queue.due) {
                cursor = own;
            }
            topics.push(topic.clone());
        }
        let other_jobs = self.topics.keys().filter(|topic| !topics.contains(topic));
        let request = BatchRequest {
            skip_dead_letters: relay.skip_dead_letters,
            paused_topics: other_jobs.chain(&self.foreign).cloned().collect(),
            only_topics: Some(topics),
            ..BatchRequest::new(u32::try_from(limit).unwrap_or(u32::MAX).min(relay.batch), relay.lease)
        };
        Some(Claim { request, cursor, is_search })
    }

    pub(super) fn add(&mut self, claim: Claim, lanes: Vec<Vec<ClaimedMessage>>, start_by: Instant) -> Added {
        let Claim { request, mut cursor, is_search } = claim;
        let messages = || lanes.iter().flatten().map(ClaimedMessage::message);
        let seen: BTreeSet<_> = messages().map(|it| it.topic().to_owned()).collect();
        let is_full = messages().count() >= request.limit as usize;
        // An empty list asks for another call. A claim that has only events must not be repeated without a pause.
        let goes_on = lanes.is_empty() || is_full && seen.iter().any(|it| self.topics.contains_key(it));
        for topic in request.only_topics.iter().flatten().filter(|_| goes_on) {
            let Some(queue) = self.topics.get_mut(topic) else { continue };
            queue.due = match (is_search, seen.contains(topic)) {
                (false, _) => Due::Backlog(mem::take(&mut cursor)),
                (true, true) => Due::Backlog(Cursor::default()),
                (true, false) => Due::Perhaps,
            };
        }
        if is_search && lanes.is_empty() {
            self.search = cursor;
        }
        let mut left = Vec::new();
        for lane in lanes {
            let mut messages = VecDeque::new();
            let mut rest = lane.into_iter();
            for claimed in rest.by_ref() {
                let Some(attempt) = self.attempt_of(&claimed, is_full) else {
                    left.push(claimed.message.id());
                    break;
                };
                messages.push_back((claimed.message, attempt));
            }
            left.extend(rest.map(|claimed| claimed.message.id()));
            let lane = Lane { token: request.token, messages, start_by };
            if let Some(queue) = self.queue_of(&lane) {
                queue.ready.push_back(lane);
            }
        }
        Added { left, may_have_more: !goes_on }
    }

    /// Returns `None` for a message that is left to the relay's events, or to another relay.
    fn attempt_of(&mut self, claimed: &ClaimedMessage, has_more: bool) -> Option<Attempt> {
        let message = &claimed.message;
        let Some(queue) = self.topics.get_mut(message.topic()) else {
            if self.foreign.len() >= FOREIGN_TOPICS {
                self.foreign.clear();
            }
            self.foreign.insert(message.topic().to_owned());
            return None;
        };
        let lack = match Attempt::of(self.relay, claimed) {
            Ok(attempt) => return Some(attempt),
            Err(lack) => lack,
        };
        if self.relay.health().is_first_left(message) {
            event::waits(message.topic(), lack);
        }
        // It goes to the end of its queue. Before the pause, up to a batch of the messages behind it get their turn.
        let has_come_round = !queue.left.insert(message.id());
        if has_come_round || !has_more || queue.left.len() >= self.relay.batch as usize {
            queue.left.clear();
            queue.paused_until = Some(Instant::now() + PAUSE);
        }
        None
    }

    fn queue_of(&mut self, lane: &Lane) -> Option<&mut Queue> {
        self.topics.get_mut(lane.messages.front()?.0.topic())
    }

    /// Puts a lane back, after its first message has ended.
    pub(super) fn continue_lane(&mut self, lane: Lane) {
        if let Some(queue) = self.queue_of(&lane) {
            queue.ready.push_front(lane);
        }
    }

    /// Returns the next message that has its permits, and the rest of its lane.
    pub(super) fn start_next(&mut self) -> Option<(Outgoing, Attempt, Lane)> {
        let relay = self.relay;
        let mut queues: Vec<_> = self.topics.values_mut().filter(|it| !it.ready.is_empty()).collect();
        // Among equals, the oldest claim comes first.
        queues.sort_by_key(|it| (it.running, it.ready.front().map(|lane| lane.start_by)));
        queues.into_iter().find_map(|queue| queue.start_next(relay))
    }

    /// Takes out the lanes that cannot start any more, or all of them.
    pub(super) fn take_stranded(&mut self, takes_all: bool) -> Vec<Lane> {
        let mut stranded = Vec::new();
        for queue in self.topics.values_mut().filter(|it| !it.ready.is_empty()) {
            // No job of this topic is about to free a permit.
            if takes_all || queue.running == 0 && queue.free_permits() == 0 {
                stranded.extend(queue.ready.drain(..));
            }
            let late;
            (late, queue.ready) = queue.ready.drain(..).partition::<VecDeque<_>, _>(Lane::is_too_late);
            stranded.extend(late);
        }
        stranded
    }

    /// `took` is the time of a job that has succeeded.
    pub(super) fn note_end(&mut self, topic: &str, took: Option<Duration>) {
        let Some(queue) = self.topics.get_mut(topic) else { return };
        queue.running -= 1;
        queue.forget_old_runs();
        queue.quick_runs.extend(took.filter(|took| *took < READ_AHEAD).map(|took| Instant::now() - took));
    }
}

impl Queue {
    fn start_next(&mut self, relay: &Relay) -> Option<(Outgoing, Attempt, Lane)> {
        let may_start = |lane: &mut Lane| {
            !lane.is_too_late() && lane.messages.front_mut().is_some_and(|(_, attempt)| attempt.admit(relay))
        };
        let mut lane = self.ready.pop_front_if(may_start)?;
        let (message, attempt) = lane.messages.pop_front()?;
        self.running += 1;
        Some((message, attempt, lane))
    }

    fn free_permits(&self) -> usize {
        let of_job = |LimitedJob { runner, limit }: &LimitedJob| {
            runner.free_permits().min(limit.as_ref().map_or(usize::MAX, |it| it.available_permits()))
        };
        self.jobs.iter().map(of_job).min().unwrap_or_default()
    }

    fn forget_old_runs(&mut self) {
        while self.quick_runs.pop_front_if(|began| began.elapsed() > READ_AHEAD).is_some() {}
    }

    /// Returns how many jobs to claim, if `free` places are free and `ready` jobs of all topics wait for one.
    fn claim_limit(&mut self, relay: &Relay, free: usize, ready: usize) -> usize {
        if self.paused_until.is_some_and(|until| Instant::now() < until) {
            return 0;
        }
        self.forget_old_runs();
        let permits = self.free_permits();
        let most_ready = most_ready(relay);
        // A permit may stay taken for any time, so only places are waited for.
        let has_own_limit = permits.saturating_add(self.running) < relay.concurrency;
        let ahead = if has_own_limit { 0 } else { self.quick_runs.len().min(most_ready) };
        if self.ready.len() > ahead / 2 {
            return 0;
        }
        let waiting = (ahead - self.ready.len()).min(most_ready.saturating_sub(ready));
        // Otherwise the ready jobs of another topic would take each place as soon as it is free.
        let needs_turn = free == 0 && ready > 0 && self.ready.is_empty() && permits > 0 && most_ready > 0;
        free.min(permits) + waiting.max(needs_turn.into())
    }
}

impl Lane {
    fn is_too_late(&self) -> bool {
        Instant::now() > self.start_by
            || self.messages.front().is_some_and(|(_, attempt)| attempt.is_too_late(false))
    }
}

/// Returns how many claimed jobs may wait for a place, so that each ends within the lease even if all of them hang.
/// Of the rounds that fit into a lease, one is that of the running jobs, and one is spare.
fn most_ready(relay: &Relay) -> usize {
    let rounds = relay.lease.as_nanos() / relay.wait().as_nanos().max(1);
    usize::try_from(rounds).unwrap_or(usize::MAX).saturating_sub(2).saturating_mul(relay.concurrency)
}
