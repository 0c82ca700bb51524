//! The store's clock, which is the machine's. When the clock jumps, the stored times are corrected.

#![expect(clippy::disallowed_methods, reason = "this is the store's clock, which no paused runtime may move")]

use std::time::{Duration, Instant, SystemTime};

use sqlx::SqliteConnection;
use tracing::error;

/// A jump of fewer microseconds than this is not corrected.
const TOLERANCE: i64 = 10_000_000;

/// Moves the stored times by the jump `$1`. A machine that slept looks like a jump forward, so each time
/// moves only in its safe direction: no retention gets shorter, and no window of a provider gets longer.
const CORRECT: &str = "
UPDATE idempotency_key SET lease_until = lease_until + $1,
  repeat_until = iif(repeat_until = -1, -1, repeat_until + min($1, 0)) WHERE ended_at IS NULL;
UPDATE idempotency_key SET expires_at = expires_at + $1 WHERE $1 > 0;
UPDATE idempotency_key_inbox SET expires_at = expires_at + $1 WHERE $1 > 0;
UPDATE idempotency_key_outbox SET due_at = due_at + $1 WHERE $1 < 0 AND published_at IS NULL;
UPDATE idempotency_key_meta SET jumps = jumps + 1";

/// Returns the time in its stored form, microseconds since 1970.
pub(crate) fn now() -> i64 {
    stored(SystemTime::now())
}

pub(crate) fn micros(span: Duration) -> i64 {
    i64::try_from(span.as_nanos().div_ceil(1000)).unwrap_or(i64::MAX)
}

/// Converts microseconds into a duration. A negative number becomes zero.
pub(crate) fn span(micros: i64) -> Duration {
    Duration::from_micros(micros.max(0).unsigned_abs())
}

pub(crate) fn stored(time: SystemTime) -> i64 {
    time.duration_since(SystemTime::UNIX_EPOCH).map_or_else(|before| -micros(before.duration()), micros)
}

pub(crate) fn time(stored: i64) -> SystemTime {
    SystemTime::UNIX_EPOCH + span(stored) - span(stored.saturating_neg())
}

/// The wall clock and the monotonic clock, read at the same moment. Two readings show a jump of the wall
/// clock.
#[derive(Clone, Copy)]
pub(super) struct Reading {
    pub(super) now: i64,
    monotonic: Instant,
}

impl Reading {
    pub(super) fn take() -> Self {
        loop {
            let reading = Self { monotonic: Instant::now(), now: now() };
            // A process that was stopped between the two clocks would see a jump.
            if reading.monotonic.elapsed() < Duration::from_secs(1) {
                return reading;
            }
        }
    }

    pub(super) fn jump_since(self, earlier: Self) -> Option<i64> {
        let jump = self.now - earlier.now - micros(self.monotonic - earlier.monotonic);
        (jump.abs() >= TOLERANCE).then_some(jump)
    }

    /// Corrects the stored times if the clock has jumped since `earlier`, and returns whether it did.
    pub(super) async fn correct(self, earlier: Self, write: &mut SqliteConnection) -> sqlx::Result<bool> {
        let Some(jump) = self.jump_since(earlier) else { return Ok(false) };
        error!(
            seconds = jump / 1_000_000,
            "the clock has jumped, or the machine has slept; leases and keys keep the rest of their time"
        );
        sqlx::query(CORRECT).bind(jump).execute(write).await?;
        Ok(true)
    }
}

#[cfg(test)]
#[cfg(feature = "__test")]
mod tests {
    use std::assert_matches;

    use idem_core::{
        Fingerprint, KeyId, KeyStore as _, Scope, StoredResponse,
        admin::Admin as _,
        store::{ClaimOutcome, ClaimRequest, RecoveryPoint, Repeat},
    };

    use super::*;
    use crate::SqliteStore;

    const HOUR: Duration = Duration::from_hours(1);

    async fn claim(store: &SqliteStore, key: &str) -> ClaimOutcome {
        let id = KeyId::new(Scope::new(1).unwrap(), key.parse().unwrap());
        let request = ClaimRequest::new(id, Fingerprint::of("test").finish(), HOUR, 24 * HOUR).unwrap();
        store.claim(&request).await.unwrap()
    }

    #[tokio::test]
    async fn a_jump_ends_no_lease_or_retention_and_extends_no_window() {
        for days in [30, -30] {
            let folder = tempfile::tempdir().unwrap();
            let url = format!("sqlite://{}/keys.db", folder.path().display());
            let stores =
                [SqliteStore::connect(&url).await.unwrap(), SqliteStore::connect(&url).await.unwrap()];
            let [store, other] = &stores;
            store.migrate().await.unwrap();
            let ClaimOutcome::Claimed(done) = claim(store, "done").await else { panic!() };
            store.complete(&done, &StoredResponse::new(201, "").unwrap(), HOUR).await.unwrap();
            let ClaimOutcome::Claimed(open) = claim(other, "open").await else { panic!() };
            let point = RecoveryPoint::new(1, "charge", "").unwrap();
            other.checkpoint(&open, &point, Repeat::Until(2 * HOUR)).await.unwrap();

            // Everything that was read from the clock so far moves in the opposite direction.
            let jump = days * micros(24 * HOUR);
            let moved = "UPDATE idempotency_key SET lease_until = lease_until - $1,
                repeat_until = repeat_until - $1, expires_at = expires_at - $1";
            sqlx::query(moved).bind(jump).execute(store.pool()).await.unwrap();
            for store in &stores {
                store.database.writer.lock().await.reading.now -= jump;
            }

            for store in &stores {
                assert_eq!(store.sweep(10).await.unwrap(), 0);
                assert_matches!(claim(store, "done").await, ClaimOutcome::Completed(_));
                let ClaimOutcome::InProgress { retry_after } = claim(store, "open").await else { panic!() };
                assert!(retry_after <= HOUR + Duration::from_secs(2), "corrected once: {retry_after:?}");
            }
            store.__elapse(3 * HOUR).await.unwrap();
            assert_matches!(claim(store, "open").await, ClaimOutcome::InDoubt { .. }, "{days}");
        }
    }
}
