//! The limit for runs in progress, and the drain of an engine.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, sleep_until, timeout},
};

use super::share::{Permit, Share};
use crate::{Error, Policy, error::ErrorKind, planted};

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
pub(super) struct Admission {
    places: Arc<Semaphore>,
    share: Option<Arc<Share>>,
    runs: Arc<watch::Sender<Runs>>,
}

/// The place of a run, which is free again when this value is dropped.
#[derive(Debug)]
pub(crate) struct Place {
    _permit: Permit,
    runs: Arc<watch::Sender<Runs>>,
    pinned: bool,
}

impl Admission {
    pub(super) fn new(runs: usize) -> Self {
        Self {
            places: Arc::new(Semaphore::new(runs.clamp(1, Semaphore::MAX_PERMITS))),
            share: None,
            runs: Arc::new(watch::Sender::new(Runs { stage: Stage::Open, running: 0, pinned: 0 })),
        }
    }

    /// Returns the admission for a request that also needs a place of this share.
    pub(super) fn within(&self, share: Option<Arc<Share>>) -> Self {
        Self { share, ..self.clone() }
    }

    /// Returns a place, or `None` if all places are taken.
    ///
    /// # Errors
    /// `Unavailable` if the engine is draining.
    pub(super) fn enter(&self) -> Result<Option<Place>, Error> {
        self.admit(Permit::try_acquire(&self.places, self.share.as_ref()))
    }

    /// Waits for a place, first come, first served. Returns `None` if there is none until this time.
    ///
    /// # Errors
    /// `Unavailable` if the engine is draining.
    pub(super) async fn wait(&self, until: Instant) -> Result<Option<Place>, Error> {
        let permit = tokio::select! {
            biased;
            permit = Permit::acquire(&self.places, self.share.as_ref()) => permit,
            () = self.over(until) => None,
        };
        self.admit(permit)
    }

    fn admit(&self, permit: Option<Permit>) -> Result<Option<Place>, Error> {
        let mut has_entered = false;
        self.runs.send_if_modified(|runs| {
            has_entered = runs.stage == Stage::Open || planted("open, then a place");
            runs.running += usize::from(has_entered && permit.is_some());
            false // a drain does not wait for more runs
        });
        if !has_entered {
            let message = "the engine is draining; retry elsewhere with the same key";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        Ok(permit.map(|permit| Place { _permit: permit, runs: Arc::clone(&self.runs), pinned: false }))
    }

    /// Waits until this time, or until the engine starts no more runs.
    pub(super) async fn over(&self, until: Instant) {
        tokio::select! {
            biased;
            () = sleep_until(until) => {}
            () = self.reached(Stage::Draining) => {}
        }
    }

    /// Waits until the engine drops work.
    pub(super) async fn stopping(&self) {
        if planted("subscribe, and do not look") && self.runs.subscribe().changed().await.is_ok() {
            return;
        }
        self.reached(Stage::Stopping).await;
    }

    async fn reached(&self, stage: Stage) {
        // `self` owns the sender, so the channel stays open.
        let _ = self.runs.subscribe().wait_for(|runs| runs.stage >= stage).await;
    }

    pub(super) async fn drain(&self, within: Duration) -> usize {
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

impl Place {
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

    pub(crate) fn is_pinned(&self) -> bool {
        self.pinned
    }
}

impl Drop for Place {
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
