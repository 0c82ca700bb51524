//! Leaves the write lock to the application. SQLite has no queue for it: a waiting connection only tries
//! again, soon just every 100 ms, and busy stores in two processes would have the lock at each try.
//!
//! So a store that is busy and has met other writers stands back at the start of each second. All processes
//! read the same clock, and need no other signal.

use std::time::Duration;

use super::clock::{micros, span};

/// In microseconds, like the times of the clock.
const PERIOD: i64 = 1_000_000;
/// Longer than SQLite's longest pause between two tries.
const TURN: i64 = 120_000;

#[derive(Default)]
pub(super) struct Turns {
    period: i64,
    /// How long the store has held or awaited the lock in this period.
    busy: i64,
    /// The last period in which another connection had the lock.
    met_in: Option<i64>,
    stands_back: bool,
}

impl Turns {
    pub(super) fn used(&mut self, time: Duration) {
        self.busy = self.busy.saturating_add(micros(time));
    }

    pub(super) fn met_another(&mut self) {
        self.met_in = Some(self.period);
    }

    /// How long the lock is still left to others.
    pub(super) fn rest(&mut self, now: i64) -> Duration {
        let period = now / PERIOD;
        if period != self.period {
            let is_shared = self.met_in.is_some_and(|met_in| period.abs_diff(met_in) <= 5);
            self.stands_back = is_shared && period == self.period + 1 && self.busy > PERIOD / 2;
            (self.period, self.busy) = (period, 0);
        }
        if self.stands_back { span(TURN - now % PERIOD) } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_busy_store_that_has_met_others_stands_back() {
        for (busy, has_met, rest) in [(900, true, 100), (900, false, 0), (300, true, 0)] {
            let mut turns = Turns::default();
            turns.rest(7 * PERIOD);
            turns.used(Duration::from_millis(busy));
            if has_met {
                turns.met_another();
            }
            assert_eq!(turns.rest(8 * PERIOD + 20_000), Duration::from_millis(rest));
            assert_eq!(turns.rest(8 * PERIOD + TURN), Duration::ZERO);
            assert_eq!(turns.rest(9 * PERIOD), Duration::ZERO, "it was idle");
        }
    }
}
