//! A trial with a `Service`: checks and runs the jobs that are queued.

use std::{
    collections::HashSet,
    fmt::Display,
    sync::{Arc, Mutex},
};

use futures_util::{FutureExt, future::BoxFuture};
use idem_core::{
    KeyId,
    admin::{JobFilter, Search, copy::StoredMessage},
    outbox::{MessageId, Relay},
    service::{Running, Service},
    store::State,
};
use tokio::time::timeout;

use super::{Trial, client::TURN_WITHIN};
use crate::{
    Harness,
    panics::lock,
    testing::stage::{self, Queued, job_name},
};

/// The outbox of a trial's service.
pub(in crate::testing) struct Queue {
    /// `None` if the harness has no outbox.
    store: Option<Arc<dyn Search>>,
    /// It only supplies the jobs, and never claims a message. `None` for `Service::without_outbox`.
    relay: Option<Relay>,
    /// The messages that the trial has run, also with an earlier service. They stay in the outbox.
    done: Arc<Mutex<HashSet<MessageId>>>,
}

/// A job that waits in the outbox.
struct Waiting {
    message: StoredMessage,
    id: KeyId,
    /// `None` if the service lacks the job.
    run: Option<BoxFuture<'static, Result<(), String>>>,
}

impl Waiting {
    fn name(&self) -> &str {
        job_name(self.id.scope().as_str()).unwrap_or_default()
    }
}

impl<H: Harness> Trial<H> {
    /// Takes the place of `Service::start`, for a service that was built with [`engine`](Self::engine). Call
    /// it before the request. A second call stands for a deploy or a restart: its worker and its jobs replace
    /// the earlier ones, and a queued job that has run does not run again.
    ///
    /// The trial uses the service's worker as [`worker`](Self::worker) describes, and runs nothing in the
    /// background. It stands for all of your processes, so it ignores `without_worker` and `without_relay`.
    /// It fails if a job has queued its own key, or if a job is queued or run that the service lacks.
    pub fn start<S: Clone + Send + Sync + 'static>(&self, service: Service<S>) -> Running {
        let (running, worker, relay) = service.start_in_trial();
        let done = self.queue().map(|earlier| Arc::clone(&earlier.done));
        if done.is_some() {
            self.replace_worker(worker);
        } else {
            self.worker(worker);
        }
        let store = self.harness.job_store();
        if relay.is_some() && store.is_none() {
            self.stage.fail("the trial cannot read the queued jobs; implement `Harness::job_store`");
        }
        *lock(&self.queue) = Some(Arc::new(Queue { store, relay, done: done.unwrap_or_default() }));
        running
    }

    fn queue(&self) -> Option<Arc<Queue>> {
        lock(&self.queue).clone()
    }

    /// Says that another program runs this job, so that the trial's service may queue it without having it.
    /// `job` is its `JobName`, or the text of that name.
    pub fn runs_elsewhere(&self, job: impl Display) {
        self.stage.change(|state| state.jobs_elsewhere.insert(job.to_string()));
    }

    /// Runs the jobs of the [service](Self::start) that are queued now, without waiting for their time, and
    /// returns their names. The result leaves out a job whose key was cancelled or done already.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_conformance::testing}; }
    /// # async fn example(trial: &idem::testing::Trial<idem::testing::MemoryHarness>) -> Result<(), idem::BoxError> {
    /// // After `trial.send` of a payment:
    /// assert_eq!(trial.run_queued().await, ["receipt"]);
    /// # Ok(()) }
    /// ```
    ///
    /// The jobs run one at a time and without faults, in the order of their times. A job that one of them
    /// queues waits for the next call, so each call runs one period of a schedule. No clock moves: if a job
    /// takes its successor's time from a row of yours, move that time into the past first.
    ///
    /// # Panics
    /// Ends the trial if a job fails, or for the mistakes that [`start`](Self::start) names.
    ///
    /// # Cancel safety
    /// A job that has begun continues, and the next call may find it still running.
    pub async fn run_queued(&self) -> Vec<String> {
        let Some(queue) = &self.queue() else {
            self.stage.fail("`run_queued` needs a service; pass it to `Trial::start` first")
        };
        let mut waiting = self.checked_jobs(queue).await;
        let mut known: HashSet<_> = waiting.iter().map(|job| job.message.id).collect();
        let mut names = Vec::new();
        waiting.sort_by_key(|job| (job.message.due_at, job.message.position));
        for mut job in waiting {
            let Some(run) = job.run.take() else { continue };
            let name = job.name();
            let record = self.find(&job.id).await;
            if !record.is_some_and(|record| matches!(record.state, State::Completed { .. })) {
                self.stage.change(|state| state.lines.push(format!("  the queued job `{name}`")));
                names.push(name.to_owned());
            }
            // A job that has ended executes nothing, but its input is compared.
            self.stage.change(|state| {
                let is_followed = state.journals.contains_key(&job.id);
                state.queued = Some(if is_followed { Queued::Followed } else { Queued::Other });
            });
            let ended = timeout(TURN_WITHIN, run).await;
            self.stage.change(|state| state.queued = None);
            match ended {
                Ok(Ok(())) => self.stage.stop_at_mistake(),
                Ok(Err(cause)) => self.stage.fail(format!("the queued job `{name}` failed: {cause}")),
                Err(_) => {
                    self.stage.fail(format!("the queued job `{name}` did not end within {TURN_WITHIN:?}"))
                }
            }
            lock(&queue.done).insert(job.message.id.into());
            // A message that `Outbox::add` has written names no operation, so only its novelty shows its
            // source.
            for later in self.checked_jobs(queue).await {
                if known.insert(later.message.id) && later.id == job.id {
                    self.stage.fail(own_key(name));
                }
            }
        }
        names
    }

    /// Ends a trial with a service if a queued job would never run, or if no worker would finish a job.
    pub(in crate::testing) async fn check_jobs(&self) {
        let Some(queue) = &self.queue() else { return };
        let mut jobs = Vec::new();
        for id in self.stage.read(stage::State::own_jobs) {
            // A deploy may remove a job whose operations have ended.
            let was_known = self.stage.read(|state| state.earlier_routes.contains(id.scope().as_str()));
            if !was_known || self.find(&id).await.is_some_and(|record| record.state == State::InProgress) {
                jobs.push(id);
            }
        }
        if let Some(missing) = self.stage.read(|state| state.seen.missing_among(&jobs)) {
            self.stage.fail(missing);
        }
        self.checked_jobs(queue).await;
    }

    /// Returns the waiting jobs, and ends the trial if one of them would never run.
    async fn checked_jobs(&self, queue: &Queue) -> Vec<Waiting> {
        let mut waiting = Vec::new();
        for message in self.waiting_messages(queue).await {
            let Some((id, run)) = message.job_in_trial(queue.relay.as_ref()) else {
                self.stage
                    .fail("a queued job cannot be read; if it is encrypted, give the harness its keyring")
            };
            let job = Waiting { message, id, run: run.map(FutureExt::boxed) };
            let name = job.name();
            if job.run.is_none() && !self.stage.read(|state| state.jobs_elsewhere.contains(name)) {
                let lack = match queue.relay {
                    Some(_) => "the service lacks it; register it with `Service::job`",
                    None => "the service has no relay; create it with `Service::new`",
                };
                self.stage.fail(format!(
                    "the job `{name}` is queued, but {lack}, or call `Trial::runs_elsewhere` if another program \
                     runs the job"
                ));
            }
            if self.find(&job.id).await.is_some_and(|record| Some(record.operation) == job.message.operation)
            {
                self.stage.fail(own_key(name));
            }
            waiting.push(job);
        }
        waiting
    }

    async fn waiting_messages(&self, queue: &Queue) -> Vec<StoredMessage> {
        let Some(store) = &queue.store else { return Vec::new() };
        let mut messages = Vec::new();
        let mut filter = JobFilter::default();
        loop {
            let page = self.read(store.list_jobs(&filter).await);
            let ids = page.messages.iter().map(|message| message.id);
            let ids: Vec<_> = ids.filter(|id| !lock(&queue.done).contains(&MessageId::from(*id))).collect();
            messages.extend(self.read(store.find_messages(&ids).await));
            match page.next {
                Some(next) => filter.after = next,
                None => return messages,
            }
        }
    }
}

fn own_key(name: &str) -> String {
    format!(
        "the job `{name}` has queued its own key, which never runs a second time; give its successor a key \
         with the next period or attempt"
    )
}
