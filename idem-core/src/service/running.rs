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

use super::on_demand::{OnDemand, Pass};
use crate::{
    Engine, Job, JobName,
    error::{StoreError, StoreErrorKind},
    store::MAX_SPAN,
    worker,
};

/// Each `Job` of a service, by its name.
pub(super) type Jobs = BTreeMap<String, Box<dyn Any + Send + Sync>>;

/// A [`Service`](super::Service) that has started. Dropping this handle does not stop it. Clones are handles of
/// the same service, so a route for a health check can have one.
#[derive(Clone, Debug)]
pub struct Running {
    /// The worker and the relay, if this process runs them. A stop takes them out.
    tasks: Arc<Mutex<Vec<worker::RunningWorker>>>,
    /// A flag for each of the tasks.
    have_ended: Vec<Arc<AtomicBool>>,
    pub(super) engines: Vec<Engine>,
    jobs: Arc<Jobs>,
    /// A route runs on the threads of its server.
    pub(super) stops_before_server: bool,
    /// `None` after a plain start.
    pub(super) on_demand: Option<Arc<OnDemand>>,
}

impl Running {
    pub(super) fn new(
        tasks: Vec<worker::RunningWorker>,
        engines: Vec<Engine>,
        jobs: Jobs,
        stops_before_server: bool,
    ) -> Self {
        let have_ended = tasks.iter().map(|task| Arc::clone(&task.has_failed)).collect();
        Self {
            tasks: Arc::new(Mutex::new(tasks)),
            have_ended,
            engines,
            jobs: Arc::new(jobs),
            stops_before_server,
            on_demand: None,
        }
    }

    /// Returns `false` once the worker or the relay that this process has started has ended: after a panic,
    /// with its runtime, or by a [stop](Self::stop). A process that has started neither is healthy. Such a panic
    /// is also logged.
    ///
    /// It does not ask the store, so an outage of the database restarts no process.
    #[doc(alias = "is_running")]
    pub fn is_healthy(&self) -> bool {
        !self.have_ended.iter().any(|has_ended| has_ended.load(Ordering::Relaxed))
    }

    /// Returns a job of the service, so that a consumer, a loop over rows or a test can [run](Job::run) it.
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use idem::{JobError, JobName, service::Running};
    ///
    /// const RECEIPT: JobName<String> = JobName::new("receipt");
    ///
    /// async fn send_receipt_now(running: &Running, payment: String) -> Result<(), JobError> {
    ///     running.job(RECEIPT).run(&payment, payment.clone()).await
    /// }
    /// ```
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

    /// Runs what is due for a service that was started [on demand](super::Service::on_demand): reconciliations,
    /// abandoned requests, queued jobs and events. Each call also deletes up to 1,000 expired rows.
    ///
    /// It works in rounds, and returns after a round that has ended no operation and no message. It begins
    /// nothing after the time `within`, but waits for what it has begun, so **it can overrun by its longest
    /// run,** up to 15 minutes.
    ///
    /// A pass that is called during another one waits for its turn. The service stays open, so you can call
    /// `pass` again. Call [`stop`](Self::stop) before the process exits. If more rows expire than your passes
    /// delete, also run `idem sweep`.
    ///
    /// Set the timeouts of the host and of its timer to `within` plus the time of your slowest handler. A pass
    /// continues if the timer hangs up, but the host may then freeze it. Do not stretch the interval to hours: idem
    /// can repeat an interrupted charge only while the provider remembers its key, and the worker does not make the
    /// first call for a request that is older than `Worker::max_age`.
    ///
    /// Work can remain although it is due:
    ///
    /// * **Each call reads the outbox from its start.** If a backlog that cannot run, such as 250,000 jobs behind a
    ///   dead letter, takes longer to read than `within`, no call reaches the messages behind it. Each is then cut
    ///   short. Clear the backlog, or allow more time.
    /// * **After eight failures in a row for one route, job or effect, the worker skips its other
    ///   operations,** and the result does not show that. A service that stays open remembers which
    ///   operations have failed, and reaches the others in later calls. A program that exits after each call
    ///   forgets the failures. So if the provider cannot tell the outcome of many older calls, that program
    ///   may never ask about a newer one.
    /// * Such a program also forgets the failures of a topic, so a lone failing event never becomes a dead letter.
    /// * A run that waits for its store for longer than the policy's `settle_within` outlasts the call, and may not be
    ///   counted in the result.
    ///
    /// # Errors
    /// `Invalid` after [`start`](super::Service::start) or a stop. An error of the store ends the call once the other parts
    /// have done their round. A failing job or handler is no error, and is counted in the result.
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, as when a timer hangs up, the pass continues in a task
    /// of its own, and logs its error.
    pub async fn pass(&self, within: Duration) -> Result<Pass, StoreError> {
        let invalid = |why| StoreError::new(StoreErrorKind::Invalid, "pass").because(why);
        let Some(parts) = &self.on_demand else {
            return Err(invalid("the service runs by itself; call `Service::on_demand` in place of `start`"));
        };
        if parts.is_stopped() || self.engines.iter().any(Engine::is_draining) {
            return Err(invalid("the service has stopped, so it runs nothing"));
        }
        Arc::clone(parts).pass(Instant::now() + within.min(MAX_SPAN)).await
    }

    /// Stops the worker and the relay, and then [drains](Engine::drain) the engines of all routes and jobs.
    /// Returns the number of runs that are still in progress. Stop your server first, since a draining engine
    /// refuses new requests with 503.
    ///
    /// Runs may finish by themselves for the time `within`. Ending the leases of the others can take 10
    /// seconds more. A [pass](Self::pass) in progress begins nothing more, and has the same time `within` to
    /// end. Drop or await the future of a pass first: if nothing polls it, `stop` waits for all of `within`.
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
        self.stop_tasks(within).await;
        let left = within.saturating_sub(began.elapsed());
        join_all(self.engines.iter().map(|engine| engine.drain(left))).await.into_iter().sum()
    }

    /// Stops the worker and the relay. Requests go on.
    pub(super) async fn stop_tasks(&self, within: Duration) {
        for has_ended in &self.have_ended {
            has_ended.store(true, Ordering::Relaxed);
        }
        if let Some(parts) = &self.on_demand {
            parts.stop(within).await;
        }
        let tasks = mem::take(&mut *self.tasks.lock().unwrap_or_else(PoisonError::into_inner));
        join_all(tasks.into_iter().map(|task| task.stop(within))).await;
    }
}
