//! Ends the pause of a relay's events or of its jobs before the next poll, and tells each where to search.

use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};

use crate::outbox::Watermarks;

/// Events and jobs are claimed separately, but one may be next in the order key of the other.
pub(super) struct Wakes {
    pub(super) events: Notify,
    pub(super) jobs: Notify,
    may_search_events_at: watch::Sender<Option<Instant>>,
    pub(super) watermarks_of_events: Watermarks,
    pub(super) watermarks_of_jobs: Watermarks,
}

impl Wakes {
    pub(super) fn new() -> Self {
        Self {
            events: Notify::new(),
            jobs: Notify::new(),
            may_search_events_at: watch::Sender::default(),
            watermarks_of_events: Watermarks::new(),
            watermarks_of_jobs: Watermarks::new(),
        }
    }

    /// Notes that the next messages of these order keys may be free.
    pub(super) fn note_ended(&self, order_keys: &[String]) {
        self.watermarks_of_events.note_ended(order_keys);
        self.watermarks_of_jobs.note_ended(order_keys);
    }

    /// Notes a claim of events that began then, and has found none.
    pub(super) fn note_empty_search(&self, began: Instant) {
        self.may_search_events_at.send_replace(Some(next_search(began)));
    }

    pub(super) async fn wait_for_events(&self) {
        let may_search_at = *self.may_search_events_at.borrow();
        sleep_until(may_search_at.unwrap_or_else(Instant::now)).await;
        self.events.notified().await;
    }
}

/// Returns when a wake-up may cause the next search, after one that began then and has just ended. Searches then
/// take at most a fifth of the time, and under load each finds several messages.
pub(super) fn next_search(began: Instant) -> Instant {
    Instant::now() + began.elapsed() * 4
}
