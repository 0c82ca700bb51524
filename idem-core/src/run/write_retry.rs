//! Repeats a call of the store whose outcome is unknown, until the outcome is known or the time is over.

use std::{panic::AssertUnwindSafe, time::Duration};

use futures_util::FutureExt as _;
use tokio::time::{Instant, timeout_at};

use crate::{
    KeyStore,
    error::{StoreError, StoreErrorKind},
    event,
    store::{ClaimOutcome, ClaimRequest},
};

/// The pause before the first repeat, which doubles up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// Sends the same write until its outcome is known or the time `within` is over.
///
/// # Errors
/// A definite error of the store. When the time is over, `Unknown` if an attempt may have happened, else
/// `Unavailable`.
pub(crate) async fn retry_until_known<T, F, Fut>(
    within: Duration,
    name: &'static str,
    call: F,
) -> Result<T, StoreError>
where
    T: Send,
    F: Fn() -> Fut + Send,
    Fut: Future<Output = Result<T, StoreError>> + Send,
{
    let mut retry = Retry::within(within);
    loop {
        match timeout_at(retry.deadline, catch_panic(name, call())).await {
            Ok(Ok(value)) => return Ok(value),
            Ok(Err(error)) => retry.after(error).await?,
            Err(_) => retry.after(retry.timed_out(name)).await?,
        }
    }
}

/// Sends the same claim until its outcome is known. Also returns when the last attempt was sent, because the
/// owner counts its lease from that time.
///
/// After `Unavailable`, the claim is repeated only if an earlier attempt may have happened. Otherwise a retry
/// of the client is cheaper than an open connection. `is_own` says that this caller has sent the claim
/// before, so an earlier attempt may have happened.
///
/// # Errors
/// The errors of [`retry_until_known`].
pub(crate) async fn claim_until_known(
    store: &dyn KeyStore,
    request: &ClaimRequest,
    within: Duration,
    is_own: bool,
) -> Result<(ClaimOutcome, Instant), StoreError> {
    let mut retry = Retry { unknown: is_own, ..Retry::within(within) };
    loop {
        let sent = Instant::now();
        match timeout_at(retry.deadline, catch_panic("claim", store.claim(request))).await {
            Ok(Ok(outcome)) => return Ok((outcome.reject_sealed("claim")?, sent)),
            Ok(Err(error)) if error.kind() == StoreErrorKind::Unavailable && !retry.unknown => {
                return Err(error);
            }
            Ok(Err(error)) => retry.after(error).await?,
            Err(_) => retry.after(retry.timed_out("claim")).await?,
        }
    }
}

/// Turns a panic of the store into `Unknown`, because the call may have happened.
pub(crate) async fn catch_panic<T>(
    operation: &'static str,
    call: impl Future<Output = Result<T, StoreError>> + Send,
) -> Result<T, StoreError> {
    AssertUnwindSafe(call).catch_unwind().await.unwrap_or_else(|_| {
        Err(StoreError::new(StoreErrorKind::Unknown, operation).because("the store panicked"))
    })
}

/// The backoff and the deadline of one repeated call.
struct Retry {
    deadline: Instant,
    pause: Duration,
    /// An attempt may have reached the store.
    unknown: bool,
    /// Why the last attempt failed.
    reason: Option<String>,
}

impl Retry {
    fn within(within: Duration) -> Self {
        Self { deadline: Instant::now() + within, pause: FIRST_PAUSE, unknown: false, reason: None }
    }

    /// Returns the error for an attempt that the deadline has cut short. That attempt most likely waited for
    /// the same thing as the attempt before, so the error names the earlier reason.
    fn timed_out(&self, name: &'static str) -> StoreError {
        let error = StoreError::new(StoreErrorKind::Unknown, name);
        match &self.reason {
            Some(reason) => error.because(format!("no answer in time; before that, {reason}")),
            None => error,
        }
    }

    /// Waits before the next attempt, or returns the final error.
    #[expect(clippy::disallowed_methods, reason = "the engine's pause between two attempts")]
    async fn after(&mut self, error: StoreError) -> Result<(), StoreError> {
        match error.kind() {
            StoreErrorKind::Unknown => {
                self.unknown = true;
                event::outcome_unknown(error.operation());
            }
            StoreErrorKind::Unavailable => {}
            StoreErrorKind::ClaimLost
            | StoreErrorKind::TooLate
            | StoreErrorKind::Corrupt
            | StoreErrorKind::Invalid => return Err(error),
        }
        if Instant::now() + self.pause >= self.deadline {
            if self.unknown && error.kind() != StoreErrorKind::Unknown {
                return Err(StoreError::new(StoreErrorKind::Unknown, error.operation()).with_source(error));
            }
            return Err(error);
        }
        self.reason = error.reason().map(str::to_owned);
        tokio::time::sleep(self.pause).await;
        self.pause = (self.pause * 2).min(LONGEST_PAUSE);
        Ok(())
    }
}

#[cfg(all(test, not(idem_schedules)))]
mod tests {
    use std::{future::pending, sync::Once};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_that_the_deadline_cuts_short_names_the_failure_before_it() {
        let first = Once::new();
        let call = || async {
            if first.is_completed() {
                return pending().await;
            }
            first.call_once(|| {});
            Err(StoreError::new(StoreErrorKind::Unavailable, "complete").because("the write lock is held"))
        };
        let error =
            retry_until_known::<(), _, _>(Duration::from_secs(10), "complete", call).await.unwrap_err();
        assert_eq!(error.kind(), StoreErrorKind::Unknown);
        assert!(error.to_string().contains("the write lock is held"), "{error}");
    }
}
