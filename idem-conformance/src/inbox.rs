//! Tests for stores with an inbox. Implement [`InboxHarness`], and name it in [`inbox!`](crate::inbox!).

use async_trait::async_trait;
use futures_util::future::join_all;
use idem_core::{Error, error::ErrorKind, outbox::INBOX_RETENTION};

use crate::{Harness, bench::MARGIN, suite};

/// A store with an inbox of the default retention. [`Harness::elapse`] also ages its markers.
#[async_trait]
pub trait InboxHarness: Harness {
    /// Marks the events in one transaction, which commits or rolls back. Returns which of them are new.
    async fn deliver(&self, consumer: &str, events: &[&str], commits: bool) -> Result<Vec<bool>, Error>;
}

suite::group! { ($) inbox, InboxHarness, H::start;
    inbox_takes_an_event_once "an event is new once for each consumer, also within a batch"
    inbox_forgets_a_rollback "the marker of a transaction that is rolled back does not count"
    inbox_has_one_winner "of many deliveries at the same time exactly one is the first"
    inbox_compares_bytes "ids that differ in any byte are different events"
    inbox_refuses_bad_names "a batch with an invalid name is refused as a whole"
    inbox_keeps_its_retention "a sweep deletes a marker only after its retention"
}

async fn new(harness: &impl InboxHarness, events: &[&str]) -> Vec<bool> {
    harness.deliver("ledger", events, true).await.expect("a delivery")
}

async fn inbox_takes_an_event_once(harness: &impl InboxHarness) {
    assert_eq!(new(harness, &["b", "a", "b"]).await, [true, true, false]);
    assert_eq!(new(harness, &["c", "a"]).await, [true, false]);
    assert_eq!(harness.deliver("mail", &["a"], true).await.expect("a delivery"), [true]);
}

async fn inbox_forgets_a_rollback(harness: &impl InboxHarness) {
    assert_eq!(harness.deliver("ledger", &["a"], false).await.expect("a delivery"), [true]);
    assert_eq!(new(harness, &["a"]).await, [true]);
}

async fn inbox_has_one_winner(harness: &impl InboxHarness) {
    let all = join_all((0..8).map(|_| harness.deliver("ledger", &["a"], true))).await;
    // A delivery that waited too long has failed, and comes again.
    assert_eq!(all.iter().flatten().filter(|new| **new == [true]).count(), 1, "{all:?}");
}

async fn inbox_compares_bytes(harness: &impl InboxHarness) {
    let events = ["a", "A", "a ", "\u{e9}", "e\u{301}", "1", "01", "1.0", "'\"\\\n", &"x".repeat(255)];
    assert_eq!(new(harness, &events).await, [true; 10]);
    assert_eq!(new(harness, &events).await, [false; 10]);
}

async fn inbox_refuses_bad_names(harness: &impl InboxHarness) {
    for (consumer, event) in [("", "b"), ("ledger", ""), ("ledger", "b\0"), ("ledger", &"x".repeat(256))] {
        let refused = harness.deliver(consumer, &["a", event], true).await;
        assert_eq!(refused.map_err(|error| error.kind()), Err(ErrorKind::Invalid));
    }
    assert_eq!(new(harness, &["a"]).await, [true]);
}

async fn inbox_keeps_its_retention(harness: &impl InboxHarness) {
    new(harness, &["a"]).await;
    for (by, is_new) in [(INBOX_RETENTION.saturating_sub(MARGIN), false), (MARGIN, true)] {
        harness.elapse(by).await;
        harness.store().sweep(100).await.expect("a sweep");
        assert_eq!(new(harness, &["a"]).await, [is_new]);
    }
}
