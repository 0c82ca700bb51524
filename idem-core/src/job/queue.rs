//! Queues a job in a transaction, and gives it to the relay that runs it.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use async_trait::async_trait;
use serde::{Serialize, de::DeserializeOwned};

use super::{Job, JobError};
use crate::{
    KeyId, Operation, Scope,
    error::Invalid,
    outbox::{
        Message, Relay,
        queued::{JobRunner, Miss, QueuedJob},
    },
    store::{JOB, Key, StoredRequest},
};

const OTHER_INPUT: &str = "the key was used with another input, or its content was dropped before the job had ended, so nothing ran";
const ENCRYPTED: &str = "the job is not done, and its cause is left out because of encryption; `idem show` or the \
    log has it";

impl<I, O> Job<I, O>
where
    I: Serialize + DeserializeOwned + Send + 'static,
    O: Serialize + DeserializeOwned + 'static,
{
    /// Returns the message that queues this job. Emit it with your rows: `tx.emit(payout.message(key, input)?)`.
    /// After the commit, a relay that has [the job](Relay::job) runs it with this key and input.
    ///
    /// Several messages with one key and input run the job once, for as long as the key is kept. The topic is
    /// `idem.job.` and the job's name, with `_` for each space. **A relay of idem 0.1.4 or earlier publishes the
    /// message like an event,** so update all relays first.
    ///
    /// # Errors
    /// [`Invalid`] if [`run`](Self::run) would refuse the name, the key, the input or the policy.
    #[doc(alias = "enqueue", alias = "queue")]
    pub fn message(&self, key: impl Serialize, input: I) -> Result<Message, Invalid> {
        let id = self.id(key)?;
        let (request, _) = self.request(input)?;
        self.policy.check()?;
        let input = serde_json::from_slice(request.data()).map_err(|_| Invalid::new("input", "JSON"))?;
        QueuedJob { name: self.own_name().to_owned(), key: id.key().as_str().to_owned(), input }.encode()
    }

    /// The name as the user has given it.
    fn own_name(&self) -> &str {
        self.name.strip_prefix(JOB).unwrap_or(&self.name)
    }
}

impl Relay {
    /// Runs the [messages of this job](Job::message) in place of publishing them. Give the job to the
    /// [worker](crate::worker::Worker::job) too, which finishes it after a decision or beside a dead letter.
    ///
    /// A message ends only when its job has ended or is cancelled. [Jobs](Self#jobs) has the other rules. If the
    /// relay gets two different jobs of one name, it logs an error and lets their messages wait.
    ///
    /// ```no_run
    /// use idem_core::{Job, outbox::Relay, worker::Worker};
    ///
    /// # fn start(store: impl idem_core::outbox::OutboxStore + idem_core::admin::Admin + Clone, payout: Job<u64, ()>) {
    /// let relay = Relay::without_publisher(store.clone()).job(&payout);
    /// Worker::new(&store).job(&payout).with(relay).spawn();
    /// # }
    /// ```
    #[must_use]
    pub fn job<I, O>(mut self, job: &Job<I, O>) -> Self
    where
        I: Serialize + DeserializeOwned + Send + 'static,
        O: Serialize + DeserializeOwned + 'static,
    {
        let has_own_name = self.job_names.add(&job.name, &job.identity);
        // A job has ended even if this code cannot read its result.
        let runner: Arc<dyn JobRunner> = Arc::new(job.with_decode(|_| Ok(())));
        self.jobs.insert(job.own_name().to_owned(), has_own_name.then_some(runner));
        self
    }
}

#[async_trait]
impl<I: Serialize + DeserializeOwned + Send + 'static> JobRunner for Job<I, ()> {
    async fn run_queued(&self, queued: QueuedJob) -> Result<(), Miss> {
        let dead = |invalid: Invalid| Miss::Dead(invalid.to_string());
        let id = KeyId::new(Scope::new(&*self.name).map_err(dead)?, Key::new(&queued.key).map_err(dead)?);
        let request = StoredRequest::new(&*self.name, queued.input.get().to_owned()).map_err(dead)?;
        // Operators find the job's record by this name.
        let name = id.name();
        let named = |cause: &str| format!("{name}: {cause}");
        let input = self.read_input(request.data()).map_err(|cause| Miss::Dead(named(&cause)))?;

        let work = Arc::clone(&self.work);
        let encrypts = Arc::new(AtomicBool::new(false));
        let told = Arc::clone(&encrypts);
        let work = move |op: Operation| {
            told.store(op.run.claim.sealer.is_some(), Ordering::Relaxed);
            work(op, input)
        };
        // Without `replay_tombstones`, a job that was dropped half done does not pass for one that has ended.
        match self.outcome(self.prepare(id, request).run(work).await) {
            Ok(()) | Err(JobError::Cancelled | JobError::Expired) => Ok(()),
            Err(JobError::OtherInput) => Err(Miss::Dead(named(OTHER_INPUT))),
            // The work's error may quote the input.
            Err(_) if encrypts.load(Ordering::Relaxed) => Err(Miss::Failed(named(ENCRYPTED))),
            // The next deploy may mend wrong code. No error is a hand-over to the worker, which may lack the job.
            Err(error @ (JobError::Retry(_) | JobError::InDoubt | JobError::Invalid(_))) => {
                Err(Miss::Failed(named(&error.to_string())))
            }
        }
    }

    fn is_draining(&self) -> bool {
        self.engine.is_draining()
    }
}
