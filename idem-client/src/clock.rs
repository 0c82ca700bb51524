//! The time of day, which is only needed for entries that other processes read.

use std::{
    sync::OnceLock,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use uuid::Uuid;

/// The time of day for a journal's entries, in whole milliseconds.
///
/// This clock follows the later of the system clock and a monotonic clock, so setting the system clock back while the
/// process runs has no effect. The client may therefore stop sending a key earlier than it had to, but not later. When
/// a test advances tokio's clock, this clock advances too.
#[expect(
    clippy::disallowed_methods,
    reason = "an entry outlives its process, and with it every monotonic clock"
)]
pub fn now() -> SystemTime {
    static START: OnceLock<(SystemTime, Instant)> = OnceLock::new();
    // The monotonic clock is read last. A thread that pauses between two clocks would otherwise see tokio's clock ahead of it.
    let (system, tokio) = (SystemTime::now(), tokio::time::Instant::now().into_std());
    let now = Instant::now();
    let (time, since) = START.get_or_init(|| (system, now));
    let moved = tokio.saturating_duration_since(now);
    whole(system.max(*time + now.saturating_duration_since(*since)) + moved)
}

/// The clock of the machine, which nothing sets: a random id of its start, and the milliseconds since then. Only Linux gives the start
/// an id.
pub(crate) fn uptime() -> Option<(Uuid, i64)> {
    #[cfg(target_os = "linux")]
    {
        use rustix::time::{ClockId, clock_gettime};
        static START: std::sync::LazyLock<Option<Uuid>> = std::sync::LazyLock::new(|| {
            std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().parse().ok()
        });
        let up = clock_gettime(ClockId::Boottime);
        Some(((*START)?, up.tv_sec * 1000 + up.tv_nsec / 1_000_000))
    }
    #[cfg(not(target_os = "linux"))]
    None
}

/// Cuts a time to whole milliseconds, as it is stored, so that an entry is the same after it is read again.
pub(crate) fn whole(time: SystemTime) -> SystemTime {
    from_millis(to_millis(time))
}

pub(crate) fn to_millis(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// Limits a time to one that every clock can hold.
pub(crate) fn from_millis(millis: u64) -> SystemTime {
    // About 290,000 years.
    UNIX_EPOCH + Duration::from_millis(millis.min(i64::MAX as u64 / 1000))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_time_of_day_moves_with_tokios_clock() {
        let before = now();
        tokio::time::advance(Duration::from_hours(25)).await;
        // A paused clock stands still while the system clock goes on, so the difference is a little less than 25 hours.
        assert!(now().duration_since(before).expect("later") >= Duration::from_hours(24));
    }

    #[test]
    fn the_time_of_day_does_not_go_back_while_other_threads_take_the_processor() {
        let read = || {
            let times: Vec<_> = (0..100_000).map(|_| now()).collect();
            assert!(times.is_sorted());
        };
        std::thread::scope(|threads| (0..16).for_each(|_| drop(threads.spawn(read))));
    }

    /// Each test has its own tokio clock, and all tests share this process.
    #[test]
    fn a_clock_that_another_runtime_moved_changes_nothing() {
        let paused = || {
            tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .expect("a runtime")
        };
        for _ in 0..2 {
            paused().block_on(async {
                let before = now();
                tokio::time::advance(Duration::from_hours(25)).await;
                assert!(now().duration_since(before).expect("later") >= Duration::from_hours(24));
            });
        }
    }
}
