//! Admission control: the permits that limit an engine's concurrent runs, and the drain of the engine.

pub(crate) mod share;

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedMutexGuard, Semaphore, watch},
    time::{Instant, sleep_until, timeout},
};

use crate::{Error, Policy, error::ErrorKind};
use share::{Acquired, Share};

/// How far the shutdown of an engine has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// New runs may start.
    Open,
    /// No new run starts.
    Draining,
    /// The futures of running work are dropped, unless the run has pinned its permit.
    Stopping,
}

/// The state that a drain watches.
#[derive(Debug)]
struct Runs {
    stage: Stage,
    running: usize,
    /// The number of runs that have pinned their permit, because their work must not be dropped.
    pinned: usize,
}

/// Hands out the permits of one engine. Clones share the permits.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    permits: Arc<Semaphore>,
    /// The permits of the request's scope, if the engine limits each scope.
    share: Option<Arc<Share>>,
    runs: Arc<watch::Sender<Runs>>,
}

/// The permit of a run, which is free again when this value is dropped.
#[derive(Debug)]
pub(crate) struct Permit {
    _acquired: Acquired,
    runs: Arc<watch::Sender<Runs>>,
    pinned: bool,
    /// A lock that the run holds for as long as its permit.
    lock: Option<OwnedMutexGuard<()>>,
}

impl Admission {
    pub(crate) fn new(runs: usize) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(runs.clamp(1, Semaphore::MAX_PERMITS))),
            share: None,
            runs: Arc::new(watch::Sender::new(Runs { stage: Stage::Open, running: 0, pinned: 0 })),
        }
    }

    /// Returns the admission for a request that also needs a permit from its scope's share.
    pub(crate) fn within(&self, share: Option<Arc<Share>>) -> Self {
        Self { share, ..self.clone() }
    }

    pub(crate) fn drains_with(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.runs, &other.runs)
    }

    /// Returns a permit, or `None` if all permits are taken.
    ///
    /// # Errors
    /// `Unavailable` if the engine is draining.
    pub(crate) fn enter(&self) -> Result<Option<Permit>, Error> {
        self.admit(Acquired::try_acquire(&self.permits, self.share.as_ref()))
    }

    pub(crate) fn free_permits(&self) -> usize {
        let scope_permits = self.share.as_ref().map_or(usize::MAX, |share| share.free_permits());
        self.permits.available_permits().min(scope_permits)
    }

    /// Waits for a permit, first come, first served. Returns `None` if no permit becomes free before the
    /// deadline `until`.
    ///
    /// # Errors
    /// `Unavailable` if the engine is draining.
    pub(crate) async fn wait(&self, until: Instant) -> Result<Option<Permit>, Error> {
        let acquired = tokio::select! {
            biased;
            acquired = Acquired::wait(&self.permits, self.share.as_ref()) => acquired,
            () = self.deadline_or_drain(until) => None,
        };
        self.admit(acquired)
    }

    /// Turns acquired permits into the permit of a run. The stage is checked and the run is counted in one
    /// step, so that a drain misses no run.
    fn admit(&self, acquired: Option<Acquired>) -> Result<Option<Permit>, Error> {
        let mut has_entered = false;
        self.runs.send_if_modified(|runs| {
            has_entered = runs.stage == Stage::Open;
            runs.running += usize::from(has_entered && acquired.is_some());
            // Nobody is notified, because a drain waits only for the count to fall.
            false
        });
        if !has_entered {
            let message = "the engine is draining; retry elsewhere with the same key";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        Ok(acquired.map(|it| Permit {
            _acquired: it,
            runs: Arc::clone(&self.runs),
            pinned: false,
            lock: None,
        }))
    }

    /// Waits until the deadline `until`, or until the engine starts to drain.
    pub(crate) async fn deadline_or_drain(&self, until: Instant) {
        tokio::select! {
            biased;
            () = sleep_until(until) => {}
            () = self.wait_for_stage(Stage::Draining) => {}
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.runs.borrow().stage == Stage::Open
    }

    /// Waits until a drain has timed out, and the engine drops running work.
    pub(crate) async fn stopping(&self) {
        self.wait_for_stage(Stage::Stopping).await;
    }

    async fn wait_for_stage(&self, stage: Stage) {
        // `self` owns the sender, so the channel stays open.
        let _ = self.runs.subscribe().wait_for(|runs| runs.stage >= stage).await;
    }

    /// Refuses new runs, and waits up to `within` for the running ones. After that, has all unpinned work
    /// dropped. Returns the number of runs that are still in progress.
    pub(crate) async fn drain(&self, within: Duration) -> usize {
        let advance_to = |stage: Stage| self.runs.send_modify(|runs| runs.stage = runs.stage.max(stage));
        let mut runs = self.runs.subscribe();
        advance_to(Stage::Draining);
        if timeout(within, runs.wait_for(|runs| runs.running == 0)).await.is_err() {
            advance_to(Stage::Stopping);
            // Each dropped run releases its lease with one statement, which is retried for some time if the
            // store does not reply.
            let _ = timeout(Policy::SETTLE_WITHIN, runs.wait_for(|runs| runs.running <= runs.pinned)).await;
        }
        self.runs.borrow().running
    }
}

impl Permit {
    /// Declares that a drain must not drop the work of this run.
    ///
    /// Returns `false` and changes nothing if the engine already drops work.
    pub(crate) fn pin(&mut self) -> bool {
        let pinned = &mut self.pinned;
        self.runs.send_if_modified(|runs| {
            let is_new = !*pinned && runs.stage != Stage::Stopping;
            *pinned |= is_new;
            runs.pinned += usize::from(is_new);
            is_new && runs.stage != Stage::Open
        });
        self.pinned
    }

    /// Keeps a lock until this permit is dropped.
    pub(crate) fn hold(&mut self, lock: OwnedMutexGuard<()>) {
        self.lock = Some(lock);
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.pinned
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.runs.send_if_modified(|runs| {
            runs.running -= 1;
            runs.pinned -= usize::from(self.pinned);
            // Only a drain waits for the counts, so nobody is notified before a drain: a notification wakes
            // every run and every waiting request.
            runs.stage != Stage::Open
        });
    }
}

#[cfg(test)]
#[cfg(not(idem_schedules))]
mod tests {
    use super::*;

    #[test]
    fn a_run_wakes_no_other_request() {
        let admission = Admission::new(1);
        let other = admission.runs.subscribe();
        assert!(admission.enter().expect("open").expect("free").pin());
        assert!(!other.has_changed().expect("open"));
    }
}
