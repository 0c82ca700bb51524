//! A service that has started, and how it stops.

use std::{
    any::Any,
    collections::BTreeMap,
    mem,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::{Engine, Job, JobName, store::MAX_SPAN, worker};

/// Each `Job` of a service, by its name.
pub(super) type Jobs = BTreeMap<String, Box<dyn Any + Send + Sync>>;

/// A [`Service`](super::Service) that has started. Dropping this handle does not stop it. Clones are handles of
/// the same service, so a route for a health check can have one.
#[derive(Clone, Debug)]
pub struct Running {
    /// The worker and the relay, if this process runs them. A stop takes them out.
    tasks: Arc<Mutex<Vec<worker::Running>>>,
    /// A flag for each of the tasks.
    have_ended: Vec<Arc<AtomicBool>>,
    engines: Vec<Engine>,
    jobs: Arc<Jobs>,
}

impl Running {
    pub(super) fn new(tasks: Vec<worker::Running>, engines: Vec<Engine>, jobs: Jobs) -> Self {
        let have_ended = tasks.iter().map(|task| Arc::clone(&task.has_failed)).collect();
        Self { tasks: Arc::new(Mutex::new(tasks)), have_ended, engines, jobs: Arc::new(jobs) }
    }

    /// Returns `false` once the worker or the relay that this process has started has ended: after a panic,
    /// with its runtime, or by a [stop](Self::stop). A process that has started neither is healthy.
    ///
    /// It does not ask the store, so an outage of the database restarts no process.
    #[doc(alias = "is_running")]
    pub fn is_healthy(&self) -> bool {
        !self.have_ended.iter().any(|has_ended| has_ended.load(Ordering::Relaxed))
    }

    /// Returns a job of the service, so that a consumer, a loop over rows or a test can [run](Job::run) it.
    ///
    /// # Panics
    /// If the service has no job with this name and these types.
    #[track_caller]
    pub fn job<I: 'static, O: 'static, D>(&self, name: JobName<I, O, D>) -> &Job<I, O> {
        match self.jobs.get(&name.to_string()).and_then(|job| job.downcast_ref()) {
            Some(job) => job,
            None => panic!("the service lacks the job `{name}`; register this constant with `Service::job`"),
        }
    }

    /// Stops the worker and the relay, and then [drains](Engine::drain) the engines of all routes and jobs.
    /// Returns the number of runs that are still in progress. Stop your server first, since a draining engine
    /// refuses new requests with 503.
    ///
    /// Runs may finish by themselves for the time `within`. Ending the leases of the others can take 10
    /// seconds more.
    ///
    /// **The engines stay drained for good,** so a second service on one of them would run no job, and
    /// respond with 503. Give it a new engine.
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, the worker and the relay stop as soon as they can, but
    /// the engines may not be drained.
    pub async fn stop(self, within: Duration) -> usize {
        let within = within.min(MAX_SPAN);
        let began = Instant::now();
        for has_ended in &self.have_ended {
            has_ended.store(true, Ordering::Relaxed);
        }
        let tasks = mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        join_all(tasks.into_iter().map(|task| task.stop(within))).await;
        let left = within.saturating_sub(began.elapsed());
        join_all(self.engines.iter().map(|engine| engine.drain(left))).await.into_iter().sum()
    }
}
