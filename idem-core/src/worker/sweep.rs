//! Deletes what has passed its retention.

use std::time::Duration;

use tracing::warn;

use super::Worker;
use crate::{error::StoreError, event, store::MAX_SPAN};

/// The rows that one statement changes, so that no lock is held for long.
const AT_ONCE: u32 = 1000;

impl Worker {
    /// Drops the response, the results and the stored request of each operation this long after its end, at
    /// most ten years. By default they stay as long as the key.
    ///
    /// Use it with a long [`Policy::retention`](crate::Policy::retention), to remember keys for longer than
    /// their responses. A later retry gets [`StoredResponse::expired`](crate::StoredResponse::expired), and
    /// runs nothing. A key under which nothing was done becomes free. The time applies to all records of the
    /// store. If a job's message is a dead letter and this setting has emptied its record, the job
    /// [cannot be retried](crate::outbox::Relay) under its key.
    #[must_use]
    #[doc(alias = "keep_responses")]
    pub fn keep_answers(mut self, span: Duration) -> Self {
        self.keep_answers = Some(span.min(MAX_SPAN));
        self
    }

    /// Deletes each entry of the log of decisions this long after it was made, at most ten years. By default
    /// the log is kept forever.
    #[must_use]
    pub fn keep_decisions(mut self, span: Duration) -> Self {
        self.keep_decisions = Some(span.min(MAX_SPAN));
        self
    }

    pub(super) async fn sweep(&self) -> Result<u64, StoreError> {
        self.sweep_batches(usize::MAX).await
    }

    /// Deletes at most so many batches of each kind, and returns the number of deleted rows. If one kind of
    /// deletion fails, the others still run.
    pub(crate) async fn sweep_batches(&self, most: usize) -> Result<u64, StoreError> {
        let store = &self.store;
        let swept = in_batches(most, || store.sweep(AT_ONCE), event::swept).await;
        let answers = match self.keep_answers {
            Some(span) => {
                in_batches(most, || store.drop_answers(span, AT_ONCE), event::responses_dropped).await
            }
            None => Ok(0),
        };
        if let Some(span) = self.keep_decisions {
            in_batches(most, || store.sweep_decisions(span, AT_ONCE), drop).await?;
        }
        answers.and(swept)
    }

    #[expect(clippy::disallowed_methods, reason = "the pause between two sweeps")]
    pub(super) async fn keep_sweeping(&self) {
        loop {
            if let Err(error) = self.sweep().await {
                warn!(%error, "deleting expired records failed; trying again after the pause");
            }
            tokio::time::sleep(self.every).await;
        }
    }
}

/// Repeats a call until its batch is not full, but at most so often, and returns the sum.
async fn in_batches<Fut>(
    most: usize,
    call: impl Fn() -> Fut + Send,
    count: fn(u64),
) -> Result<u64, StoreError>
where
    Fut: Future<Output = Result<u64, StoreError>> + Send,
{
    let mut sum = 0;
    for _ in 0..most {
        let batch = call().await?;
        count(batch);
        sum += batch;
        if batch < u64::from(AT_ONCE) {
            break;
        }
        tokio::task::yield_now().await;
    }
    Ok(sum)
}
