//! Everything that runs without a client: one worker for each process.

mod finish;
pub(crate) mod job_names;
mod lane;
mod look_up;
mod memory;
mod route;
mod running;
mod sweep;
mod waits_for;

use std::{
    collections::{HashMap, HashSet},
    fmt,
    sync::{Arc, Mutex, PoisonError, atomic::Ordering},
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout},
};
use tracing::{error, warn};

use crate::{
    BoxError, StoredResponse,
    admin::{Admin, Stuck},
    error::StoreError,
    event,
    journal::effect::EffectName,
    store::Record,
};
pub use finish::Handler;
use job_names::JobNames;
use lane::Lane;
use look_up::Findings;
pub use look_up::{Case, Finding, OpenEffect};
pub use route::Wrapped;
use running::spawn;
pub use running::{Running, Stop, Task};
use waits_for::WaitsFor;

/// The operations of one kind that are listed at once. Only their names are read.
const LISTED: u32 = 1000;

/// The time limit of each look-up, and the time for which a lane waits for a handler.
const WITHIN: Duration = Duration::from_secs(30);

const TWICE: &str = "this name has two reconciliations, so its doubts are left to a person; give each provider \
    account an effect name of its own";

enum Duty {
    LookUp { look: look_up::Effect, is_early: bool },
    LookUpAnswer(look_up::Answer),
    Finish(Box<Handler>),
}

/// A background task for all work that no client waits for. Start one in each process.
///
/// By default it deletes expired records and updates the gauges of stuck operations. Switch on the rest by what it needs:
///
/// | for | use |
/// |---|---|
/// | effects whose outcome is unknown | [`reconcile`](Self::reconcile) |
/// | handlers that run at most once, whose outcome is unknown | [`reconcile_handler`](Self::reconcile_handler) |
/// | requests whose clients do not come back | [`route`](Self::route) |
/// | jobs whose process has died | [`job`](Self::job) |
/// | keys that are remembered for longer than their responses | [`keep_answers`](Self::keep_answers) |
/// | messages in an outbox | [`with`](Self::with) a relay |
///
/// Each effect and each route has a lane of its own. So a provider that is down or hangs holds up only its own operations. After a
/// failure, an operation is tried again after one minute. Its pauses double up to five minutes. Several processes share the work.
///
/// # Limits
///
/// The worker leaves an operation to a person, and lists it as [stopped](Stuck::is_stopped), when:
///
/// * three of its runs have died without a new result;
/// * a reconciliation has found five times that its call did not happen;
/// * something other than the handler has responded with a success, or three times otherwise;
/// * it would make the first call for a request above [`max_age`](Self::max_age).
///
/// The counts are in the record. [`admin::retry`](crate::admin::retry) resets them.
///
/// ```
/// use idem_core::{engine::EffectName, worker::{Finding, Worker}};
/// # #[derive(Clone)] struct Gateway;
/// # impl Gateway { async fn find(&self, _: &str) -> Result<Option<String>, std::io::Error> { Ok(None) } }
///
/// # #[cfg(feature = "__test")]
/// # async fn start(store: idem_memory::MemoryStore, gateway: Gateway) {
/// let worker = Worker::new(&store).reconcile(EffectName::new("charge"), async move |open| {
///     Ok(match gateway.find(&open.case.provider_key.hex()).await? {
///         Some(charge) => Finding::Happened(charge),
///         None => Finding::DidNotHappen,
///     })
/// });
/// let worker = worker.spawn();
/// // … serve requests …
/// worker.stop(std::time::Duration::from_secs(10)).await;
/// # }
/// ```
pub struct Worker {
    store: Arc<dyn Admin>,
    every: Duration,
    grace: Duration,
    at_once: usize,
    max_age: Duration,
    /// Held by the run of an operation whose last run has died.
    suspect: Arc<tokio::sync::Mutex<()>>,
    keep_answers: Option<Duration>,
    keep_decisions: Option<Duration>,
    lanes: HashMap<WaitsFor, Arc<Lane>>,
    pub(crate) job_names: JobNames,
    /// The routes whose handlers store no requests.
    unstored: Vec<String>,
    /// The handler for all other routes, and the lanes of those that it has met.
    fallback: Option<Handler>,
    met: Mutex<HashMap<WaitsFor, Arc<Lane>>>,
    findings: Findings,
    memory: Arc<memory::Memory>,
    /// The routes that nothing finishes, and that are in the log. `None` stands for requests that are not stored.
    warned: Mutex<HashSet<Option<String>>>,
    tasks: Vec<Box<dyn Task>>,
}

/// The result of one [pass](Worker::pass) of a worker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Expired records that were deleted.
    pub swept: u64,
    /// Operations that a reconciliation settled or a handler ended.
    pub settled: usize,
    /// Operations that are tried again later.
    pub unsettled: usize,
}

impl Worker {
    /// The default pause between two passes.
    pub const EVERY: Duration = Duration::from_secs(10);
    /// The default time between the end of a lease and the first reconciliation or run. Clients retry sooner,
    /// and a call that was under way has arrived.
    pub const GRACE: Duration = Duration::from_mins(1);
    /// The default limit for the operations of one lane that are reconciled or run at the same time.
    pub const AT_ONCE: usize = 8;
    /// The default age of a request above which the worker begins no first call.
    pub const MAX_AGE: Duration = Duration::from_hours(24);

    /// Creates a worker that deletes expired records and updates the gauges.
    pub fn new(store: &(impl Admin + Clone)) -> Self {
        Self {
            store: Arc::new(store.clone()),
            every: Self::EVERY,
            grace: Self::GRACE,
            at_once: Self::AT_ONCE,
            max_age: Self::MAX_AGE,
            suspect: Arc::default(),
            keep_answers: None,
            keep_decisions: None,
            lanes: HashMap::new(),
            job_names: JobNames::default(),
            unstored: Vec::new(),
            fallback: None,
            met: Mutex::default(),
            findings: Findings::default(),
            memory: Arc::default(),
            warned: Mutex::default(),
            tasks: Vec::new(),
        }
    }

    /// Sets the pause between two [passes](Self::pass), in each of which the worker looks for stuck
    /// operations; default [`Self::EVERY`], at least one second.
    #[must_use]
    pub fn every(mut self, pause: Duration) -> Self {
        self.every = pause.max(Duration::from_secs(1));
        self
    }

    /// Sets how long the lease of an operation must be over before the worker takes it up; default [`Self::GRACE`].
    ///
    /// Choose at least the `provider_max_delay` of your policies, and more than your clients take to retry. Stay clearly below the
    /// shortest window of your providers.
    #[must_use]
    pub fn grace(mut self, grace: Duration) -> Self {
        self.grace = grace;
        self
    }

    /// Limits the operations of one lane that are reconciled or run at the same time; default
    /// [`Self::AT_ONCE`], at least 1. A handler that needs more than 30 seconds continues, and counts towards
    /// this limit until the `max_execution` of its policy is over.
    #[must_use]
    pub fn at_once(mut self, operations: usize) -> Self {
        self.at_once = operations.max(1);
        self
    }

    /// Sets the age of a request above which the worker begins no first call, and leaves the operation to a person;
    /// default [`Self::MAX_AGE`]. The age counts from the first claim, by the store's clock.
    ///
    /// Once a keyed or at-most-once call has a result or may have happened, the operation is finished at any age,
    /// unless that call is voided. idem cannot know which call moves money.
    #[must_use]
    pub fn max_age(mut self, age: Duration) -> Self {
        self.max_age = age;
        self
    }

    /// Asks the provider about each effect of this name that is in doubt, and settles it with the finding.
    /// A keyed effect is in doubt only after its window.
    ///
    /// **A name has to stand for one provider account in the whole table.** A name that is registered twice is left to a
    /// person. A worker that finishes routes or jobs leaves the stored requests of all others alone.
    ///
    /// A `*` at the end of the name stands for any text, so `pay *` covers the effects of a batch. An exact
    /// name goes before a pattern, and a longer pattern before a shorter one.
    ///
    /// `ask` is cloned for each call, so it can be an `async move` closure that captures a client. A call
    /// fails after 30 seconds. The next run resumes the operation with the finding. If an operation has
    /// several effects in doubt, each needs a finding, and the worker keeps these in memory until it has all.
    #[must_use]
    #[doc(alias = "reconciliation")]
    pub fn reconcile<T, F, Fut>(self, effect: EffectName<T>, ask: F) -> Self
    where
        T: Serialize + DeserializeOwned,
        F: FnOnce(OpenEffect) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Finding<T>, BoxError>> + Send + 'static,
    {
        self.look_up_matching(effect, move |open| ask.clone()(open))
    }

    /// Like [`reconcile`](Self::reconcile), and it also asks about a keyed effect within its window, as soon as the
    /// operation is [blocked](Stuck::is_blocked). Use it for a provider that refuses repeats, or replays its own error.
    ///
    /// The call may then still be under way. `Happened` counts at once, so it must never stand for "nothing found".
    /// Within the window, no other finding changes anything.
    #[must_use]
    pub fn reconcile_early<T, F, Fut>(self, effect: EffectName<T>, ask: F) -> Self
    where
        T: Serialize + DeserializeOwned,
        F: FnOnce(OpenEffect) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Finding<T>, BoxError>> + Send + 'static,
    {
        self.lane(
            WaitsFor::pattern(effect.name.into_owned()),
            Duty::look_up(move |open| ask.clone()(open), true),
        )
    }

    /// Like [`reconcile`](Self::reconcile), for the handler of this route, which runs at most once.
    ///
    /// `ask` gets the record, with the [stored request](crate::store::StoredRequest), and finds the response
    /// for the client. So the route has to store its requests. If the handler did nothing, it runs again: at
    /// once if the worker has this [`route`](Self::route), and with the next request otherwise.
    #[must_use]
    pub fn reconcile_handler<F, Fut>(self, route: impl Into<String>, ask: F) -> Self
    where
        F: FnOnce(Record) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<Finding<StoredResponse>, BoxError>> + Send + 'static,
    {
        self.look_up_answer(route, move |record| ask.clone()(record))
    }

    /// An older form of [`reconcile`](Self::reconcile). Use that method in new code. `look` gets only the
    /// [`Case`], it is not cloned, and the name is never a pattern.
    #[must_use]
    pub fn look_up<T, F, Fut>(self, effect: EffectName<T>, look: F) -> Self
    where
        T: Serialize + DeserializeOwned,
        F: Fn(Case) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Finding<T>, BoxError>> + Send + 'static,
    {
        self.lane(
            WaitsFor::Effect(effect.name.into_owned()),
            Duty::look_up(move |open| look(open.case), false),
        )
    }

    /// An older form of [`reconcile`](Self::reconcile). Use that method in new code. `look` is not cloned.
    #[must_use]
    pub fn look_up_matching<T, F, Fut>(self, pattern: EffectName<T>, look: F) -> Self
    where
        T: Serialize + DeserializeOwned,
        F: Fn(OpenEffect) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Finding<T>, BoxError>> + Send + 'static,
    {
        self.lane(WaitsFor::pattern(pattern.name.into_owned()), Duty::look_up(look, false))
    }

    /// An older form of [`reconcile_handler`](Self::reconcile_handler). Use that method in new code. `look`
    /// is not cloned.
    #[must_use]
    pub fn look_up_answer<F, Fut>(self, route: impl Into<String>, look: F) -> Self
    where
        F: Fn(Record) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Finding<StoredResponse>, BoxError>> + Send + 'static,
    {
        self.lane(WaitsFor::Answer(route.into()), Duty::look_up_answer(look))
    }

    /// Finishes the operations of this route that their clients have abandoned, with the stored request.
    ///
    /// Prefer [`route`](Self::route) for a wrapped handler, and [`job`](Self::job) for work without HTTP. Use
    /// this method for a tower service, or for a [`Handler`] of your own.
    ///
    /// The worker claims the key like any client. So only one of several workers and a retrying client runs
    /// the handler, and the provider gets the same idempotency keys. A late client gets the stored response.
    /// After a failure, the operation stays where it was. An operation in doubt needs a finding first.
    ///
    /// The worker leaves an operation alone if it failed before anything was done, since the client was told
    /// to try again.
    ///
    /// **Source:** B. Leach, "Implementing Stripe-like Idempotency Keys in Postgres" (the completer).
    #[must_use]
    pub fn finish(self, route: impl Into<String>, handler: Handler) -> Self {
        self.lane(WaitsFor::Client(route.into()), Duty::Finish(Box::new(handler)))
    }

    /// Like [`finish`](Self::finish), for every route that has no handler of its own. Each gets its own lane.
    ///
    /// Prefer [`route`](Self::route), which also works if several services share the table.
    ///
    /// An operation keeps the retention of its first request. Its other limits are those of the handler's policy.
    #[must_use]
    pub fn finish_all(mut self, handler: Handler) -> Self {
        self.fallback = Some(handler);
        self
    }

    fn lane(mut self, waits_for: WaitsFor, mut job: Duty) -> Self {
        if !matches!(job, Duty::Finish(_)) && self.lanes.contains_key(&waits_for) {
            error!(?waits_for, "{TWICE}");
            job = match waits_for {
                WaitsFor::Answer(_) => Duty::look_up_answer(async |_| Err(TWICE.into())),
                WaitsFor::Effect(_) | WaitsFor::Prefix(_) | WaitsFor::Client(_) => {
                    Duty::look_up::<(), _, _>(async |_| Err(TWICE.into()), false)
                }
            };
        }
        self.lanes.insert(waits_for, Arc::new(Lane::new(job)));
        self
    }

    /// Runs this task too, such as the relay of an outbox.
    #[must_use]
    pub fn with(mut self, task: impl Task) -> Self {
        self.tasks.push(Box::new(task));
        self
    }

    /// Starts the worker in tasks of its own, in the current runtime.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn spawn(mut self) -> Running {
        let (stop, asked) = watch::channel(false);
        let tasks = std::mem::take(&mut self.tasks);
        let worker = Arc::new(self);
        let sweeping = Arc::clone(&worker);
        let (mut tending_stop, mut sweeping_stop) = (Stop(asked.clone()), Stop(asked.clone()));
        let mut parts = vec![
            spawn(async move {
                tokio::select! { () = sweeping.keep_sweeping() => {}, () = sweeping_stop.asked() => {} }
            }),
            spawn(async move {
                tokio::select! { () = worker.keep_tending() => {}, () = tending_stop.asked() => {} }
            }),
        ];
        parts.extend(tasks.into_iter().map(|task| spawn(task.run(Stop(asked.clone())))));
        Running { stop, parts }
    }

    /// Deletes expired records, and takes up each stuck operation whose turn has come. Does not run the tasks of
    /// [`with`](Self::with).
    ///
    /// # Errors
    /// The error of the store if it cannot sweep or list. An operation that cannot be settled is tried again later.
    ///
    /// # Cancel safety
    /// Dropping the future loses nothing. Handlers that have started continue in their own tasks.
    pub async fn pass(&self) -> Result<Report, StoreError> {
        let mut report = Report { swept: self.sweep().await?, ..Report::default() };
        let mut lanes: FuturesUnordered<_> = self.due().await?.collect();
        while let Some(lane) = lanes.next().await {
            report.settled += lane.settled;
            report.unsettled += lane.unsettled;
        }
        Ok(report)
    }

    /// Ends the pause after each failure, for tests that move only the store's clock. Not a stable interface.
    #[cfg(feature = "__probe")]
    #[doc(hidden)]
    pub fn end_pauses(&self) {
        let met = self.met.lock().unwrap_or_else(PoisonError::into_inner);
        for mut backoff in self.lanes.values().chain(met.values()).flat_map(|lane| lane.backoff.try_lock()) {
            *backoff = lane::Backoff::default();
        }
    }

    async fn keep_tending(&self) {
        let mut lanes = FuturesUnordered::new();
        loop {
            let next = Instant::now() + self.every;
            let listing = self.due();
            tokio::pin!(listing);
            let due = loop {
                tokio::select! {
                    due = &mut listing => break due,
                    // The lanes hold connections, so they must go on.
                    Some(_) = lanes.next() => {}
                }
            };
            match due {
                Ok(due) => lanes.extend(due),
                Err(error) => {
                    warn!(%error, "listing the stuck operations failed; trying again after the pause");
                }
            }
            let pause = sleep_until(next);
            tokio::pin!(pause);
            loop {
                tokio::select! {
                    () = &mut pause => break,
                    // A lane that has settled something may have more to do. The others do not wait for it.
                    Some(report) = lanes.next() => if report.settled > 0 { break },
                }
            }
        }
    }

    /// Lists the stuck operations, and returns the lanes that have one to do. A lane that is still busy with its last list gets no
    /// other.
    async fn due(&self) -> Result<impl Iterator<Item = impl Future<Output = Report>>, StoreError> {
        let put_off = {
            let met = self.met.lock().unwrap_or_else(PoisonError::into_inner);
            self.lanes.values().chain(met.values()).map(|lane| lane.put_off.load(Ordering::Relaxed)).max()
        };
        let stuck = self.store.stuck(LISTED.saturating_add(put_off.unwrap_or_default())).await?;
        event::stuck(&stuck);
        self.findings.keep_listed(&stuck);
        self.memory.note_list(&stuck);
        let mut by_lane: HashMap<WaitsFor, (Arc<Lane>, Vec<Stuck>)> = HashMap::new();
        for stuck in stuck
            .into_iter()
            .filter(|stuck| stuck.stuck_for >= self.grace || self.memory.is_given_back(stuck))
        {
            let is_left = stuck.is_stopped() && !stuck.in_doubt;
            let is_foreign = self.is_foreign(&stuck);
            let wanted = WaitsFor::of(&stuck).filter(|_| !is_left && !is_foreign);
            let lane = wanted.and_then(|wanted| self.lane_for(&wanted));
            let is_new =
                || self.warned.lock().unwrap_or_else(PoisonError::into_inner).insert(stuck.route.clone());
            if lane.is_none() && !is_left && (is_foreign || !stuck.in_doubt) && is_new() {
                event::unfinishable(&stuck.id, stuck.route.as_deref(), &self.routes());
            }
            if let Some((name, lane)) = lane.or_else(|| self.lane_for_blocked(&stuck).filter(|_| !is_foreign))
            {
                by_lane.entry(name).or_insert((lane, Vec::new())).1.push(stuck);
            }
        }
        let lanes = by_lane.into_iter().filter_map(move |(waits_for, (lane, stuck))| {
            let mut backoff = Arc::clone(&lane.backoff).try_lock_owned().ok()?;
            if lane.job.running() >= self.at_once {
                warn!(?waits_for, "handlers that hang hold all permits; the other operations wait");
                return None;
            }
            Some(async move { lane.work(self, &mut backoff, stuck).await })
        });
        Ok(lanes)
    }
}

/// Shows what the worker does, but no content.
impl fmt::Debug for Worker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker")
            .field("store", &self.store)
            .field("lanes", &self.lanes.keys())
            .field("tasks", &self.tasks)
            .finish_non_exhaustive()
    }
}

async fn in_time<T, E: Into<BoxError>>(
    work: impl Future<Output = Result<T, E>> + Send,
) -> Result<T, BoxError> {
    let ended = timeout(WITHIN, work)
        .await
        .map_err(|_| "a reconciliation or a handler did not end within 30 seconds")?;
    ended.map_err(Into::into)
}
