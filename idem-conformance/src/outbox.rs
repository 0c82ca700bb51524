//! Tests for stores with an outbox. Implement [`OutboxHarness`], and name it in [`outbox!`](crate::outbox!).

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::future::join_all;
use idem_core::{
    BoxError,
    error::Invalid,
    outbox::{
        BatchRequest, Cursor, MAX_MESSAGE, Message, MessageId, OutboxStore, Outgoing, Publisher, Relay,
        RelayReport,
    },
};
use tokio::sync::Barrier;

use crate::{
    Harness,
    bench::{MARGIN, similar_names},
    panics::lock,
    suite::group,
    trail::shown,
};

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

group! { ($) outbox, OutboxHarness, H::start;
    outbox_publishes_what_is_committed "a committed message is published byte for byte, and no other"
    outbox_lease_holds_others_off "a claimed message and its order key go to another relay only after the lease"
    outbox_fences_a_replaced_relay "a relay whose messages another one has claimed changes nothing"
    outbox_relays_share_the_work "relays at the same time publish each message once, and each order key in order"
    outbox_failure_stops_its_key "a failed message is tried again before later ones of its key, and stops no other"
    outbox_dead_letter_waits "a dead letter stops its key until it is retried, discarded or skipped"
    outbox_failing_topic_stops_no_other "one pass reaches a healthy topic behind one that fails"
    outbox_abandoned_message_dies "a message whose relays all die becomes a dead letter"
    outbox_keeps_published_messages "a published message can be emitted again until a sweep after its time"
    outbox_keeps_the_largest_message "a message of 1 MiB with names of 255 bytes is published whole"
    outbox_keeps_the_longest_error "a dead letter keeps an error of 1000 bytes"
    outbox_compares_bytes "order keys that differ in any byte do not hold each other up"
    outbox_fences_a_late_failure "a replaced relay cannot record a failure"
    outbox_changes_only_named_messages "a write changes the messages that it names, and no others"
    outbox_waits_for_the_backoff "a failed message and its order key wait for `retry_after`"
    outbox_paused_topic_stops_its_key "a message of a paused topic holds up the later ones of its order key"
    outbox_resets_the_tries "a message that is retried or emitted again starts with 0 tries"
    outbox_sweep_leaves_the_unpublished "a sweep deletes no unpublished message, however old"
}

/// Fails the topic `full`, refuses `bad` and `wordy` for good, and takes everything once it is well.
#[derive(Clone, Debug, Default)]
struct Broker {
    is_well: bool,
    /// Is passed twice before a message is answered.
    gate: Option<Arc<Barrier>>,
    log: Arc<Mutex<Vec<Outgoing>>>,
}

#[async_trait]
impl Publisher for Broker {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        tokio::task::yield_now().await;
        if let Some(gate) = &self.gate {
            gate.wait().await;
            gate.wait().await;
        }
        match (message.topic(), self.is_well) {
            ("full", false) => return Err("the stream is full".into()),
            ("wordy", false) => return Err(longest_error().into()),
            ("bad", false) => return Err(Invalid::new("message", "smaller").into()),
            _ => lock(&self.log).push(message.clone()),
        }
        Ok(())
    }
}

impl Broker {
    fn well() -> Self {
        Self { is_well: true, ..Self::default() }
    }

    fn relay(&self, harness: &impl OutboxHarness) -> Relay {
        Relay::new(harness.outbox_store(), self.clone()).lease(HOUR / 2).within(HOUR / 4)
    }

    fn log(&self) -> Vec<Outgoing> {
        lock(&self.log).clone()
    }

    fn ids(&self) -> Vec<MessageId> {
        self.log().iter().map(Outgoing::id).collect()
    }
}

/// Its text has 1000 bytes.
fn longest_error() -> Invalid {
    Invalid::new("\u{1f4b6}", str::from_utf8(&[b'.'; 987]).expect("text"))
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

/// The messages that one pass gives to a healthy broker.
async fn published(harness: &impl OutboxHarness) -> Vec<Outgoing> {
    let broker = Broker::well();
    pass(broker.relay(harness)).await;
    broker.log()
}

async fn publishes(harness: &impl OutboxHarness, ids: &[MessageId], rule: &str) {
    assert_eq!(published(harness).await.iter().map(Outgoing::id).collect::<Vec<_>>(), ids, "{rule}");
}

/// Adds a message, which must be the only one to be published, with each field as it was.
async fn round_trip(harness: &impl OutboxHarness, message: Result<Message, Invalid>) {
    let sent = message.expect("a message");
    let ids = harness.add(vec![sent.clone()], true).await;
    let log = published(harness).await;
    let dead = harness.outbox_store().dead_letters(1).await.expect("a read");
    assert!(dead.is_empty(), "{sent:?} is cut or changed: {dead:?}");
    let [got] = &log[..] else { panic!("{sent:?} is committed, and the relay has published {log:?}") };
    assert_eq!((vec![got.id()], got.tries()), (ids, 0), "the id and the tries");
    assert_eq!(got.topic(), sent.topic(), "the topic is cut or changed");
    assert_eq!(got.content_type(), sent.content_type(), "the content type is cut or changed");
    assert_eq!(got.order_key(), sent.order_key(), "the order key is cut or changed");
    assert!(sent.headers().eq(got.headers()), "the headers of {sent:?} are cut or changed");
    assert!(sent.payload().eq(got.payload()), "the payload of {sent:?} is cut or changed: {got:?}");
    harness.elapse(HOUR).await;
}

/// Claims one message, like a relay that then stops.
async fn claim(harness: &impl OutboxHarness) -> BatchRequest {
    let request = BatchRequest::new(1, HOUR / 2);
    let claimed = harness.outbox_store().claim_messages(&request, &mut Cursor::default()).await;
    assert_eq!(claimed.expect("a claim").map(|it| it.len()), Some(1), "claimed messages");
    request
}

/// Claims all that is due, under one token.
async fn claim_all(harness: &impl OutboxHarness, request: &BatchRequest) -> Vec<MessageId> {
    let (store, mut cursor, mut ids) = (harness.outbox_store(), Cursor::default(), Vec::new());
    while let Some(batch) = store.claim_messages(request, &mut cursor).await.expect("a claim") {
        ids.extend(batch.iter().map(|it| it.message().id()));
    }
    ids
}

async fn outbox_publishes_what_is_committed(harness: &impl OutboxHarness) {
    harness.add(vec![message("undone", "k")], false).await;
    for payload in [(0..=u8::MAX).collect(), Vec::new()] {
        let message = Message::new("t", "a/b; c=1", payload)
            .and_then(|it| it.header("b", &b"\0\xff"[..])?.header("a", ""));
        round_trip(harness, message).await;
    }
}

async fn outbox_lease_holds_others_off(harness: &impl OutboxHarness) {
    let [first, second, beside] = add(harness, [("t", "k"), ("t", "k"), ("t", "l")]).await;
    // A lease counts from the claim, however long the message has waited.
    harness.elapse(HOUR).await;
    let lease = claim(harness).await.lease;
    assert_eq!(harness.outbox_store().emit_again(&[first]).await.expect("a write"), 1, "messages that exist");
    harness.elapse(lease.saturating_sub(2 * MARGIN)).await;
    publishes(harness, &[beside], "during the lease, only the other order key is due").await;
    harness.elapse(HOUR).await;
    let depth = harness.outbox_store().outbox_depth().await.expect("a read");
    assert!(depth.waiting == 2 && depth.oldest >= HOUR, "two have waited for over an hour: {depth:?}");
    publishes(harness, &[first, second], "after the lease, both are due in their order").await;
}

async fn outbox_fences_a_replaced_relay(harness: &impl OutboxHarness) {
    let (ids, store) = (add(harness, [("t", "k")]).await, harness.outbox_store());
    let old = claim(harness).await.token;
    harness.elapse(HOUR).await;
    let new = claim(harness).await.token;
    for keep in [Duration::ZERO, HOUR] {
        assert_eq!(store.mark_published(old, &ids, keep).await.expect("a write"), 0, "marked by the old");
    }
    assert_eq!(store.release_messages(old, &ids).await.expect("a write"), 0, "released by the old");
    assert_eq!(store.mark_published(new, &ids, HOUR).await.expect("a write"), 1, "marked by the new");
}

async fn outbox_relays_share_the_work(harness: &impl OutboxHarness) {
    let keys = ["a", "b", "c", "d", "e"];
    let ids = harness.add(keys.repeat(20).iter().map(|key| message("t", key)).collect(), true).await;
    harness.add(vec![Message::json("t", "no order key").expect("a message"); 20], true).await;
    let broker = Broker::well();
    join_all((0..4).map(|_| pass(broker.relay(harness).batch(3)))).await;
    pass(broker.relay(harness)).await;
    let log = broker.log();
    assert_eq!(log.len(), 120, "messages are lost or published twice");
    for (place, key) in keys.into_iter().enumerate() {
        let seen = log.iter().filter(|it| it.order_key() == Some(key)).map(Outgoing::id);
        assert!(seen.eq(ids.iter().skip(place).step_by(keys.len()).copied()), "the order of {key}");
    }
}

async fn outbox_failure_stops_its_key(harness: &impl OutboxHarness) {
    let [failed, behind, beside] = add(harness, [("full", "k"), ("t", "k"), ("t", "l")]).await;
    let ill = Broker::default();
    pass(ill.relay(harness)).await;
    assert_eq!(ill.ids(), [beside], "only the other order key is published");
    harness.elapse(HOUR).await;
    let tries: Vec<_> = published(harness).await.iter().map(|it| (it.id(), it.tries())).collect();
    assert_eq!(tries, [(failed, 1), (behind, 0)], "a failure counts as a try, and a release does not");
}

async fn outbox_dead_letter_waits(harness: &impl OutboxHarness) {
    let all = [("bad", "a"), ("t", "a"), ("bad", "b"), ("t", "b"), ("bad", "c"), ("t", "c")];
    let [retried, a, discarded, b, skipped, c] = add(harness, all).await;
    let (store, broker) = (harness.outbox_store(), Broker::well());
    assert_eq!(pass(Broker::default().relay(harness)).await.dead, 3, "new dead letters");
    harness.elapse(HOUR).await;
    assert_eq!(pass(broker.relay(harness)).await.claimed, 0, "dead letters and those behind them wait");
    assert_eq!(store.outbox_depth().await.expect("a read").dead, 3, "dead letters in the depth");
    assert_eq!(store.retry_dead_letters(&[retried, a]).await.expect("a write"), 1, "only one is dead");
    pass(broker.relay(harness)).await;
    assert_eq!(store.discard_dead_letters(&[discarded, b]).await.expect("a write"), 1, "only one is dead");
    pass(broker.relay(harness)).await;
    pass(broker.relay(harness).skip_dead_letters()).await;
    assert_eq!(broker.ids(), [retried, a, b, c], "published after a retry, a discard and a skip");
    let dead = store.dead_letters(10).await.expect("a read");
    let dead: Vec<_> = dead.iter().map(|it| (it.id, &*it.topic, it.tries, &*it.error)).collect();
    assert_eq!(dead, [(skipped, "bad", 1, "message must be smaller")], "the skipped dead letter stays");
}

async fn outbox_failing_topic_stops_no_other(harness: &impl OutboxHarness) {
    harness.add((0..300).map(|n| message("full", &n.to_string())).collect(), true).await;
    let [_behind, healthy] = add(harness, [("t", "299"), ("t", "k")]).await;
    let broker = Broker::default();
    pass(broker.relay(harness).batch(1)).await;
    assert_eq!(broker.ids(), [healthy], "only the message with a healthy topic and order key is published");
}

async fn outbox_abandoned_message_dies(harness: &impl OutboxHarness) {
    add(harness, [("t", "k")]).await;
    for _ in 0..2 {
        claim(harness).await;
        harness.elapse(HOUR).await;
    }
    let report = pass(Broker::well().relay(harness).max_tries(2)).await;
    assert_eq!((report.published, report.dead), (0, 1), "published and dead: each claim counts as a try");
}

async fn outbox_keeps_published_messages(harness: &impl OutboxHarness) {
    let (ids, store, broker) = (add(harness, [("t", "k")]).await, harness.outbox_store(), Broker::well());
    // `keep` counts from the publication.
    harness.elapse(2 * HOUR).await;
    for (hours, kept) in [(1, 1), (2, 0)] {
        pass(broker.relay(harness).keep(2 * HOUR)).await;
        harness.elapse(hours * HOUR).await;
        harness.store().sweep(100).await.expect("a sweep");
        assert_eq!(
            store.emit_again(&ids).await.expect("a write"),
            kept,
            "left by `Admin::sweep` after {hours} of 2 hours"
        );
    }
    assert_eq!(broker.ids(), ids.repeat(2), "it is emitted again under its id");
    let ids = add(harness, [("t", "k")]).await;
    pass(broker.relay(harness).keep(Duration::ZERO)).await;
    assert_eq!(store.emit_again(&ids).await.expect("a write"), 0, "a `keep` of zero deletes at once");
}

async fn outbox_keeps_the_largest_message(harness: &impl OutboxHarness) {
    let bytes = |count| (0..=250).cycle().take(count).collect::<Vec<u8>>();
    let name = "N".repeat(255);
    round_trip(harness, Message::new(&name, &name, bytes(MAX_MESSAGE)).and_then(|it| it.ordered_by(&name)))
        .await;
    let empty = Message::new("\u{1f4b6}", "\u{1f4b6}", "");
    round_trip(harness, empty.and_then(|it| it.header(&name, bytes(MAX_MESSAGE - name.len())))).await;
}

async fn outbox_keeps_the_longest_error(harness: &impl OutboxHarness) {
    add(harness, [("wordy", "k")]).await;
    pass(Broker::default().relay(harness)).await;
    let dead = harness.outbox_store().dead_letters(1).await.expect("a read");
    assert_eq!(
        dead.first().map(|it| &it.error),
        Some(&longest_error().to_string()),
        "the error is cut or changed"
    );
}

async fn outbox_compares_bytes(harness: &impl OutboxHarness) {
    for key in similar_names() {
        let ids = add(harness, [("t", &key)]).await;
        let claimed = claim_all(harness, &BatchRequest::new(100, HOUR)).await;
        assert_eq!(claimed, ids, "the order key {} is taken for another one", shown(&key));
    }
}

async fn outbox_fences_a_late_failure(harness: &impl OutboxHarness) {
    let (ids, gate) = (add(harness, [("bad", "k")]).await, Arc::new(Barrier::new(2)));
    let slow = Broker { gate: Some(Arc::clone(&gate)), ..Broker::default() };
    let replace = async {
        gate.wait().await;
        harness.elapse(HOUR).await;
        let token = claim(harness).await.token;
        gate.wait().await;
        token
    };
    let (late, token) = tokio::join!(pass(slow.relay(harness)), replace);
    let held = harness.outbox_store().mark_published(token, &ids, HOUR).await.expect("a write");
    assert_eq!((late.failed, held), (0, 1), "`mark_failed` ignores the token");
}

async fn outbox_changes_only_named_messages(harness: &impl OutboxHarness) {
    let [deleted, kept, again, released, held] =
        add(harness, ["a", "b", "c", "d", "e"].map(|key| ("t", key))).await;
    let (store, request) = (harness.outbox_store(), BatchRequest::new(100, HOUR / 2));
    claim_all(harness, &request).await;
    store.mark_published(request.token, &[deleted], Duration::ZERO).await.expect("a write");
    store.mark_published(request.token, &[kept, again], 2 * HOUR).await.expect("a write");
    store.release_messages(request.token, &[released]).await.expect("a write");
    publishes(harness, &[released], "of a batch, exactly the released message is due").await;
    store.retry_dead_letters(&[kept, held]).await.expect("a write");
    store.discard_dead_letters(&[again, held]).await.expect("a write");
    store.emit_again(&[again]).await.expect("a write");
    publishes(harness, &[again], "none was dead, so exactly the message that is emitted again is due").await;
    harness.elapse(HOUR).await;
    publishes(harness, &[held], "after the lease, exactly the unmarked message is due").await;
}

async fn outbox_waits_for_the_backoff(harness: &impl OutboxHarness) {
    let [failed] = add(harness, [("full", "k")]).await;
    // After so many tries the backoff is minutes, and no slow machine outlasts it.
    for _ in 0..9 {
        claim(harness).await;
        harness.elapse(HOUR).await;
    }
    pass(Broker::default().relay(harness)).await;
    let [behind] = add(harness, [("t", "k")]).await;
    harness.elapse(MARGIN).await;
    publishes(harness, &[], "nothing is due during the backoff").await;
    let discarded = harness.outbox_store().discard_dead_letters(&[failed]).await.expect("a write");
    assert_eq!(discarded, 0, "a message that waits for its next try is no dead letter");
    harness.elapse(HOUR).await;
    publishes(harness, &[failed, behind], "after the backoff, both are due in their order").await;
}

async fn outbox_paused_topic_stops_its_key(harness: &impl OutboxHarness) {
    let [first, ..] = add(harness, [("t", "k"), ("paused", "k"), ("t", "k")]).await;
    let mut request = BatchRequest::new(100, HOUR);
    request.paused_topics.push("paused".to_owned());
    assert_eq!(claim_all(harness, &request).await, [first], "only the message before the paused one is due");
}

async fn outbox_resets_the_tries(harness: &impl OutboxHarness) {
    let [retried, dead, done] = add(harness, [("bad", "a"), ("bad", "b"), ("t", "c")]).await;
    pass(Broker::default().relay(harness).keep(HOUR)).await;
    harness.outbox_store().retry_dead_letters(&[retried]).await.expect("a write");
    harness.outbox_store().emit_again(&[dead, done]).await.expect("a write");
    let tries: Vec<_> = published(harness).await.iter().map(Outgoing::tries).collect();
    assert_eq!(tries, [0; 3], "the tries of three messages that are due again");
}

async fn outbox_sweep_leaves_the_unpublished(harness: &impl OutboxHarness) {
    let all = [("t", "a"), ("bad", "b"), ("full", "c"), ("t", "c")];
    let ([again, dead, failed, waiting], store) = (add(harness, all).await, harness.outbox_store());
    pass(Broker::default().relay(harness).keep(HOUR)).await;
    store.emit_again(&[again]).await.expect("a write");
    harness.elapse(400 * 24 * HOUR).await;
    harness.store().sweep(100).await.expect("a sweep");
    for (id, state) in [(again, "emitted again"), (dead, "dead"), (failed, "failed"), (waiting, "waiting")] {
        assert_eq!(store.emit_again(&[id]).await.expect("a write"), 1, "a message is lost that is {state}");
    }
}
