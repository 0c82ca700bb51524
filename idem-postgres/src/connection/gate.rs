//! Holds new operations back while those that have begun get no transaction.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::time::Instant;

use super::Failure;

pub(crate) struct Gate {
    late_after: Duration,
    /// Since when each transaction waits for its connection, in the order of arrival.
    waiting: Mutex<BTreeMap<u64, Instant>>,
    /// Whether the last transaction could not begin.
    has_failed: AtomicBool,
    /// The last trial that failed, and its end.
    trial: tokio::sync::Mutex<Option<(Failure, Instant)>>,
    /// Each open transaction of sqlx has a clone of the first, and each of another driver one of the second.
    pub(super) open: [Arc<()>; 2],
}

impl Gate {
    pub(super) fn new(late_after: Duration) -> Self {
        Self {
            late_after,
            waiting: Mutex::default(),
            has_failed: false.into(),
            trial: None.into(),
            open: Default::default(),
        }
    }

    /// Whether transactions of the store use the pool, so that a wait for it can end.
    pub(crate) fn has_transactions(&self, of_other_drivers: bool) -> bool {
        let [ours, foreign] = &self.open;
        Arc::strong_count(if of_other_drivers { foreign } else { ours }) > 1
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.has_failed.load(Relaxed) && !self.has_backlog()
    }

    pub(super) fn has_backlog(&self) -> bool {
        self.waiting().first_key_value().is_some_and(|(_, since)| since.elapsed() >= self.late_after)
    }

    pub(super) fn queue(&self) -> Queued<'_> {
        let mut waiting = self.waiting();
        let number = waiting.last_key_value().map_or(0, |(last, _)| last + 1);
        waiting.insert(number, Instant::now());
        Queued { gate: self, number }
    }

    pub(super) fn set_failed(&self, has_failed: bool) {
        self.has_failed.store(has_failed, Relaxed);
    }

    /// After a transaction could not begin, tries one. Callers that wait together share a trial.
    pub(crate) async fn pass(
        &self,
        trial: impl Future<Output = Result<(), Failure>> + Send,
    ) -> Result<(), Failure> {
        let arrived = Instant::now();
        let mut last = self.trial.lock().await;
        match &*last {
            _ if !self.has_failed.load(Relaxed) => Ok(()),
            Some((failure, ended)) if *ended > arrived => Err(failure.clone()),
            _ => trial.await.inspect_err(|failure| *last = Some((failure.clone(), Instant::now()))),
        }
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<u64, Instant>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A transaction that waits for its connection.
pub(super) struct Queued<'g> {
    gate: &'g Gate,
    number: u64,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.gate.waiting().remove(&self.number);
    }
}
