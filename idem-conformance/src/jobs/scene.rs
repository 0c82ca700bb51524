//! The store of one case, and the steps that many cases share.

use std::{
    mem::take,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use idem_core::{
    Delayed, Engine, Fingerprint, Job, JobName, KeyId,
    admin::{Admin, Search},
    error::{StoreError, StoreErrorKind},
    outbox::{
        BatchRequest, Cursor, Depth, FailedMessage, Message, MessageId, OutboxStore, Outgoing, Publisher,
        Relay,
    },
    store::{Claim, ClaimOutcome, ClaimRequest},
};

use super::harness::{Hooks, JobHarness};
use crate::{
    bench::PATIENCE,
    bench::{LEASE, RETENTION},
    panics::lock,
    trail::Trail,
};

pub(super) const HOUR: Duration = Duration::from_hours(1);
pub(super) const DAY: Duration = Duration::from_hours(24);
pub(super) const WEEK: Duration = Duration::from_hours(7 * 24);
/// The tolerance for times. No case runs so long, so the speed of the machine decides nothing.
pub(super) const SLACK: Duration = PATIENCE;
/// A store that returns so many empty batches in a row would keep a relay busy for ever.
const MAX_EMPTY_BATCHES: usize = 100;

pub(super) struct Scene {
    pub(super) hooks: Arc<dyn Hooks>,
    pub(super) keys: Arc<dyn Admin>,
    pub(super) outbox: Arc<dyn OutboxStore>,
    pub(super) engine: Engine,
    /// A job that notes each of its runs, and whose key is its input.
    pub(super) payout: Job<u32, u32>,
    pub(super) name: JobName<u32, u32, Delayed>,
    runs: Arc<Mutex<Vec<u32>>>,
    search: Option<Arc<dyn Search>>,
    skipped: Mutex<Vec<&'static str>>,
}

impl Scene {
    pub(super) fn of(harness: impl JobHarness) -> Self {
        Self::new(harness.store(), Arc::new(harness.outbox_store()), harness.job_store(), Arc::new(harness))
    }

    fn new(
        keys: Arc<dyn Admin>,
        outbox: Arc<dyn OutboxStore>,
        search: Option<Arc<dyn Search>>,
        hooks: Arc<dyn Hooks>,
    ) -> Self {
        let engine = Engine::new(Arc::clone(&keys));
        let runs = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&runs);
        let name = JobName::new("payout").longest_delay(500 * DAY);
        let payout = name.job(&engine, noted, async |_, noted, number| {
            lock(&noted).push(number);
            Ok(number)
        });
        Self { hooks, keys, outbox, engine, payout, name, runs, search, skipped: Mutex::default() }
    }

    /// Says that a check is left out, or fails if the harness does not allow that.
    pub(super) fn skip(&self, ability: &'static str) {
        assert!(self.hooks.may_lack(ability), "`{ability}` is missing or has no effect, against `may_lack`");
        Trail::current().say(&format!("skipped, since the store or its harness lacks `{ability}`"));
        lock(&self.skipped).push(ability);
    }

    pub(super) fn skipped(&self) -> Vec<&'static str> {
        lock(&self.skipped).clone()
    }

    /// Returns the result of an optional method, or skips if the store lacks the method.
    pub(super) fn optional<T>(&self, method: &'static str, result: Result<T, StoreError>) -> Option<T> {
        if result.as_ref().is_err_and(|error| error.kind() == StoreErrorKind::Invalid) {
            self.skip(method);
            return None;
        }
        Some(result.expect(method))
    }

    pub(super) fn search(&self) -> Option<&dyn Search> {
        if self.search.is_none() {
            self.skip("job_store");
        }
        self.search.as_deref()
    }

    pub(super) async fn elapse(&self, by: Duration) {
        self.hooks.elapse(by).await;
    }

    pub(super) fn job(&self, number: u32) -> Message {
        self.name.message(number, number).expect("a message")
    }

    /// Call it before any time has elapsed, since a harness may move its clock or the stored times.
    pub(super) fn delayed(&self, number: u32, delay: Duration) -> Message {
        self.name.message_at(number, number, time_of_day() + delay).expect("a message")
    }

    pub(super) async fn add<const N: usize>(&self, messages: [Message; N]) -> [MessageId; N] {
        self.hooks.add(messages.into(), true).await.try_into().expect("an id for each message")
    }

    pub(super) async fn add_jobs(&self, count: u32) -> Vec<MessageId> {
        self.hooks.add((0..count).map(|number| self.job(number)).collect(), true).await
    }

    /// Returns the next batch that is not empty.
    pub(super) async fn batch(&self, request: &BatchRequest, cursor: &mut Cursor) -> Option<Vec<Outgoing>> {
        for _ in 0..MAX_EMPTY_BATCHES {
            let batch = self.outbox.claim_messages(request, cursor).await.expect("a claim")?;
            assert!(batch.len() <= request.limit as usize, "a batch has more messages than its `limit`");
            if !batch.is_empty() {
                return Some(batch.iter().map(|it| it.message().clone()).collect());
            }
        }
        panic!("claims return empty lists without end; they must reach what is due, or return `None`");
    }

    /// Claims all that is due, under one token.
    pub(super) async fn claim(&self, request: &BatchRequest) -> Vec<Outgoing> {
        let mut cursor = Cursor::default();
        let mut claimed: Vec<Outgoing> = Vec::new();
        while let Some(batch) = self.batch(request, &mut cursor).await {
            let is_again = batch.iter().any(|new| claimed.iter().any(|old| old.id() == new.id()));
            assert!(!is_again, "a message is claimed again during its lease");
            claimed.extend(batch);
        }
        claimed
    }

    /// Claims all that is due for an hour, and returns the request with its token.
    pub(super) async fn hold(&self) -> BatchRequest {
        let request = any_topic();
        self.claim(&request).await;
        request
    }

    /// Claims and publishes batch after batch, like one pass of a relay.
    pub(super) async fn drain(&self, request: &BatchRequest) -> Vec<MessageId> {
        let mut cursor = Cursor::default();
        let mut published = Vec::new();
        while let Some(batch) = self.batch(request, &mut cursor).await {
            let batch = ids(&batch);
            assert!(batch.iter().all(|id| !published.contains(id)), "a published message is claimed again");
            self.publish(request, &batch).await;
            published.extend(batch);
        }
        published
    }

    /// Checks that a pass gets exactly these messages, in any order.
    pub(super) async fn drains(&self, request: &BatchRequest, expected: &[MessageId], rule: &str) {
        assert_eq!(sorted(&self.drain(request).await), sorted(expected), "{rule}");
    }

    /// Marks messages as published, and keeps them for a day.
    pub(super) async fn publish(&self, claim: &BatchRequest, ids: &[MessageId]) {
        let count = self.outbox.mark_published(claim.token, ids, DAY).await.expect("a write");
        assert_eq!(count, ids.len() as u64, "`mark_published` counts the messages that its token holds");
    }

    pub(super) async fn fail(&self, claim: &BatchRequest, failures: &[FailedMessage]) {
        let marked = self.outbox.mark_failed(claim.token, failures).await.expect("a write");
        assert_eq!(marked.len(), failures.len(), "`mark_failed` returns the messages that its token holds");
    }

    pub(super) async fn release(&self, claim: &BatchRequest, ids: &[MessageId]) {
        let count = self.outbox.release_messages(claim.token, ids).await.expect("a write");
        assert_eq!(count, ids.len() as u64, "`release_messages` counts the messages that its token holds");
    }

    pub(super) async fn depth(&self) -> Depth {
        self.outbox.outbox_depth().await.expect("a read")
    }

    pub(super) fn relay(&self) -> Relay {
        patient(Relay::without_publisher(Arc::clone(&self.outbox))).job(&self.payout)
    }

    pub(super) fn relay_to(&self, publisher: impl Publisher) -> Relay {
        patient(Relay::new(Arc::clone(&self.outbox), publisher)).job(&self.payout)
    }

    /// Returns the inputs of the runs since the last call, in their order.
    pub(super) fn take_runs(&self) -> Vec<u32> {
        take(&mut lock(&self.runs))
    }

    /// Checks that a pass of a real relay runs exactly these jobs, in any order.
    pub(super) async fn runs(&self, expected: &[u32], rule: &str) {
        self.relay().pass().await.expect("a pass");
        assert_eq!(sorted(&self.take_runs()), expected, "{rule}");
    }

    pub(super) async fn claim_key(&self, id: KeyId) -> Claim {
        let outcome = self.keys.claim(&request(id)).await.expect("a claim");
        let ClaimOutcome::Claimed(claim) = outcome else { panic!("a new key is not free: {outcome:?}") };
        claim
    }
}

pub(super) fn request(id: KeyId) -> ClaimRequest {
    ClaimRequest::new(id, Fingerprint::of("jobs").finish(), LEASE, RETENTION).expect("valid")
}

/// Gives a relay time limits that no slow machine reaches.
pub(super) fn patient(relay: Relay) -> Relay {
    relay.lease(HOUR / 2).within(HOUR / 4)
}

#[expect(clippy::disallowed_methods, reason = "a delayed job names a time of day")]
pub(super) fn time_of_day() -> SystemTime {
    SystemTime::now()
}

pub(super) fn any_topic() -> BatchRequest {
    BatchRequest::new(10_000, HOUR)
}

/// The limit is 1, so that a store which filters after its limit gets nowhere.
pub(super) fn only(topics: &[&str]) -> BatchRequest {
    let mut request = BatchRequest::new(1, HOUR);
    request.only_topics = Some(topics.iter().map(ToString::to_string).collect());
    request
}

pub(super) fn event(topic: &str) -> Message {
    Message::json(topic, "an event").expect("a message")
}

pub(super) fn ordered(topic: &str, key: &str) -> Message {
    event(topic).ordered_by(key).expect("an order key")
}

pub(super) fn failure(id: MessageId, tries: u32, retry_after: Duration) -> FailedMessage {
    FailedMessage::new(id, error_of(id), tries, retry_after)
}

pub(super) fn last_failure(id: MessageId, tries: u32) -> FailedMessage {
    let mut failure = failure(id, tries, Duration::ZERO);
    failure.is_dead = true;
    failure
}

pub(super) fn error_of(id: MessageId) -> String {
    format!("'{id}' has failed")
}

pub(super) fn ids(messages: &[Outgoing]) -> Vec<MessageId> {
    messages.iter().map(Outgoing::id).collect()
}

pub(super) fn tries(messages: &[Outgoing]) -> Vec<(MessageId, u32)> {
    messages.iter().map(|it| (it.id(), it.tries())).collect()
}

pub(super) fn unknown_id() -> MessageId {
    event("unknown").random_id().expect("an id")
}

pub(super) fn sorted<T: Clone + Ord>(items: &[T]) -> Vec<T> {
    let mut items = items.to_vec();
    items.sort();
    items
}

pub(super) fn assert_about(seen: Duration, expected: Duration, rule: &str) {
    assert!(seen.abs_diff(expected) < SLACK, "{rule}: {seen:?} in place of {expected:?}");
}
