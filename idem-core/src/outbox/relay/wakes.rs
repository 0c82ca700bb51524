//! Ends the pause of a relay's events or of its jobs before the next poll.

use tokio::{sync::Notify, time::Instant};

/// Events and jobs are claimed separately, but one may be next in the order key of the other.
#[derive(Default)]
pub(super) struct Wakes {
    pub(super) events: Notify,
    pub(super) jobs: Notify,
}

/// Returns when a wake-up may cause the next search, after one that began then and has just ended. Searches then
/// take at most a fifth of the time, and under load each finds several messages.
pub(super) fn next_search(began: Instant) -> Instant {
    Instant::now() + began.elapsed() * 4
}
