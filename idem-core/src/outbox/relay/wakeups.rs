//! Wakes a relay's event loop or job scheduler before the next poll, and holds the watermarks at which their
//! searches begin.

use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};

use crate::outbox::Watermarks;

/// What the event loop and the job scheduler share. They claim separately, but an event may be next in the
/// order key of a job, and the reverse.
pub(super) struct Wakeups {
    pub(super) events: Notify,
    pub(super) jobs: Notify,
    may_search_events_at: watch::Sender<Option<Instant>>,
    pub(super) event_watermarks: Watermarks,
    pub(super) job_watermarks: Watermarks,
}

impl Wakeups {
    pub(super) fn new() -> Self {
        Self {
            events: Notify::new(),
            jobs: Notify::new(),
            may_search_events_at: watch::Sender::default(),
            event_watermarks: Watermarks::new(),
            job_watermarks: Watermarks::new(),
        }
    }

    /// Notes that messages with these order keys have ended, so the next message of each key may be
    /// claimable.
    pub(super) fn note_ended(&self, order_keys: &[String]) {
        self.event_watermarks.note_ended(order_keys);
        self.job_watermarks.note_ended(order_keys);
    }

    /// Notes that a claim of events, which was sent at `began`, has found nothing.
    pub(super) fn note_empty_search(&self, began: Instant) {
        self.may_search_events_at.send_replace(Some(next_search(began)));
    }

    /// Waits for a wake-up of the event loop, but at least until the next search is allowed.
    pub(super) async fn wait_for_events(&self) {
        let may_search_at = *self.may_search_events_at.borrow();
        sleep_until(may_search_at.unwrap_or_else(Instant::now)).await;
        self.events.notified().await;
    }
}

/// Returns the earliest time at which a wake-up may cause another search, after a search that started at
/// `began` and has just ended. Searches then take at most a fifth of the time, and under load each search
/// finds several messages.
pub(super) fn next_search(began: Instant) -> Instant {
    Instant::now() + began.elapsed() * 4
}
