//! Holds back an at-most-once call after its process was frozen, until the store has renewed the lease.
//!
//! Suppose a virtual machine is paused just before it sends a payout. The lease ends, a reconciliation finds
//! that nothing was sent, and another run pays. Then the machine wakes up, and would pay a second time.
//!
//! So a call that was not polled for half a lease waits for a renewal, and is dropped if the renewal fails. A
//! renewal raises the version of the record, and the reconciliation's decision raises its token, so the store
//! accepts only the first of the two. The clocks only say when to ask the store.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, SystemTime},
};

use futures_util::future::BoxFuture;
use tokio::time::{Instant, Sleep, sleep_until};

use super::{Run, cancel_safety::shield, results::Encoded, write_retry::retry_until_known};
use crate::{
    Error, Fault,
    error::{ErrorKind, StoreError, StoreErrorKind},
    event,
};

/// A time on both clocks, because some hosts stop the monotonic clock during a freeze.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(super) monotonic: Instant,
    wall: SystemTime,
}

impl Moment {
    #[expect(clippy::disallowed_methods, reason = "a jump only causes a renewal, which the store judges")]
    pub(crate) fn now() -> Self {
        Self { monotonic: Instant::now(), wall: SystemTime::now() }
    }

    /// Returns the time since this moment, by the clock that has moved further.
    fn elapsed(self) -> Duration {
        let now = Self::now();
        let by_wall = now.wall.duration_since(self.wall).unwrap_or_default();
        by_wall.max(now.monotonic.saturating_duration_since(self.monotonic))
    }
}

/// Notices that a call was not polled for half a lease. A shorter freeze cannot end a lease that was renewed
/// after each third.
struct Guard<'a> {
    run: &'a Arc<Run>,
    last_poll: Moment,
    /// Causes polls while the call waits, so that a slow provider does not look like a freeze.
    tick: Pin<Box<Sleep>>,
    state: State,
}

enum State {
    NeverFrozen,
    /// The call waits for this renewal.
    Held(BoxFuture<'static, Result<Moment, Error>>),
    /// The call continues beside [`Run::keep_renewing`].
    Renewing(BoxFuture<'static, Error>),
}

impl Guard<'_> {
    /// Is ready if the call may be polled now. After an error, the call has to be dropped.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        let span = self.run.policy().lease_span();
        loop {
            if let State::Held(renewal) = &mut self.state {
                self.last_poll = ready!(renewal.as_mut().poll(context))?;
                let renewing = Arc::clone(self.run).keep_renewing(self.last_poll);
                self.state = State::Renewing(Box::pin(renewing));
            }
            if let State::Renewing(renewing) = &mut self.state
                && let Poll::Ready(refusal) = renewing.as_mut().poll(context)
            {
                return Poll::Ready(Err(refusal));
            }
            // The clocks are read first, so that no freeze can fall between the check and the new time.
            let now = Moment::now();
            let stood_still = self.last_poll.elapsed();
            if stood_still < span / 2 {
                self.last_poll = now;
                while self.tick.as_mut().poll(context).is_ready() {
                    self.tick.set(sleep_until(Instant::now() + span / 6));
                }
                return Poll::Ready(Ok(()));
            }
            event::call_held_back(&self.run.claim, stood_still);
            let within = span.max(self.run.policy().settle_within);
            self.state = State::Held(Box::pin(shield(Arc::clone(self.run).renew_after_freeze(within))));
        }
    }
}

impl Run {
    /// Awaits an at-most-once call, and drops it if the lease cannot be renewed after a freeze.
    ///
    /// `asked` is a time before the start record was sent. The check of the lease since then has covered the
    /// monotonic clock, so only the time that this clock has missed counts as a freeze.
    pub(super) async fn guard_against_freezes(
        self: &Arc<Self>,
        asked: Moment,
        mut call: BoxFuture<'_, Result<Encoded, Fault>>,
    ) -> Result<Encoded, Fault> {
        let monotonic = Instant::now();
        let began =
            Moment { monotonic, wall: asked.wall + monotonic.saturating_duration_since(asked.monotonic) };
        let tick = Box::pin(sleep_until(monotonic + self.policy().lease_span() / 6));
        let mut guard = Guard { run: self, last_poll: began, tick, state: State::NeverFrozen };
        poll_fn(|context| {
            ready!(guard.poll(context)).map_err(|cause| {
                let message = "the process stood still and its lease was not renewed, so the call is dropped";
                Fault::unknown(Error::new(ErrorKind::ClaimLost, message).with_source(cause))
            })?;
            call.as_mut().poll(context)
        })
        .await
    }

    /// Renews the lease of a call after a freeze, since the heartbeat may have stopped.
    /// Returns only if the store refuses. A silent store does not stop the call, as for any slow call.
    async fn keep_renewing(self: Arc<Self>, renewed: Moment) -> Error {
        let span = self.policy().lease_span();
        let within = self.policy().settle_within.min(span / 3);
        let mut next = renewed.monotonic + span / 3;
        loop {
            sleep_until(next).await;
            next = match shield(Arc::clone(&self).renew_after_freeze(within)).await {
                Ok(sent) => sent.monotonic + span / 3,
                Err(error) if error.kind() == ErrorKind::ClaimLost => return error,
                Err(_) => Instant::now() + span / 12,
            };
        }
    }

    /// Renews the lease in the store, also if the heartbeat has stopped. Returns when the renewal was
    /// sent.
    async fn renew_after_freeze(self: Arc<Self>, within: Duration) -> Result<Moment, Error> {
        let span = self.policy().lease_span();
        // The calls of a batch wait for this lock, so their time counts from here, and they share a renewal.
        let deadline = Instant::now() + within;
        let mut progress = self.lock_running().await?;
        if let Some(sent) = progress.renewed_after_freeze.filter(|sent| sent.elapsed() < span / 6) {
            return Ok(sent);
        }
        let renew = || async {
            let sent = Moment::now();
            self.store.renew(&self.claim, span).await?;
            if sent.elapsed() >= span / 2 {
                let too_old = StoreError::new(StoreErrorKind::Unavailable, "renew");
                return Err(too_old.because("the reply is too old"));
            }
            Ok(sent)
        };
        match retry_until_known(deadline.saturating_duration_since(Instant::now()), "renew", renew).await {
            Ok(sent) => Ok(*progress.renewed_after_freeze.insert(sent)),
            Err(error) if error.kind() == StoreErrorKind::ClaimLost => {
                Err(self.note_failed_write(&mut progress, error))
            }
            Err(error) => {
                event::renewal_failed(&self.claim, &error);
                Err(error.into())
            }
        }
    }
}
