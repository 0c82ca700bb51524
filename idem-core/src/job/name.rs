//! The constant that names a job, and queues it without an engine.

use std::{
    fmt,
    marker::PhantomData,
    time::{Duration, SystemTime},
};

use serde::{Serialize, de::DeserializeOwned};

use super::{Job, encode, with_job_retention};
use crate::{
    BoxError, Engine, Error, KeyStatus, Operation, Policy, error::Invalid, outbox::Message, store::JOB,
};

/// The name of a job, with the types of its input `I` and its result `O`.
///
/// Declare one constant for each job. Any code can queue the job with it, and
/// [`Service::job`](crate::service::Service::job) gives the name its work. Its keys and provider keys are
/// those of a [`Job`] with the same name.
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// use std::time::{Duration, SystemTime};
/// use idem::{Delayed, JobName};
///
/// const RECEIPT: JobName<String> = JobName::new("receipt");
/// const RENEWAL: JobName<u64, (), Delayed> =
///     JobName::new("renewal").longest_delay(Duration::from_hours(400 * 24));
///
/// // Give each of these messages to `tx.emit`.
/// let receipt = RECEIPT.message("order 7", "a book".to_owned())?;
/// let next_year = SystemTime::now() + Duration::from_hours(365 * 24);
/// let renewal = RENEWAL.message_at(("subscription 7", 2, 0), 7, next_year)?;
/// # Ok::<_, idem::BoxError>(())
/// ```
///
/// If a name is known only at run time, make it once at the start, and keep it in your state:
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// # use idem::JobName;
/// # let provider = "acme";
/// let payout: JobName<u64> = JobName::new(format!("payout through {provider}").leak());
/// assert_eq!(payout.message("invoice 7", 500)?.topic(), "idem.job.payout_through_acme");
/// # Ok::<_, idem::BoxError>(())
/// ```
///
/// # Keys and inputs
///
/// `docs/guides/jobs.md` has the rules for a job's keys. These cases are rarer:
///
/// * **Never change the form of an existing job's keys,** not even to mend one that has a timestamp or a serial
///   id. If you change `(id, period)` to `(id, period, attempt)`, an unfinished job gets a second key, and
///   charges again. A row's version can serve as the number of the attempt.
/// * **If your keys contain serial ids,** use `AUTOINCREMENT` on SQLite, and move the sequence far ahead after a
///   restore or an asynchronous failover. Otherwise a new row is mistaken for an old one, and is never paid.
/// * **The input is stored as JSON, so old and new code both read it.** A new version must decode the inputs of
///   unfinished jobs. A job with a field that the running code lacks waits for code that reads it. So to retire
///   a field, keep it with `#[serde(default, skip_serializing)]`.
/// * `Service::job` panics if you register two jobs with the same name, but it cannot see the other services
///   that share the table of keys.
/// * **A job's name must be unique among those services,** or the code of one job finishes the operations of the
///   other.
/// * **If two regions or shops share a provider account, put the region into the job's name from the start.** The
///   provider key depends on the job's name, key and input, but not on the database. So if both regions renew
///   subscription 7, the provider would treat the second customer's charge as a repeat. The same holds for the scopes
///   of routes.
pub struct JobName<I, O = (), D = ()> {
    name: &'static str,
    policy: fn() -> Policy,
    concurrency: Option<usize>,
    longest_delay: Duration,
    of: PhantomData<fn(I, D) -> O>,
}

/// The third type argument of a [`JobName`] that declares its [longest delay](JobName::longest_delay).
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Delayed;

/// Lets [`JobName::message_at`] compile only for a name that is [`Delayed`].
#[diagnostic::on_unimplemented(
    message = "this job's name declares no longest delay",
    label = "`message_at` needs one, so that the job's key is kept until its time",
    note = "write `const NAME: JobName<Input, Output, idem::Delayed> = JobName::new(…).longest_delay(…);`"
)]
pub trait AllowsDelay {}

impl AllowsDelay for Delayed {}

impl<I, O> JobName<I, O> {
    /// Creates the name of a job, usually for a constant.
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use idem::JobName;
    ///
    /// // The job's input is the id of a payment, and it has no result.
    /// const RECEIPT: JobName<String> = JobName::new("receipt");
    /// ```
    ///
    /// The name has at most 246 bytes. It is stored with each key, so **under another name every key runs
    /// again**. It stands for one job in the whole table, over all services that share that table.
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            policy: Policy::default,
            concurrency: None,
            longest_delay: Duration::ZERO,
            of: PhantomData,
        }
    }

    /// Declares how far away the time of [`message_at`](JobName::message_at) may be. There is no default.
    /// Leave room, as for a leap year or for a customer who pays a period early.
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use std::time::Duration;
    /// use idem::{Delayed, JobName};
    ///
    /// // A yearly renewal is queued up to 366 days ahead.
    /// const RENEWAL: JobName<u64, (), Delayed> =
    ///     JobName::new("renewal").longest_delay(Duration::from_hours(400 * 24));
    /// ```
    ///
    /// The job keeps keys and cancellations for its retention plus this delay, so a job that was cancelled or
    /// has run early does not run again at its time. The sum may be at most ten years. **Give every process
    /// a longer delay before you use it, and do not shorten it while jobs wait.**
    pub const fn longest_delay(self, delay: Duration) -> JobName<I, O, Delayed> {
        let Self { name, policy, concurrency, .. } = self;
        JobName { name, policy, concurrency, longest_delay: delay, of: PhantomData }
    }
}

impl<I, O, D> JobName<I, O, D> {
    /// Sets the time limits and size limits: `.policy(|| Policy::default().lease(…))`. The longest delay is
    /// added to the retention.
    #[must_use]
    pub const fn policy(self, policy: fn() -> Policy) -> Self {
        Self { policy, ..self }
    }

    /// Limits how many runs of this job a relay and its clones have at once; at least 1. A run counts until
    /// it has really ended, also after [`within`](crate::outbox::Relay::within). At the limit, the job's
    /// other messages wait, and use up none of their tries.
    ///
    /// By default one job may take all [slots](crate::outbox::Relay::concurrency). Runs in other processes
    /// and runs by the worker do not count towards this limit.
    #[must_use]
    pub const fn concurrency(self, runs: usize) -> Self {
        Self { concurrency: Some(runs), ..self }
    }

    /// Cancels a key, and returns its status afterwards: anything but `Cancelled` means that a run has come
    /// first. **The cancellation commits by itself,** and the other warnings of [`Job::cancel`] apply too.
    ///
    /// The cancellation of a delayed job lasts at least until the job's time plus its retention. If no relay takes
    /// the job's message before the cancellation expires, the job runs after all.
    ///
    /// # Errors
    /// As for [`Job::cancel`].
    ///
    /// # Cancel safety
    /// A dropped call may have cancelled the key. The next call says so.
    pub fn cancel<K: Serialize>(
        self,
        engine: &Engine,
        key: K,
    ) -> impl Future<Output = Result<KeyStatus, Error>> + Send + use<'_, I, O, D, K> {
        let id = encode::id(&self.scope(), key);
        let policy = self.effective_policy();
        async move { engine.cancel(&id?, &policy).await }
    }

    /// Checks the name and the policy, as each message and each run does.
    pub(crate) fn check(self) -> Result<(), Invalid> {
        encode::request(&self.scope(), ())?;
        self.effective_policy().check()
    }

    fn scope(self) -> String {
        format!("{JOB}{}", self.name)
    }

    fn effective_policy(self) -> Policy {
        with_job_retention((self.policy)(), self.longest_delay)
    }
}

impl<I, O, D> JobName<I, O, D>
where
    I: Serialize + DeserializeOwned + Send + 'static,
    O: Serialize + DeserializeOwned + 'static,
{
    /// Returns the message that queues this job. Give it to `tx.emit`, so that it is committed with your
    /// rows. After the commit, a relay that has the job runs it with this key and input.
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use idem::JobName;
    ///
    /// const RECEIPT: JobName<String> = JobName::new("receipt");
    ///
    /// let payment = "ch_1".to_owned();
    /// let message = RECEIPT.message(&payment, payment.clone())?; // then `tx.emit(message).await?`
    /// # Ok::<_, idem::BoxError>(())
    /// ```
    ///
    /// The key has to name something that happens only once, such as a payment. With the account's id as the
    /// key, only the account's first payment would get a receipt.
    ///
    /// Several messages with one key and input run the job once, for as long as the key is kept. The topic is
    /// `idem.job.` and the job's name, with `_` for each space.
    ///
    /// The relay drops a message whose key has already run, counts it, and logs it at the level INFO.
    ///
    /// # Errors
    /// [`Invalid`] if [`Job::run`] would refuse the name, the key, the input or the policy.
    ///
    /// # If one job starts another
    ///
    /// If one job has to start another, queue the second job instead of calling its `run`. Each running job holds
    /// one of the engine's permits. If jobs that wait for other jobs hold them all, the jobs that they start fail.
    #[doc(alias = "enqueue", alias = "queue")]
    pub fn message(self, key: impl Serialize, input: I) -> Result<Message, Invalid> {
        encode::queued(&self.scope(), &self.effective_policy(), key, input)?.encode()
    }

    /// Like [`message`](Self::message), but the job runs only once `time` has come, by the store's clock. A
    /// time in the past means now. The types of `chrono`, `time` and `jiff` convert into [`SystemTime`]. It
    /// compiles only for a name that declares its [longest delay](JobName::longest_delay).
    ///
    /// ```
    /// # mod idem { pub use idem_core::*; }
    /// use std::time::{Duration, SystemTime};
    /// use idem::{Delayed, JobName};
    ///
    /// const PAYOUT: JobName<i64, (), Delayed> = JobName::new("payout").longest_delay(Duration::from_hours(24));
    ///
    /// let in_an_hour = SystemTime::now() + Duration::from_hours(1);
    /// let message = PAYOUT.message_at("ORD-5501", 5000, in_an_hour)?; // then `tx.emit(message).await?`
    /// # Ok::<_, idem::BoxError>(())
    /// ```
    ///
    /// **If a customer chooses the time, build the message before the charge,** and emit it afterwards. This
    /// method fails for a time beyond the longest delay. If it fails after the charge, the charge stays
    /// unbooked for as long as the time is too far away, or until you deploy a longer delay.
    ///
    /// # Errors
    /// * The errors of [`message`](Self::message).
    /// * [`Invalid`] if `time` is further away than the longest delay.
    ///
    /// # If you move a job
    ///
    /// To move a job, raise a version in your row and queue the job under it, in one transaction. The job's
    /// first step has to take that row, as "Moving a job" in `examples/subscriptions/README.md` shows.
    ///
    /// # While delayed jobs wait
    ///
    /// * Until its time, no gauge, alert or check counts a delayed job as waiting.
    /// * A job that was moved stays in `idem jobs` until its old time, beside its replacement.
    /// * Spread the times of many jobs, by a millisecond or more. A relay cannot skip a backlog that is due
    ///   at the very same time as the jobs that it looks for, such as midnight, so each claim reads that
    ///   backlog again.
    /// * Erasing an account leaves the delayed jobs that the account's requests have queued, and reports them
    ///   as unpublished messages.
    #[doc(alias = "delay", alias = "schedule", alias = "run_at")]
    pub fn message_at(
        self,
        key: impl Serialize,
        input: I,
        time: impl Into<SystemTime>,
    ) -> Result<Message, Invalid>
    where
        D: AllowsDelay,
    {
        let queued = encode::queued(&self.scope(), &self.effective_policy(), key, input)?;
        encode::delayed(queued, time.into(), self.longest_delay)
    }

    /// Builds the job, with the settings of this name. `work` gets a clone of `state` in each run, and
    /// follows the rules of [`Job::new`].
    ///
    /// Use it to [run](Job::run) the job from a handler, or to give it to a worker and a relay by hand. This
    /// method tells no worker about the job. So if a handler runs the job, also register the same `work`
    /// under this name, with `Service::job` or by hand with `Worker::job`. Otherwise no worker finishes the
    /// job after a crash.
    ///
    /// A job that a handler runs is an operation of its own, and no effect of the request. So let the job
    /// write the rows for its calls. Suppose that the job charges a card, and the handler returns an error
    /// before it has booked the charge. If the request has no effect or step of its own, the worker does not
    /// run the handler again, and the charge stays unbooked unless the client retries.
    pub fn job<S, F, Fut>(self, engine: &Engine, state: S, work: F) -> Job<I, O>
    where
        S: Clone + Send + Sync + 'static,
        F: FnOnce(Operation, S, I) -> Fut + Clone + Send + Sync + 'static,
        Fut: Future<Output = Result<O, BoxError>> + Send + 'static,
    {
        Job {
            policy: self.effective_policy(),
            concurrency: self.concurrency,
            longest_delay: self.longest_delay,
            ..Job::new(engine, self.name, move |op, input| work(op, state, input))
        }
    }
}

impl<I, O, D> Clone for JobName<I, O, D> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<I, O, D> Copy for JobName<I, O, D> {}

/// Writes the text that [`JobName::new`] was given.
impl<I, O, D> fmt::Display for JobName<I, O, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name)
    }
}

impl<I, O, D> fmt::Debug for JobName<I, O, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobName")
            .field("name", &self.name)
            .field("longest_delay", &self.longest_delay)
            .finish_non_exhaustive()
    }
}
