//! Remembers that a claim of messages has timed out, for longer than a relay's pass. See `relay/walk.rs`.

use std::{
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;
use tracing::{info, warn};

/// The largest number of messages in a window.
pub(crate) const MAX_WINDOW: u32 = 20_000;
/// For so long after a timeout, walks begin with the smaller window. An outage causes timeouts too, and must
/// not keep the windows small for good.
const SMALLER_FOR: Duration = Duration::from_mins(10);

/// The size of the window with which a store's walks begin, and the time of the last timeout. It is `None`
/// while the store's searches are no walks.
#[derive(Default)]
pub(crate) struct WindowSize(Mutex<Option<(u32, Instant)>>);

impl WindowSize {
    pub(crate) fn get(&self) -> Option<u32> {
        self.lock().map(|(size, since)| if since.elapsed() < SMALLER_FOR { size } else { MAX_WINDOW })
    }

    pub(crate) fn set_after_timeout(&self, size: u32, call_timeout: Duration) {
        let before = self.lock().replace((size, Instant::now()));
        if before.is_none() {
            warn!(
                ?call_timeout,
                "a claim of messages has exceeded call_timeout, as it does behind a large backlog or on a stalled \
                 server; the relay reads the outbox in parts for now; `idem jobs` and `idem outbox` show what waits"
            );
        }
    }

    pub(crate) fn clear(&self) {
        let before = self.lock().take();
        if before.is_some() {
            info!("the outbox has no large backlog, so the relay reads it at once again");
        }
    }

    fn lock(&self) -> MutexGuard<'_, Option<(u32, Instant)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn walks_begin_with_a_smaller_window_only_for_a_while() {
        let size = WindowSize::default();
        assert_eq!(size.get(), None);
        size.set_after_timeout(100, Duration::ZERO);
        assert_eq!(size.get(), Some(100));
        tokio::time::advance(SMALLER_FOR).await;
        assert_eq!(size.get(), Some(MAX_WINDOW));
        size.clear();
        assert_eq!(size.get(), None);
    }
}
