//! How long a message waits after a failure.

use std::{
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    time::Duration,
};

/// The backoff starts at 1 s and doubles up to this.
const LONGEST: Duration = Duration::from_mins(15);

/// `tries` are those before the failure.
pub(super) fn of_event(tries: u32) -> Duration {
    Duration::from_secs(2_u64.saturating_pow(tries)).min(LONGEST)
}

/// Adds jitter, or jobs that a rate limit has refused together would come back together. No pause below the longest
/// gets shorter, since a reconciliation needs a minute without a run. The jitter follows from the payload, which
/// has the job's key, so that a simulation can be repeated.
pub(super) fn of_job(payload: &[u8], tries: u32) -> Duration {
    const STEPS: u32 = 1000;
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((payload, tries));
    let step = u32::try_from(hash % u64::from(STEPS)).unwrap_or_default();
    match of_event(tries) {
        LONGEST => LONGEST.saturating_sub(LONGEST / 5 * step / STEPS),
        pause => pause + pause / 2 * step / STEPS,
    }
}

/// A store may round a shorter pause down to none, and the relay would then claim the message in a loop.
pub(super) fn of_early_job(remaining_delay: Duration) -> Duration {
    remaining_delay.max(Duration::from_secs(1))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn the_pauses_of_jobs_are_spread_and_stay_within_their_bounds() {
        for (tries, least, most) in
            [(0, 1000, 1500), (6, 64_000, 96_000), (9, 512_000, 768_000), (u32::MAX, 720_000, 900_000)]
        {
            let pauses: BTreeSet<_> = (0..200_u8).map(|key| of_job(&[key], tries).as_millis()).collect();
            assert!(pauses.len() > 100 && pauses.iter().all(|it| (least..=most).contains(it)), "{pauses:?}");
        }
    }
}
