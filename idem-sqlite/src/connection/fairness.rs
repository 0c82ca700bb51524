//! Keeps busy stores from starving the application of the write lock. SQLite has no queue for that lock: a
//! waiting connection only polls, soon just every 100 ms. With busy stores in two processes, the application
//! would find the lock taken at each try.
//!
//! So a store that is busy and has seen other writers backs off at the start of each second. All processes
//! read the same clock, so they back off together without any other signal.

use std::time::Duration;

use super::clock::{micros, span};

/// The time between the starts of two backoffs, in microseconds, like all times of the store's clock.
const PERIOD: i64 = 1_000_000;
/// The length of a backoff. It exceeds SQLite's longest pause between two tries, so every waiting connection
/// tries during it.
const BACKOFF: i64 = 120_000;

#[derive(Default)]
pub(super) struct Fairness {
    /// The number of the current period, counted from 1970.
    period: i64,
    /// How long the store has held or awaited the lock in this period.
    busy: i64,
    /// The last period in which another connection had the lock.
    contended_in: Option<i64>,
    /// Whether the current period begins with a backoff.
    backs_off: bool,
}

impl Fairness {
    pub(super) fn note_busy(&mut self, time: Duration) {
        self.busy = self.busy.saturating_add(micros(time));
    }

    pub(super) fn note_contention(&mut self) {
        self.contended_in = Some(self.period);
    }

    /// Returns how long the store still has to leave the lock to other connections.
    pub(super) fn remaining_backoff(&mut self, now: i64) -> Duration {
        let period = now / PERIOD;
        if period != self.period {
            let is_shared = self.contended_in.is_some_and(|contended_in| period.abs_diff(contended_in) <= 5);
            self.backs_off = is_shared && period == self.period + 1 && self.busy > PERIOD / 2;
            (self.period, self.busy) = (period, 0);
        }
        if self.backs_off { span(BACKOFF - now % PERIOD) } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_store_that_has_seen_other_writers_backs_off() {
        for (busy, is_contended, rest) in [(900, true, 100), (900, false, 0), (300, true, 0)] {
            let mut fairness = Fairness::default();
            fairness.remaining_backoff(7 * PERIOD);
            fairness.note_busy(Duration::from_millis(busy));
            if is_contended {
                fairness.note_contention();
            }
            assert_eq!(fairness.remaining_backoff(8 * PERIOD + 20_000), Duration::from_millis(rest));
            assert_eq!(fairness.remaining_backoff(8 * PERIOD + BACKOFF), Duration::ZERO);
            assert_eq!(fairness.remaining_backoff(9 * PERIOD), Duration::ZERO, "it was idle");
        }
    }
}
