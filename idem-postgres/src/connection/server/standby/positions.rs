//! Confirms by only reading the WAL positions, which needs neither planning nor a commit.
//!
//! A read can succeed or miss, but never fails: after a miss the full confirmation decides.

use std::{
    sync::{
        LazyLock,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use sqlx::postgres::PgConnection;
use tokio::time::sleep;

use super::{STARTED, reached};

/// What the primary has flushed, what enough synchronous standbys have flushed, and the server's start time.
static POSITIONS: LazyLock<String> = LazyLock::new(|| {
    let reached = reached("flush_lsn");
    format!(
        "SELECT (pg_current_wal_flush_lsn() - '0/0')::bigint, ({reached} - '0/0')::bigint, {STARTED}
         FROM pg_stat_get_wal_senders()"
    )
});

/// Under load, the standbys are behind by the commits of others, which a near one has after a few reads.
const READS: u32 = 4;
/// The timer rounds this up to its next millisecond.
const PAUSE: Duration = Duration::from_micros(1);
const MAX_SKIPS: u32 = 255;

#[derive(Default)]
pub(super) struct Positions {
    /// Whether the last full confirmation has seen flushed positions.
    are_visible: AtomicBool,
    backoff: Backoff,
}

impl Positions {
    pub(super) fn set_visible(&self, are_visible: bool) {
        self.are_visible.store(are_visible, Relaxed);
    }

    /// Whether the server that `started` then was seen to have replicated all that it has flushed by now.
    pub(super) async fn confirm(&self, connection: &mut PgConnection, started: i64) -> bool {
        if !self.are_visible.load(Relaxed) || self.backoff.skip() {
            return false;
        }
        let is_reached = read(connection, started).await;
        self.backoff.note(is_reached);
        is_reached
    }
}

#[expect(clippy::disallowed_methods, reason = "a standby takes real time")]
async fn read(connection: &mut PgConnection, origin: i64) -> bool {
    let mut target = None;
    for turn in 0..READS {
        if turn > 0 {
            sleep(PAUSE).await;
        }
        let row = sqlx::query_as::<_, (i64, Option<i64>, i64)>(POSITIONS.as_str());
        let Ok((flushed, Some(reached), started)) = row.fetch_one(&mut *connection).await else {
            return false;
        };
        if started != origin {
            return false;
        }
        // What is flushed after the first read belongs to others.
        if reached >= *target.get_or_insert(flushed) {
            return true;
        }
    }
    false
}

/// Lets confirmations skip the reads while these keep missing, as they do with a distant standby.
#[derive(Default)]
struct Backoff {
    /// How many confirmations skip the reads after the next miss.
    penalty: AtomicU32,
    /// How many still skip them.
    skips: AtomicU32,
}

impl Backoff {
    /// Uses up one skip, if there is any.
    fn skip(&self) -> bool {
        self.skips.try_update(Relaxed, Relaxed, |skips| skips.checked_sub(1)).is_ok()
    }

    fn note(&self, is_reached: bool) {
        let penalty = self.penalty.load(Relaxed);
        if is_reached {
            self.penalty.store(penalty / 2, Relaxed);
        } else {
            self.skips.store(penalty, Relaxed);
            self.penalty.store((penalty * 2 + 1).min(MAX_SKIPS), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of these confirmations read the positions.
    fn reading(backoff: &Backoff, confirmations: usize, is_reached: bool) -> usize {
        (0..confirmations).filter(|_| !backoff.skip()).inspect(|_| backoff.note(is_reached)).count()
    }

    #[test]
    fn a_single_miss_costs_no_other_confirmation_its_reads() {
        let backoff = Backoff::default();
        for _ in 0..3 {
            assert_eq!(reading(&backoff, 1, false), 1);
            assert_eq!(reading(&backoff, 10, true), 10);
        }
    }

    #[test]
    fn reads_that_keep_missing_become_rare_and_return_when_they_succeed() {
        let backoff = Backoff::default();
        assert_eq!(reading(&backoff, 511, false), 9);
        assert_eq!(reading(&backoff, 2560, false), 10);
        assert_eq!(reading(&backoff, 100, true), 100);
    }
}
