//! Keeps the transactions of one scope, or of another driver's pool, from holding up the others.
//!
//! The gate stops all new operations. A line stops only those that would wait in it after their effect.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use idem_core::{Scope, store::ClaimRequest};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

/// How often a new operation looks whether its line has moved.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The longest pause between two trials of a broken pool, in call timeouts.
const LONGEST_PAUSE: u32 = 12;

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Line {
    /// The transactions of a scope that has its share of the pool, or that could not begin.
    Scope(Scope),
    /// The transactions that a handler begins on another driver's pool.
    Handler(u64),
}

pub(crate) struct Lines {
    late_after: Duration,
    call_timeout: Duration,
    state: Mutex<State>,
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

impl Lines {
    pub(super) fn new(late_after: Duration, call_timeout: Duration) -> Self {
        Self { late_after, call_timeout, state: Mutex::default() }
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
        Waiting { lines: self, line, number }
    }

    pub(crate) fn set_broken(&self, handler: u64, is_broken: bool) {
        let broken = &mut self.state().broken;
        if is_broken {
            broken.entry(handler).or_insert((Instant::now() + self.call_timeout, self.call_timeout));
        } else {
            broken.remove(&handler);
        }
    }

    pub(crate) fn are_open(&self, request: &ClaimRequest) -> bool {
        !self.is_slow(request) && !self.state().broken.contains_key(&request.handler)
    }

    /// Waits until a new operation may start.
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
        let waiting = &self.state().waiting;
        let is_late = |line| {
            let first = waiting.get(&line).and_then(BTreeMap::first_key_value);
            first.is_some_and(|(_, since)| since.elapsed() >= self.late_after)
        };
        !waiting.is_empty()
            && (is_late(Line::Handler(request.handler)) || is_late(Line::Scope(request.id.scope().clone())))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A transaction in a line.
pub(crate) struct Waiting<'l> {
    lines: &'l Lines,
    line: Line,
    number: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let lines = &mut self.lines.state().waiting;
        if let Some(waiting) = lines.get_mut(&self.line) {
            waiting.remove(&self.number);
            if waiting.is_empty() {
                lines.remove(&self.line);
            }
        }
    }
}
