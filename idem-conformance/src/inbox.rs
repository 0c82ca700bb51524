//! Tests for stores with an inbox. Implement [`InboxHarness`], and name it in [`inbox!`](crate::inbox!).

use async_trait::async_trait;
use futures_util::future::join_all;
use idem_core::{Error, error::ErrorKind, outbox::INBOX_RETENTION};

use crate::{
    Harness,
    bench::{MARGIN, similar_names},
    suite::group,
    trail::shown,
};

/// A store with an inbox of the default retention. [`Harness::elapse`] also ages its markers.
#[async_trait]
pub trait InboxHarness: Harness {
    /// Marks the events in one transaction, which commits or rolls back. Returns which of them are new.
    async fn deliver(&self, consumer: &str, events: &[&str], commits: bool) -> Result<Vec<bool>, Error>;
}

group! { ($) inbox, InboxHarness, H::start;
    inbox_takes_an_event_once "an event is new once for each consumer, also within a batch"
    inbox_forgets_a_rollback "the marker of a transaction that is rolled back does not count"
    inbox_has_one_winner "of many deliveries at the same time exactly one is the first"
    inbox_compares_bytes "consumers and events are compared byte for byte, up to 255 bytes"
    inbox_refuses_bad_names "a batch with an invalid name is refused as a whole"
    inbox_keeps_its_retention "`Admin::sweep` deletes a marker after its retention, and no earlier"
}

/// Names that a store may trim, normalise, or take for its own syntax.
const ODD_NAMES: [&str; 14] = [
    " a",
    "\u{feff}a",
    "\u{202e}abc",
    "\u{fb01}",
    "fi",
    "0x61",
    "NULL",
    "{a,b}",
    "%",
    "\"",
    "\\",
    "'\"\\\n",
    "'; SELECT 1; --",
    "\u{1}\u{7f}\n\t",
];

/// Commits a delivery, in which exactly these events must be new.
async fn deliver(harness: &impl InboxHarness, consumer: &str, events: &[&str], new: &[bool]) {
    let seen = harness.deliver(consumer, events, true).await.expect("a delivery");
    assert_eq!(seen.len(), new.len(), "each event of a batch has a result");
    for ((event, seen), new) in events.iter().zip(seen).zip(new) {
        let fault = if seen { "is taken twice" } else { "is lost as a duplicate" };
        assert_eq!(seen, *new, "the event {} for the consumer {} {fault}", shown(event), shown(consumer));
    }
}

async fn inbox_takes_an_event_once(harness: &impl InboxHarness) {
    deliver(harness, "ledger", &["b", "a", "b"], &[true, true, false]).await;
    deliver(harness, "ledger", &["c", "a"], &[true, false]).await;
    deliver(harness, "mail", &["a"], &[true]).await;
    deliver(harness, "ledger", &["a", "d", "b"], &[false, true, false]).await;
}

async fn inbox_forgets_a_rollback(harness: &impl InboxHarness) {
    assert_eq!(harness.deliver("ledger", &["a"], false).await.expect("a delivery"), [true], "a new event");
    deliver(harness, "ledger", &["a"], &[true]).await;
}

async fn inbox_has_one_winner(harness: &impl InboxHarness) {
    let all = join_all((0..8).map(|_| harness.deliver("ledger", &["a"], true))).await;
    // A delivery that waited too long has failed, and comes again.
    assert_eq!(all.iter().flatten().filter(|new| **new == [true]).count(), 1, "{all:?}");
}

async fn inbox_compares_bytes(harness: &impl InboxHarness) {
    let mut names = similar_names();
    names.extend(ODD_NAMES.map(str::to_owned));
    names.push(format!("{}\u{e9}", "x".repeat(253)));
    let events: Vec<_> = names.iter().map(String::as_str).collect();
    for is_new in [true, false] {
        deliver(harness, "ledger", &events, &vec![is_new; events.len()]).await;
        for consumer in &names {
            deliver(harness, consumer, &["a"], &[is_new]).await;
        }
        // These give the same text when consumer and event are joined.
        deliver(harness, "b:", &["c"], &[is_new]).await;
        deliver(harness, "b", &[":c"], &[is_new]).await;
    }
}

async fn inbox_refuses_bad_names(harness: &impl InboxHarness) {
    for (consumer, event) in [("", "b"), ("ledger", ""), ("ledger", "b\0"), ("ledger", &"x".repeat(256))] {
        let refused = harness.deliver(consumer, &["a", event], true).await;
        assert_eq!(refused.map_err(|error| error.kind()), Err(ErrorKind::Invalid), "{consumer:?}, {event:?}");
    }
    deliver(harness, "ledger", &["a"], &[true]).await;
}

async fn inbox_keeps_its_retention(harness: &impl InboxHarness) {
    deliver(harness, "ledger", &["a"], &[true]).await;
    for (by, is_over) in [(INBOX_RETENTION.saturating_sub(MARGIN), false), (MARGIN, true)] {
        harness.elapse(by).await;
        harness.store().sweep(100).await.expect("a sweep");
        // The younger markers share the consumer or the event with the old one, and stay.
        deliver(harness, "ledger", &["a", "b"], &[is_over, !is_over]).await;
        deliver(harness, "mail", &["a"], &[!is_over]).await;
    }
}
