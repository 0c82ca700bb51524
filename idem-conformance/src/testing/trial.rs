//! What a test uses during one trial.

mod client;
mod leave;
mod service;

use std::{
    fmt,
    future::poll_fn,
    mem,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use http_body_util::BodyExt as _;
use idem_core::{BoxError, Engine, worker::Worker};
use tower::Service;

use super::{
    Harness, Provider,
    stage::{Stage, Turn},
    store::Watched,
};
use crate::panics::lock;
use client::Returned;

/// One run of a test, with an empty store and at most one fault.
///
/// A trial follows one request, or the runs of jobs in one call of a closure. Send requests that only prepare
/// the test to your application directly.
///
/// # Workers
///
/// Give your service to [`start`](Self::start). If you wire by hand, pass your worker to
/// [`worker`](Self::worker) instead. Each kill, refusal and lost reply is then tried twice: with the client's
/// retry first, and with the worker first.
///
/// The test fails if the worker makes no progress with a stored request. It also fails if the worker has a
/// handler that does not store its requests. Finishing a job does not count as progress with the request. A
/// reconciliation's finding does count, so a worker that only reconciles passes, even if you have forgotten
/// its route.
///
/// With [`send_and_leave`](Self::send_and_leave) instead of [`send`](Self::send), the client never retries,
/// so only the worker can finish the request.
///
/// # Jobs
///
/// After `send`, [`run_queued`](Self::run_queued) runs the queued jobs without faults. The fake provider does
/// not treat equal calls under different job keys as repeats, so assert its ledger yourself.
///
/// A trial with a service fails if a job queues its own key, or if a job is queued or run that the service
/// lacks. If another program runs that job, say so with [`runs_elsewhere`](Self::runs_elsewhere).
///
/// `trial.run(|| running.job(RENEWAL).run(key, input))` takes a job, or a loop over several jobs, through
/// each fault, and fails if a job stays open. `running` is the value that `start` returned. The trial ignores
/// what the closure returns, so write a separate test of when your consumer acknowledges a message.
///
/// # Panics
/// A method that finds a mistake ends the trial, and [`crash_test`](super::crash_test) tells its story.
///
/// # Cancel safety
/// A trial whose [`send`](Self::send) or [`run`](Self::run) is dropped fails.
pub struct Trial<H> {
    pub(super) harness: H,
    pub(super) stage: Stage,
    pub(super) worker: Mutex<Option<Arc<Worker>>>,
    pub(super) queue: Mutex<Option<Arc<service::Queue>>>,
}

impl<H: Harness> Trial<H> {
    /// Returns the harness, which has the store and lets time pass.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_conformance::testing}; }
    /// use idem::testing::Harness;
    ///
    /// # async fn example(trial: &idem::testing::Trial<idem::testing::MemoryHarness>) -> Result<(), idem::BoxError> {
    /// let store = trial.harness().store();
    /// # Ok(()) }
    /// ```
    pub fn harness(&self) -> &H {
        &self.harness
    }

    /// Creates an engine over the store of the harness. Your application has to use it.
    pub fn engine(&self) -> Engine {
        Engine::new(Watched {
            store: self.harness.store(),
            stage: self.stage.clone(),
            tables: self.harness.tables(),
        })
    }

    /// Returns the fake provider with this name, whose ledger is empty at the start of the trial.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_conformance::testing}; }
    /// # async fn example(trial: &idem::testing::Trial<idem::testing::MemoryHarness>) -> Result<(), idem::BoxError> {
    /// let bank = trial.provider("bank");
    /// // Give a clone of `bank` to your application, and send the request. Then:
    /// assert_eq!(bank.ledger(), ["a book"]);
    /// # Ok(()) }
    /// ```
    pub fn provider(&self, name: impl Into<String>) -> Provider {
        Provider::new(self.stage.clone(), name.into())
    }

    /// Returns a fake of live data, such as a price or a balance. It gives `first` until the first run has ended,
    /// and `later` to every retry and to the worker.
    pub fn changing<T>(&self, first: T, later: T) -> impl Fn() -> T + Clone + Send + Sync + use<T, H>
    where
        T: Clone + Send + Sync + 'static,
    {
        let stage = self.stage.clone();
        move || {
            let is_later = stage.read(|state| state.has_begun && state.turn != Some(Turn::Request));
            if is_later { later.clone() } else { first.clone() }
        }
    }

    /// Lets this worker reconcile operations in doubt, and adds trials in which the worker runs before the
    /// client's retry.
    ///
    /// Call this method once, before the request is finished. The trial sets the worker's `grace` to zero,
    /// and does not run the tasks that you have added with `Worker::with`.
    pub fn worker(&self, worker: Worker) {
        if self.stage.read(|state| state.has_ended || state.seen.has_worker) {
            self.stage.fail("a trial takes one worker, before `send` or `run`; a service has one");
        }
        self.replace_worker(worker);
    }

    fn replace_worker(&self, worker: Worker) {
        self.stage.change(|state| {
            let routes = worker.routes().into_iter().map(str::to_owned).collect();
            state.earlier_routes.extend(mem::replace(&mut state.seen.worker_routes, routes));
            state.seen.unstored_routes = worker.unstored_routes().to_vec();
            state.seen.has_worker = true;
        });
        *lock(&self.worker) = Some(Arc::new(worker.grace(Duration::ZERO)));
    }

    /// Sends a request with the fault of this trial, retries it up to three times, and returns the last
    /// response. Then it checks that a replay gets the same status and body.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_conformance::testing}; }
    /// # use http::Request;
    /// # async fn example(trial: &idem::testing::Trial<idem::testing::MemoryHarness>, router: impl tower::Service<http::Request<String>, Response = http::Response<String>, Error = idem::BoxError> + Clone) -> Result<(), idem::BoxError> {
    /// let request = Request::post("/charges").header("idempotency-key", "order-42").body("a book".to_owned())?;
    /// assert_eq!(trial.send(&router, &request).await.status(), 201);
    /// # Ok(()) }
    /// ```
    ///
    /// `app` is an axum router or another tower service. For a router, the body can be a `String`.
    pub async fn send<S, B, C>(&self, app: &S, request: &Request<B>) -> Response<Bytes>
    where
        S: Service<Request<B>, Response = Response<C>, Error: Into<BoxError>> + Clone,
        B: Clone,
        C: Body<Error: Into<BoxError>>,
    {
        self.stage.change(|state| state.path = Some(request.uri().path().to_owned()));
        let answer = self.finish(&|| exchange(app.clone(), request.clone())).await;
        answer.unwrap_or_else(|error| self.stage.fail(format!("the service failed: {error}")))
    }

    /// Sends a request with the fault of this trial, and does not retry. Change the world or the version of
    /// your application, and then call [`send`](Self::send), which only retries.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_conformance::testing}; }
    /// # async fn example(trial: &idem::testing::Trial<idem::testing::MemoryHarness>, router: impl tower::Service<http::Request<String>, Response = http::Response<String>, Error = idem::BoxError> + Clone, old: http::Request<String>) -> Result<(), idem::BoxError> {
    /// trial.send_once(&router, &old).await;
    /// // Here, change a price or send a newer request of the same customer.
    /// let response = trial.send(&router, &old).await;
    /// # Ok(()) }
    /// ```
    pub async fn send_once<S, B, C>(&self, app: &S, request: &Request<B>)
    where
        S: Service<Request<B>, Response = Response<C>, Error: Into<BoxError>> + Clone,
        B: Clone,
        C: Body<Error: Into<BoxError>>,
    {
        self.stage.change(|state| state.path = Some(request.uri().path().to_owned()));
        self.begin(&|| exchange(app.clone(), request.clone())).await;
    }

    /// Like [`send`](Self::send), for code that calls `Job::run` or `Engine::run`. Each call of `deliver` is one delivery.
    /// Returns the value of the last one before the replay. The values are not compared.
    pub async fn run<F: Future<Output: fmt::Debug>>(&self, deliver: impl Fn() -> F) -> F::Output {
        self.finish(&|| async { Returned(deliver().await) }).await.0
    }

    /// Like [`send_once`](Self::send_once), before [`run`](Self::run).
    pub async fn run_once<F: Future<Output: fmt::Debug>>(&self, deliver: impl Fn() -> F) {
        self.begin(&|| async { Returned(deliver().await) }).await;
    }

    /// Returns whether the last retry found the operation in doubt. That is the right end for work that runs
    /// at most once and has no reconciliation.
    pub fn is_in_doubt(&self) -> bool {
        self.stage.read(|state| state.is_in_doubt)
    }
}

impl<H> fmt::Debug for Trial<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Trial").field("plan", &self.stage.read(|state| state.plan)).finish_non_exhaustive()
    }
}

async fn exchange<S, B, C>(mut app: S, request: Request<B>) -> Result<Response<Bytes>, BoxError>
where
    S: Service<Request<B>, Response = Response<C>, Error: Into<BoxError>>,
    C: Body<Error: Into<BoxError>>,
{
    poll_fn(|context| app.poll_ready(context)).await.map_err(Into::into)?;
    let (parts, body) = app.call(request).await.map_err(Into::into)?.into_parts();
    Ok(Response::from_parts(parts, body.collect().await.map_err(Into::into)?.to_bytes()))
}
