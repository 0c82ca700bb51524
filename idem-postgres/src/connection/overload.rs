//! Holds new operations back while those that have begun get no transaction.
//!
//! Transactions wait in lines. A slow line stops only the operations that would wait in it after their effect.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use idem_core::{Scope, store::ClaimRequest};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

use crate::connection::Failure;

/// How often a new operation looks whether its line has moved.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The longest pause between two trials of a broken pool, in call timeouts.
const LONGEST_PAUSE: u32 = 12;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Line {
    /// All transactions that wait for a connection of the pool.
    Pool,
    /// The transactions of a scope that has its share of the pool, or that could not begin.
    Scope(Scope),
    /// The transactions that a handler begins on another driver's pool.
    Handler(u64),
}

pub(crate) struct Gate {
    late_after: Duration,
    call_timeout: Duration,
    state: Mutex<State>,
    /// Whether the last transaction on the pool could not begin.
    has_failed: AtomicBool,
    /// The last trial of the pool that failed, and its end.
    trial: tokio::sync::Mutex<Option<(Failure, Instant)>>,
    /// Each open transaction of sqlx has a clone of the first, and each of another driver one of the second.
    pub(super) open: [Arc<()>; 2],
}

#[derive(Default)]
struct State {
    /// Since when each transaction waits, in the order of arrival.
    waiting: HashMap<Line, BTreeMap<u64, Instant>>,
    /// For each scope that has found no shared permit, the one that only it can take.
    reserved: HashMap<Scope, Arc<Semaphore>>,
    /// The handlers whose last transaction could not begin, with their next trial and the pause before it.
    broken: HashMap<u64, (Instant, Duration)>,
}

impl Gate {
    pub(super) fn new(late_after: Duration, call_timeout: Duration) -> Self {
        let (state, has_failed, trial, open) = Default::default();
        Self { late_after, call_timeout, state, has_failed, trial, open }
    }

    /// Whether transactions of the store use the pool, so that a wait for it can end.
    pub(crate) fn has_transactions(&self, of_other_drivers: bool) -> bool {
        let [ours, foreign] = &self.open;
        Arc::strong_count(if of_other_drivers { foreign } else { ours }) > 1
    }

    /// Waits for a permit to take a connection: one of those that all scopes share, or the scope's own.
    pub(super) async fn permit(
        &self,
        shared: &Arc<Semaphore>,
        scope: &Scope,
    ) -> Option<OwnedSemaphorePermit> {
        if let Ok(permit) = Arc::clone(shared).try_acquire_owned() {
            return Some(permit);
        }
        let own = {
            let reserved = &mut self.state().reserved;
            reserved.retain(|_, own| Arc::strong_count(own) > 1);
            Arc::clone(reserved.entry(scope.clone()).or_insert_with(|| Arc::new(Semaphore::new(1))))
        };
        let _waiting = self.queue(Line::Scope(scope.clone()));
        tokio::select! {
            biased;
            permit = own.acquire_owned() => permit.ok(),
            permit = Arc::clone(shared).acquire_owned() => permit.ok(),
        }
    }

    pub(crate) fn queue(&self, line: Line) -> Waiting<'_> {
        let mut state = self.state();
        let waiting = state.waiting.entry(line.clone()).or_default();
        let number = waiting.last_key_value().map_or(0, |(last, _)| last + 1);
        waiting.insert(number, Instant::now());
        Waiting { gate: self, line, number }
    }

    pub(crate) fn set_broken(&self, handler: u64, is_broken: bool) {
        let broken = &mut self.state().broken;
        if is_broken {
            broken.entry(handler).or_insert((Instant::now() + self.call_timeout, self.call_timeout));
        } else {
            broken.remove(&handler);
        }
    }

    pub(super) fn set_failed(&self, has_failed: bool) {
        self.has_failed.store(has_failed, Relaxed);
    }

    pub(crate) fn is_open(&self, request: &ClaimRequest) -> bool {
        let is_broken = self.has_failed.load(Relaxed) || self.state().broken.contains_key(&request.handler);
        !is_broken && !self.is_late(&Line::Pool) && !self.is_slow(request)
    }

    /// After a transaction could not begin on the pool, tries one. Callers that wait together share a trial.
    pub(crate) async fn try_pool(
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

    /// Waits until the lines of its scope and its route let a new operation start.
    ///
    /// # Errors
    /// Why it may not start now, or by this time.
    pub(crate) async fn pass(&self, request: &ClaimRequest, until: Instant) -> Result<(), &'static str> {
        while self.is_slow(request) {
            if Instant::now() >= until {
                return Err(
                    "earlier operations of this scope or route wait for their transactions, so no operation is started",
                );
            }
            sleep_until(until.min(Instant::now() + LOOK_EVERY)).await;
        }
        // Only a handler can try its pool, so now and then an operation has to take the risk.
        match self.state().broken.get_mut(&request.handler) {
            Some((trial, _)) if Instant::now() < *trial => Err(
                "the last transaction of this route could not begin on its driver's pool, so no operation is started",
            ),
            Some((trial, pause)) => {
                *pause = (*pause * 2).min(self.call_timeout * LONGEST_PAUSE);
                *trial = Instant::now() + *pause;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn is_slow(&self, request: &ClaimRequest) -> bool {
        self.is_late(&Line::Handler(request.handler))
            || self.is_late(&Line::Scope(request.id.scope().clone()))
    }

    pub(super) fn is_late(&self, line: &Line) -> bool {
        let state = self.state();
        let first = state.waiting.get(line).and_then(BTreeMap::first_key_value);
        first.is_some_and(|(_, since)| since.elapsed() >= self.late_after)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A transaction in a line.
pub(crate) struct Waiting<'l> {
    gate: &'l Gate,
    line: Line,
    number: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let lines = &mut self.gate.state().waiting;
        if let Some(waiting) = lines.get_mut(&self.line) {
            waiting.remove(&self.number);
            if waiting.is_empty() {
                lines.remove(&self.line);
            }
        }
    }
}
