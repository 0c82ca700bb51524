//! The limit for runs in progress, and the drain of an engine.

pub(crate) mod share;

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedMutexGuard, Semaphore, watch},
    time::{Instant, sleep_until, timeout},
};

use crate::{Error, Policy, error::ErrorKind};
use share::{Acquired, Share};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Open,
    /// No new run starts.
    Draining,
    /// Work is dropped, except work that must not be dropped.
    Stopping,
}

#[derive(Debug)]
struct Runs {
    stage: Stage,
    running: usize,
    /// The number of runs whose work must not be dropped.
    pinned: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct Admission {
    permits: Arc<Semaphore>,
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

    /// Returns the admission for a request that also needs a permit of this share.
    pub(crate) fn within(&self, share: Option<Arc<Share>>) -> Self {
        Self { share, ..self.clone() }
    }

    /// Returns a permit, or `None` if all permits are taken.
    ///
    /// # Errors
    /// `Unavailable` if the engine is draining.
    pub(crate) fn enter(&self) -> Result<Option<Permit>, Error> {
        self.admit(Acquired::try_acquire(&self.permits, self.share.as_ref()))
    }

    pub(crate) fn free_permits(&self) -> usize {
        let of_scope = self.share.as_ref().map_or(usize::MAX, |share| share.free_permits());
        self.permits.available_permits().min(of_scope)
    }

    /// Waits for a permit, first come, first served. Returns `None` if there is none until this time.
    ///
    /// # Errors
    /// `Unavailable` if the engine is draining.
    pub(crate) async fn wait(&self, until: Instant) -> Result<Option<Permit>, Error> {
        let acquired = tokio::select! {
            biased;
            acquired = Acquired::wait(&self.permits, self.share.as_ref()) => acquired,
            () = self.over(until) => None,
        };
        self.admit(acquired)
    }

    fn admit(&self, acquired: Option<Acquired>) -> Result<Option<Permit>, Error> {
        let mut has_entered = false;
        self.runs.send_if_modified(|runs| {
            has_entered = runs.stage == Stage::Open;
            runs.running += usize::from(has_entered && acquired.is_some());
            false // a drain does not wait for more runs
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

    /// Waits until this time, or until the engine starts no more runs.
    pub(crate) async fn over(&self, until: Instant) {
        tokio::select! {
            biased;
            () = sleep_until(until) => {}
            () = self.reached(Stage::Draining) => {}
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.runs.borrow().stage == Stage::Open
    }

    /// Waits until the engine drops work.
    pub(crate) async fn stopping(&self) {
        self.reached(Stage::Stopping).await;
    }

    async fn reached(&self, stage: Stage) {
        // `self` owns the sender, so the channel stays open.
        let _ = self.runs.subscribe().wait_for(|runs| runs.stage >= stage).await;
    }

    pub(crate) async fn drain(&self, within: Duration) -> usize {
        let reach = |stage: Stage| self.runs.send_modify(|runs| runs.stage = runs.stage.max(stage));
        let mut runs = self.runs.subscribe();
        reach(Stage::Draining);
        if timeout(within, runs.wait_for(|runs| runs.running == 0)).await.is_err() {
            reach(Stage::Stopping);
            // The release of a lease is one statement, which is repeated for some time if the store does not answer.
            let _ = timeout(Policy::SETTLE_WITHIN, runs.wait_for(|runs| runs.running <= runs.pinned)).await;
        }
        self.runs.borrow().running
    }
}

impl Permit {
    /// Declares that the work must not be dropped.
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
            // Only a drain waits for the counts. A notification wakes every run and every waiting request.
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
