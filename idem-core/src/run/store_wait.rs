//! Waits out an outage of the store once a run has begun an effect.
//!
//! Suppose a card is charged, and the database goes down before the result is committed. Only this run knows
//! the result, and the charge has to be booked. So the run keeps sending its write, for up to
//! `max_execution`. The caller does not wait so long: it learns that the outcome is unknown or that the
//! request is in progress, and the run goes on without it.

use std::{
    convert::Infallible,
    fmt,
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::time::{Instant, sleep_until};

use super::{Progress, Run, write_retry::retry_until_known};
use crate::{
    error::{StoreError, StoreErrorKind},
    event,
    store::ClaimRequest,
};

/// The pause after an attempt that has failed.
const PAUSE: Duration = Duration::from_millis(250);

/// What a run is still waiting for when its caller stops waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stall {
    Write,
    Transaction,
}

impl Progress {
    /// Returns whether the run has to wait for the store: ending the run would leave work unbooked, or leave a
    /// call in doubt that was never made.
    pub(crate) fn must_commit(&self) -> bool {
        if self.is_ending { self.journal.reached() } else { self.journal.reached_by_calls() }.must_finish()
    }
}

impl Run {
    /// Sends a write until its outcome is known: for the policy's `settle_within`, or with `must_commit`
    /// until its `max_execution`. The caller holds the lock on the record.
    ///
    /// # Errors
    /// The errors of [`retry_until_known`].
    pub(crate) async fn write<F, Fut>(
        &self,
        must_commit: bool,
        name: &'static str,
        call: F,
    ) -> Result<(), StoreError>
    where
        F: Fn() -> Fut + Send + Sync,
        Fut: Future<Output = Result<(), StoreError>> + Send,
    {
        let mut was_unknown = false;
        loop {
            let Err(error) = retry_until_known(self.policy().settle_within, name, &call).await else {
                return Ok(());
            };
            was_unknown |= error.kind() == StoreErrorKind::Unknown;
            if must_commit && Box::pin(self.wait_to_write_again(&error)).await {
                continue;
            }
            if was_unknown && error.kind() == StoreErrorKind::Unavailable {
                return Err(StoreError::new(StoreErrorKind::Unknown, name).with_source(error));
            }
            return Err(error);
        }
    }

    /// Pauses and returns `true` if a write is to be sent again after `settle_within` has passed. A lease
    /// that is over is no reason to stop, since the store accepts the write until another owner has come.
    pub(crate) async fn wait_to_write_again(&self, error: &StoreError) -> bool {
        if !self.may_wait_out(error) {
            return false;
        }
        self.stall(Stall::Write, Some(error));
        sleep_until(Instant::now() + PAUSE).await;
        self.renew_while_waiting().await;
        true
    }

    fn may_wait_out(&self, error: &StoreError) -> bool {
        matches!(error.kind(), StoreErrorKind::Unavailable | StoreErrorKind::Unknown)
            && self.started.elapsed() < self.policy().max_execution
    }

    fn stall(&self, stall: Stall, error: Option<&StoreError>) {
        if self.stall.send_replace(Some(stall)).is_none() {
            event::stalled(&self.claim, error);
        }
    }

    /// Waits until the caller should no longer wait for this run.
    pub(crate) async fn stalled(&self) -> Stall {
        // `self` owns the sender, so the channel stays open.
        let _ = self.stall.subscribe().wait_for(Option::is_some).await;
        self.stall.borrow().unwrap_or(Stall::Write)
    }
}

/// How long a store waits for the transaction of a run.
///
/// A run without an effect has one attempt. Any other run waits until its `max_execution`, unless the engine
/// stops, or no transaction of the store makes progress for a whole lease. In that case the run itself may be
/// the obstacle, for example because its handler holds a connection.
#[derive(Clone)]
pub struct TransactionWait {
    run: Arc<Run>,
    must_commit: bool,
    since: Instant,
    last_progress: Instant,
}

impl TransactionWait {
    pub(crate) fn of(run: &Arc<Run>, progress: &Progress) -> Self {
        let now = Instant::now();
        Self { run: Arc::clone(run), must_commit: progress.must_commit(), since: now, last_progress: now }
    }

    /// Returns the request that claimed the key.
    pub fn request(&self) -> &ClaimRequest {
        &self.run.request
    }

    /// Returns whether the run has done something that only its transaction can book.
    pub fn is_owed(&self) -> bool {
        self.must_commit
    }

    /// Awaits one attempt to begin the transaction, and renews the lease meanwhile.
    pub async fn during<T>(&self, attempt: impl Future<Output = T> + Send) -> T {
        tokio::select! {
            biased;
            done = attempt => done,
            never = self.heartbeat(), if self.must_commit => match never {},
            never = self.stall_later(), if self.must_commit => match never {},
        }
    }

    /// Pauses and returns `true` if the store should try again after this error. `has_moved` says that other
    /// transactions of the store are open, or have ended since the last attempt.
    pub async fn tries_again(&mut self, error: &StoreError, has_moved: bool) -> bool {
        let run = &self.run;
        if has_moved {
            self.last_progress = Instant::now();
        }
        let is_stuck = self.last_progress.elapsed() >= run.policy().lease_span();
        if !self.must_commit
            || is_stuck
            || !run.may_wait_out(error)
            || run.is_stopping.load(Ordering::Relaxed)
        {
            return false;
        }
        if self.since.elapsed() >= run.policy().settle_within {
            run.stall(Stall::Transaction, Some(error));
        }
        sleep_until(Instant::now() + PAUSE).await;
        true
    }

    async fn heartbeat(&self) -> Infallible {
        loop {
            Box::pin(self.run.renew_while_waiting()).await;
            sleep_until(Instant::now() + self.run.policy().lease_span() / 12).await;
        }
    }

    /// Releases the caller after twice `settle_within`. An attempt may take that long by default, so a short
    /// queue still ends in a response.
    async fn stall_later(&self) -> Infallible {
        sleep_until(self.since + self.run.policy().settle_within * 2).await;
        self.run.stall(Stall::Transaction, None);
        pending().await
    }
}

impl fmt::Debug for TransactionWait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TransactionWait").field("is_owed", &self.must_commit).finish_non_exhaustive()
    }
}
