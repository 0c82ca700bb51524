//! Lets concurrent transactions share a confirmation, which covers all WAL before it.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst},
    time::Duration,
};

use tokio::{
    sync::Mutex,
    time::{Instant, timeout},
};

/// The longest wait for the confirmations of others, whose connection may be silent.
const MAX_WAIT: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct Queue {
    max_wait: Duration,
    /// The last confirmation was too slow or too weak to be shared, so waiting for the next one is useless.
    is_skipped: AtomicBool,
    /// Numbers the confirmations as they begin.
    begun: AtomicU64,
    /// The server and the number of the last confirmation. The lock is held while the next one is under way.
    last: Mutex<(Option<i64>, u64)>,
}

impl Queue {
    pub(super) fn new(call_timeout: Duration) -> Self {
        Self { max_wait: MAX_WAIT.min(call_timeout / 10), ..Self::default() }
    }

    /// Runs `own`, unless a confirmation that begins after this call succeeds on the same `server`. Each
    /// confirmation returns the server whose commits it covers for others.
    pub(super) async fn share<E>(
        &self,
        server: Option<i64>,
        own: impl Future<Output = Result<Option<i64>, E>> + Send,
    ) -> Result<(), E> {
        if server.is_none() {
            return own.await.map(drop);
        }
        let earlier = self.begun.load(SeqCst);
        let waits = !self.is_skipped.load(SeqCst);
        let last = if waits { timeout(self.max_wait, self.last.lock()).await.ok() } else { None };
        if last.as_deref().is_some_and(|&(covered, number)| covered == server && number > earlier) {
            return Ok(());
        }
        let (number, began) = (self.begun.fetch_add(1, SeqCst) + 1, Instant::now());
        let covered = own.await?;
        self.is_skipped.store(covered.is_none() || began.elapsed() > self.max_wait, SeqCst);
        if let Some(mut last) = last {
            *last = (covered, number);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use tokio::time::sleep_until;

    use super::*;

    /// A caller's server, and the result and milliseconds of its own confirmation.
    type Caller = (Option<i64>, Result<Option<i64>, ()>, u64);

    const USUAL: Caller = (Some(1), Ok(Some(1)), 2);

    fn queue() -> Queue {
        Queue::new(Duration::from_secs(5))
    }

    /// The callers arrive at once. Returns the virtual millisecond in which each has sent its own
    /// confirmation.
    async fn sent(queue: &Queue, callers: &[Caller]) -> Vec<Option<u128>> {
        join_all(callers.iter().map(|&(server, result, takes)| async move {
            let (arrived, mut sent) = (Instant::now(), None);
            let own = async {
                sent = Some(arrived.elapsed().as_millis());
                sleep_until(Instant::now() + Duration::from_millis(takes)).await;
                result
            };
            assert_eq!(queue.share(server, own).await, result.map(drop));
            sent
        }))
        .await
    }

    #[tokio::test(start_paused = true)]
    async fn callers_share_the_next_confirmation_and_not_the_one_under_way() {
        assert_eq!(sent(&queue(), &[USUAL; 4]).await, [Some(0), Some(2), None, None]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_confirmation_that_failed_is_weak_or_reached_another_server_covers_nobody() {
        for result in [Err(()), Ok(None), Ok(Some(2))] {
            let callers = [USUAL, (Some(1), result, 2), USUAL, USUAL];
            assert_eq!(sent(&queue(), &callers).await, [Some(0), Some(2), Some(4), None], "{result:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_caller_that_does_not_know_its_server_confirms_by_itself() {
        let callers = [USUAL, (Some(1), Ok(None), 2), (None, Err(()), 2)];
        assert_eq!(sent(&queue(), &callers).await, [Some(0), Some(2), Some(0)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_connection_holds_the_others_only_briefly() {
        let callers = [(Some(1), Err(()), 5000), USUAL];
        assert_eq!(sent(&queue(), &callers).await, [Some(0), Some(20)]);
        assert_eq!(sent(&Queue::new(Duration::from_millis(50)), &callers).await, [Some(0), Some(5)]);
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_queues_while_confirmations_are_slow_or_weak() {
        for first in [(Some(1), Ok(Some(1)), 60), (Some(1), Ok(None), 2)] {
            let queue = queue();
            sent(&queue, &[first]).await;
            assert_eq!(sent(&queue, &[USUAL; 3]).await, [Some(0); 3]);
            assert_eq!(sent(&queue, &[USUAL; 3]).await, [Some(0), Some(2), None]);
        }
    }
}
