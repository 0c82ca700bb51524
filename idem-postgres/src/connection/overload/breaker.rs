//! Circuit breakers, which refuse new claims after a transaction could not begin.

use std::{
    collections::HashMap,
    sync::{
        Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::time::Instant;

use crate::connection::Failure;

/// The longest pause between two trials of a route's circuit breaker, in call timeouts. It is long, because
/// each trial risks a charge.
const LONGEST_PAUSE: u32 = 12;

/// The circuit breaker for the application's pool. It applies to all claims of the store.
#[derive(Default)]
pub(crate) struct StoreBreaker {
    /// Whether the last transaction on the pool could not begin.
    is_tripped: AtomicBool,
    /// The last trial that failed, and the moment of its end. The lock is held during a trial.
    failed_trial: tokio::sync::Mutex<Option<(Failure, Instant)>>,
}

impl StoreBreaker {
    pub(crate) fn trip(&self) {
        self.is_tripped.store(true, Relaxed);
    }

    pub(crate) fn reset(&self) {
        self.is_tripped.store(false, Relaxed);
    }

    pub(super) fn is_tripped(&self) -> bool {
        self.is_tripped.load(Relaxed)
    }

    /// If the breaker has tripped, begins a `trial` transaction. Claims that wait together share one trial.
    pub(crate) async fn admit(
        &self,
        trial: impl Future<Output = Result<(), Failure>> + Send,
    ) -> Result<(), Failure> {
        let arrived = Instant::now();
        let mut last = self.failed_trial.lock().await;
        match &*last {
            _ if !self.is_tripped() => Ok(()),
            Some((failure, ended)) if *ended > arrived => Err(failure.clone()),
            _ => trial.await.inspect_err(|failure| *last = Some((failure.clone(), Instant::now()))),
        }
    }
}

/// One circuit breaker for each route whose handler begins transactions on another driver's pool.
pub(crate) struct RouteBreakers {
    call_timeout: Duration,
    /// The routes whose last transaction could not begin, each with its next trial and the pause before it.
    tripped: Mutex<HashMap<u64, (Instant, Duration)>>,
}

impl RouteBreakers {
    pub(super) fn new(call_timeout: Duration) -> Self {
        Self { call_timeout, tripped: Mutex::default() }
    }

    pub(crate) fn trip(&self, route: u64) {
        self.tripped().entry(route).or_insert((Instant::now() + self.call_timeout, self.call_timeout));
    }

    pub(crate) fn reset(&self, route: u64) {
        self.tripped().remove(&route);
    }

    pub(super) fn is_tripped(&self, route: u64) -> bool {
        self.tripped().contains_key(&route)
    }

    /// Refuses the claims of a route whose breaker has tripped. Only the handler can try its pool, so after
    /// each pause one operation is admitted as a trial, although it risks an effect that cannot be booked.
    pub(super) fn admit(&self, route: u64) -> Result<(), &'static str> {
        match self.tripped().get_mut(&route) {
            Some((next_trial, _)) if Instant::now() < *next_trial => Err(
                "the last transaction of this route could not begin on its driver's pool, so no operation is started",
            ),
            Some((next_trial, pause)) => {
                *pause = (*pause * 2).min(self.call_timeout * LONGEST_PAUSE);
                *next_trial = Instant::now() + *pause;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn tripped(&self) -> MutexGuard<'_, HashMap<u64, (Instant, Duration)>> {
        self.tripped.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
