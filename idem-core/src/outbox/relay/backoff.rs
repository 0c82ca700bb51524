//! The backoff: how long a message waits after a failure.

use std::{
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

/// The backoff starts at 1 s and doubles up to this limit.
const MAX_BACKOFF: Duration = Duration::from_mins(15);

/// Returns the backoff of an event. `tries` is the number of tries before the one that failed.
pub(super) fn for_event(tries: u32) -> Duration {
    Duration::from_secs(2_u64.saturating_pow(tries)).min(MAX_BACKOFF)
}

/// Returns the backoff of an event plus jitter, so that jobs which a rate limit has refused together do not
/// come back together.
///
/// Jitter shortens only the maximum backoff, because a reconciliation needs a minute without a run. The
/// jitter is derived from the payload, which contains the job's key, so that a simulation can be repeated.
pub(super) fn for_job(payload: &[u8], tries: u32) -> Duration {
    const STEPS: u32 = 1000;
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((payload, tries));
    let step = u32::try_from(hash % u64::from(STEPS)).unwrap_or_default();
    match for_event(tries) {
        MAX_BACKOFF => MAX_BACKOFF.saturating_sub(MAX_BACKOFF / 5 * step / STEPS),
        backoff => backoff + backoff / 2 * step / STEPS,
    }
}

/// Returns the backoff of a job that was not started. Its tries do not grow, so the backoff is at least 8 s.
/// A job that waits for another crashed one then spends more time outside a slot than in one.
pub(super) fn for_unstarted_job(payload: &[u8], tries: u32) -> Duration {
    for_job(payload, tries.max(3))
}

/// Returns how long to defer a job that was claimed before its time. The minimum is one second, because a
/// store may round a shorter delay down to zero, and the relay would then claim the message in a loop.
pub(super) fn for_early_job(remaining_delay: Duration) -> Duration {
    remaining_delay.max(Duration::from_secs(1))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_backoffs_of_jobs_are_spread_and_stay_within_their_bounds() {
        for (tries, least, most) in
            [(0, 1000, 1500), (6, 64_000, 96_000), (9, 512_000, 768_000), (u32::MAX, 720_000, 900_000)]
        {
            let backoffs: BTreeSet<_> = (0..200_u8).map(|key| for_job(&[key], tries).as_millis()).collect();
            assert!(
                backoffs.len() > 100 && backoffs.iter().all(|it| (least..=most).contains(it)),
                "{backoffs:?}"
            );
        }
    }
}
