//! One attempt to deliver a claimed message: an event goes to the publisher, and a queued job is run.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use tokio::time::timeout;

use super::{Relay, job::JobAttempt};
use crate::{
    error::Invalid,
    event::causes,
    outbox::{
        ClaimedMessage, Outgoing, Publisher,
        queued::{AttemptError, QueuedJob, is_job},
    },
    values::keyring::Unopened,
    worker::job_names::TWO_JOBS,
};

/// What a relay does with a message that it has claimed.
pub(super) enum Attempt {
    Publish(Arc<dyn Publisher>),
    Run(JobAttempt),
    /// The message fails or is deferred, without a call to the publisher or the job.
    Reject(AttemptError),
}

impl Attempt {
    /// Decides what to do with a claimed message.
    ///
    /// # Errors
    /// The reason why this relay cannot handle the message, if another relay or the next deploy may be able
    /// to. The claim then does not count as a try.
    pub(super) fn plan(relay: &Relay, claimed: &ClaimedMessage) -> Result<Self, &'static str> {
        let message = &claimed.message;
        let attempt = Self::plan_by_content(relay, claimed);
        // A message whose last claim ended without a result may itself have crashed its relays, so it becomes
        // a dead letter once its tries are used up. For a job, the state of its operation decides instead.
        let was_last_try_abandoned = claimed.was_abandoned && message.tries() >= relay.max_tries;
        let is_decided_by_job = is_job(message)
            && matches!(attempt, Ok(Self::Run(_) | Self::Reject(AttemptError::Early(_))) | Err(_));
        if was_last_try_abandoned && !is_decided_by_job {
            Ok(Self::Reject(AttemptError::abandoned(message)))
        } else {
            attempt
        }
    }

    /// Decides by the content of the message alone, whatever the number of its tries.
    fn plan_by_content(relay: &Relay, claimed: &ClaimedMessage) -> Result<Self, &'static str> {
        let message = &claimed.message;
        if claimed.is_damaged {
            return Ok(dead_letter("its headers do not decode"));
        }
        let publisher = relay.publisher.clone().filter(|_| !is_job(message));
        match (&claimed.unopened, publisher) {
            // Another relay, or the next deploy, may have the encryption key.
            (Some(why @ Unopened::NoKey(_)), Some(_)) => {
                Ok(Self::Reject(AttemptError::Failed(why.to_string())))
            }
            (Some(Unopened::NoKey(_)), None) => Err("this relay lacks the key of their encryption"),
            (Some(why), _) => Ok(dead_letter(why.to_string())),
            (None, Some(publisher)) => Ok(Self::Publish(publisher)),
            (None, None) if is_job(message) => Self::plan_job(relay, claimed),
            (None, None) => Err(
                "this relay has no publisher; one process has to give its service one with `Service::publisher`",
            ),
        }
    }

    fn plan_job(relay: &Relay, claimed: &ClaimedMessage) -> Result<Self, &'static str> {
        let decoded =
            QueuedJob::decode(&claimed.message).ok_or("a newer version of idem has queued their job")?;
        // serde's error is dropped, because it may quote the payload.
        let Ok(queued) = decoded else {
            return Ok(dead_letter("it has the content type of a job, and another payload"));
        };
        if let Some(delay) = queued.remaining_delay(claimed) {
            return Ok(Self::Reject(AttemptError::Early(delay)));
        }
        match relay.jobs.get(&queued.name) {
            Some(Some(job)) if job.is_draining() => Err("the engine of their job is draining"),
            Some(Some(job)) => Ok(Self::Run(JobAttempt::new(Arc::clone(job), queued, claimed.was_abandoned))),
            Some(None) => Err(TWO_JOBS),
            None => Err(
                "this relay lacks their job; one process has to register it with `Service::job`, or by hand with `Relay::job`",
            ),
        }
    }

    /// Returns whether this is a job that must not start because the relay or the engine is shutting down.
    /// The job could outlast the shutdown, and its result would then not be recorded.
    pub(super) fn is_too_late(&self, is_relay_stopping: bool) -> bool {
        matches!(self, Self::Run(it) if is_relay_stopping || it.job.is_draining())
    }

    /// Acquires the permits that a job needs, and returns `false` if a permit is not free. An event needs no
    /// permit.
    pub(super) fn try_acquire_permits(&mut self, relay: &Relay) -> bool {
        match self {
            Self::Run(job) => job.try_acquire_permits(relay),
            Self::Publish(_) | Self::Reject(_) => true,
        }
    }

    pub(super) async fn execute(self, relay: &Relay, message: &Outgoing) -> Result<(), AttemptError> {
        match self {
            Self::Publish(publisher) => publish(&*publisher, message, relay.attempt_timeout()).await,
            Self::Run(job) => job.execute(relay, message).await,
            Self::Reject(failure) => Err(failure),
        }
    }
}

fn dead_letter(why: impl Into<String>) -> Attempt {
    Attempt::Reject(AttemptError::Dead(why.into()))
}

async fn publish(
    publisher: &dyn Publisher,
    message: &Outgoing,
    within: Duration,
) -> Result<(), AttemptError> {
    // The `async` block also catches a publisher that panics before it returns its future.
    let publishing = AssertUnwindSafe(async { publisher.publish(message).await }).catch_unwind();
    match timeout(within, publishing).await {
        Ok(Ok(Ok(()))) => Ok(()),
        Ok(Ok(Err(error))) if error.is::<Invalid>() => Err(AttemptError::Dead(causes(&*error))),
        Ok(Ok(Err(error))) => Err(AttemptError::Failed(causes(&*error))),
        Ok(Err(_)) => Err(AttemptError::Failed("the publisher panicked".to_owned())),
        Err(_) => Err(AttemptError::Failed(format!("the broker did not acknowledge it within {within:?}"))),
    }
}
