//! A service that has started, and how it stops.

use std::{any::Any, collections::BTreeMap, time::Duration};

use futures_util::future::join_all;
use tokio::time::Instant;

use crate::{Engine, Job, JobName, store::MAX_SPAN, worker};

/// Each `Job` of a service, by its name.
pub(super) type Jobs = BTreeMap<String, Box<dyn Any + Send + Sync>>;

/// A [`Service`](super::Service) that has started. Dropping this handle does not stop it.
#[derive(Debug)]
pub struct Running {
    /// The worker and the relay, if this process runs them.
    pub(super) tasks: Vec<worker::Running>,
    pub(super) engines: Vec<Engine>,
    pub(super) jobs: Jobs,
}

impl Running {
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
    /// # Cancel safety
    /// If the future is dropped after its first poll, the worker and the relay stop as soon as they can, but
    /// the engines may not be drained.
    pub async fn stop(self, within: Duration) -> usize {
        let within = within.min(MAX_SPAN);
        let began = Instant::now();
        join_all(self.tasks.into_iter().map(|task| task.stop(within))).await;
        let left = within.saturating_sub(began.elapsed());
        join_all(self.engines.iter().map(|engine| engine.drain(left))).await.into_iter().sum()
    }
}
