//! Tests for stores with an outbox. Implement [`OutboxHarness`], and name it in [`outbox!`](crate::outbox!).

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::future::join_all;
use idem_core::{
    BoxError,
    error::Invalid,
    outbox::{
        BatchRequest, Cursor, Message, MessageId, OutboxStore, Outgoing, Publisher, Relay, RelayReport,
    },
};

use crate::{Harness, suite};

/// Longer than every lease and backoff of a relay.
const HOUR: Duration = Duration::from_hours(1);

/// A store with an outbox. [`Harness::elapse`] also ages its messages.
#[async_trait]
pub trait OutboxHarness: Harness {
    /// The type of the store.
    type Store: OutboxStore;

    /// The store under test.
    fn outbox_store(&self) -> Self::Store;

    /// Adds the messages in one transaction, which commits or rolls back, and returns their ids.
    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId>;
}

suite::group! { ($) outbox, OutboxHarness, H::start;
    outbox_publishes_what_is_committed "a committed message is published byte for byte, and no other"
    outbox_lease_holds_others_off "a claimed message and its order key go to another relay only after the lease"
    outbox_fences_a_replaced_relay "a relay whose messages another one has claimed changes nothing"
    outbox_relays_share_the_work "relays at the same time publish each message once, and each order key in order"
    outbox_failure_stops_its_key "a failed message is tried again before later ones of its key, and stops no other"
    outbox_dead_letter_waits "a dead letter stops its key until it is retried, discarded or skipped"
    outbox_failing_topic_stops_no_other "one pass reaches a healthy topic behind one that fails"
    outbox_abandoned_message_dies "a message whose relays all die becomes a dead letter"
    outbox_keeps_published_messages "a published message can be emitted again until a sweep after its time"
}

/// Fails the topic `full`, refuses the topic `bad` for good, and takes everything once it is well.
#[derive(Clone, Debug, Default)]
struct Broker {
    is_well: bool,
    log: Arc<Mutex<Vec<Outgoing>>>,
}

#[async_trait]
impl Publisher for Broker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        tokio::task::yield_now().await;
        match (message.topic(), self.is_well) {
            ("full", false) => return Err("the stream is full".into()),
            ("bad", false) => return Err(Invalid::new("message", "smaller").into()),
            _ => self.log.lock().unwrap_or_else(PoisonError::into_inner).push(message.clone()),
        }
        Ok(())
    }
}

impl Broker {
    fn well() -> Self {
        Self { is_well: true, ..Self::default() }
    }

    fn relay(&self, harness: &impl OutboxHarness) -> Relay {
        Relay::new(harness.outbox_store(), self.clone())
    }

    fn log(&self) -> Vec<Outgoing> {
        self.log.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn ids(&self) -> Vec<MessageId> {
        self.log().iter().map(Outgoing::id).collect()
    }
}

fn message(topic: &str, key: &str) -> Message {
    Message::json(topic, key).and_then(|it| it.ordered_by(key)).expect("a message")
}

/// Commits messages with these topics and order keys.
async fn add<const N: usize>(harness: &impl OutboxHarness, all: [(&str, &str); N]) -> [MessageId; N] {
    let messages = all.map(|(topic, key)| message(topic, key)).to_vec();
    harness.add(messages, true).await.try_into().expect("an id for each message")
}

async fn pass(relay: Relay) -> RelayReport {
    relay.pass().await.expect("a pass")
}

/// Claims one message, like a relay that then stops.
async fn claim(harness: &impl OutboxHarness) -> BatchRequest {
    let request = BatchRequest::new(1, HOUR / 2);
    let claimed = harness.outbox_store().claim_messages(&request, &mut Cursor::default()).await;
    assert_eq!(claimed.expect("a claim").map(|it| it.len()), Some(1), "claimed messages");
    request
}

async fn outbox_publishes_what_is_committed(harness: &impl OutboxHarness) {
    harness.add(vec![message("undone", "k")], false).await;
    for payload in [(0..=u8::MAX).collect(), Vec::new()] {
        let message = Message::new("t", "a/b; c=1", payload.clone())
            .and_then(|it| it.header("b", &b"\0\xff"[..])?.header("a", ""));
        let ids = harness.add(vec![message.expect("a message")], true).await;
        let sent = Outgoing::new(*ids.first().expect("an id"), "t", "a/b; c=1", payload);
        let broker = Broker::well();
        pass(broker.relay(harness)).await;
        assert_eq!(broker.log(), [sent.header("b", &b"\0\xff"[..]).header("a", "")]);
        harness.elapse(HOUR).await;
    }
}

async fn outbox_lease_holds_others_off(harness: &impl OutboxHarness) {
    let [first, second, beside] = add(harness, [("t", "k"), ("t", "k"), ("t", "l")]).await;
    let broker = Broker::well();
    claim(harness).await;
    assert_eq!(harness.outbox_store().emit_again(&[first]).await.expect("a write"), 1);
    pass(broker.relay(harness)).await;
    assert_eq!(broker.ids(), [beside]);
    harness.elapse(HOUR).await;
    let depth = harness.outbox_store().outbox_depth().await.expect("a read");
    assert!(depth.waiting == 2 && depth.oldest >= HOUR, "{depth:?}");
    pass(broker.relay(harness)).await;
    assert_eq!(broker.ids(), [beside, first, second]);
}

async fn outbox_fences_a_replaced_relay(harness: &impl OutboxHarness) {
    let (ids, store) = (add(harness, [("t", "k")]).await, harness.outbox_store());
    let old = claim(harness).await.token;
    harness.elapse(HOUR).await;
    let new = claim(harness).await.token;
    for keep in [Duration::ZERO, HOUR] {
        assert_eq!(store.mark_published(old, &ids, keep).await.expect("a write"), 0);
    }
    assert_eq!(store.release_messages(old, &ids).await.expect("a write"), 0);
    assert_eq!(store.mark_published(new, &ids, HOUR).await.expect("a write"), 1);
}

async fn outbox_relays_share_the_work(harness: &impl OutboxHarness) {
    let keys = ["a", "b", "c", "d", "e"];
    let ids = harness.add(keys.repeat(20).iter().map(|key| message("t", key)).collect(), true).await;
    let broker = Broker::well();
    join_all((0..4).map(|_| pass(broker.relay(harness).batch(3)))).await;
    pass(broker.relay(harness)).await;
    let log = broker.log();
    for (place, key) in keys.into_iter().enumerate() {
        let seen = log.iter().filter(|it| it.order_key() == Some(key)).map(Outgoing::id);
        assert!(seen.eq(ids.iter().skip(place).step_by(keys.len()).copied()), "the order of {key}");
    }
}

async fn outbox_failure_stops_its_key(harness: &impl OutboxHarness) {
    let [failed, behind, beside] = add(harness, [("full", "k"), ("t", "k"), ("t", "l")]).await;
    let (ill, well) = (Broker::default(), Broker::well());
    pass(ill.relay(harness)).await;
    assert_eq!(ill.ids(), [beside]);
    harness.elapse(HOUR).await;
    pass(well.relay(harness)).await;
    let tries: Vec<_> = well.log().iter().map(|it| (it.id(), it.tries())).collect();
    assert_eq!(tries, [(failed, 1), (behind, 0)]);
}

async fn outbox_dead_letter_waits(harness: &impl OutboxHarness) {
    let all = [("bad", "a"), ("t", "a"), ("bad", "b"), ("t", "b"), ("bad", "c"), ("t", "c")];
    let [retried, a, discarded, b, skipped, c] = add(harness, all).await;
    let (store, broker) = (harness.outbox_store(), Broker::well());
    assert_eq!(pass(Broker::default().relay(harness)).await.dead, 3);
    harness.elapse(HOUR).await;
    assert_eq!(pass(broker.relay(harness)).await.claimed, 0);
    assert_eq!(store.outbox_depth().await.expect("a read").dead, 3);
    assert_eq!(store.retry_dead_letters(&[retried, a]).await.expect("a write"), 1);
    pass(broker.relay(harness)).await;
    assert_eq!(store.discard_dead_letters(&[discarded, b]).await.expect("a write"), 1);
    pass(broker.relay(harness)).await;
    pass(broker.relay(harness).skip_dead_letters()).await;
    assert_eq!(broker.ids(), [retried, a, b, c]);
    let dead = store.dead_letters(10).await.expect("a read");
    let dead: Vec<_> = dead.iter().map(|it| (it.id, &*it.topic, it.tries, &*it.error)).collect();
    assert_eq!(dead, [(skipped, "bad", 1, "message must be smaller")]);
}

async fn outbox_failing_topic_stops_no_other(harness: &impl OutboxHarness) {
    harness.add((0..300).map(|n| message("full", &n.to_string())).collect(), true).await;
    let [_behind, healthy] = add(harness, [("t", "299"), ("t", "k")]).await;
    let broker = Broker::default();
    pass(broker.relay(harness).batch(1)).await;
    assert_eq!(broker.ids(), [healthy]);
}

async fn outbox_abandoned_message_dies(harness: &impl OutboxHarness) {
    add(harness, [("t", "k")]).await;
    for _ in 0..2 {
        claim(harness).await;
        harness.elapse(HOUR).await;
    }
    let report = pass(Broker::well().relay(harness).max_tries(2)).await;
    assert_eq!((report.published, report.dead), (0, 1));
}

async fn outbox_keeps_published_messages(harness: &impl OutboxHarness) {
    let (ids, store, broker) = (add(harness, [("t", "k")]).await, harness.outbox_store(), Broker::well());
    for (hours, kept) in [(1, 1), (2, 0)] {
        pass(broker.relay(harness).keep(2 * HOUR)).await;
        harness.elapse(hours * HOUR).await;
        harness.store().sweep(100).await.expect("a sweep");
        assert_eq!(store.emit_again(&ids).await.expect("a write"), kept);
    }
    assert_eq!(broker.ids(), ids.repeat(2));
    let ids = add(harness, [("t", "k")]).await;
    pass(broker.relay(harness).keep(Duration::ZERO)).await;
    assert_eq!(store.emit_again(&ids).await.expect("a write"), 0);
}
