//! One try of one message: an event goes to the publisher, and a job is run.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use tokio::time::timeout;

use super::{Relay, job::JobTry};
use crate::{
    error::Invalid,
    outbox::{
        ClaimedMessage, Outgoing, Publisher,
        queued::{Miss, QueuedJob, is_job},
    },
    values::keyring::Unopened,
    worker::job_names::TWO_JOBS,
};

/// What a relay does with a message that it has claimed.
pub(super) enum Attempt {
    Publish(Arc<dyn Publisher>),
    Run(JobTry),
    /// The message fails or is deferred, without a call.
    Refuse(Miss),
}

impl Attempt {
    /// # Errors
    /// What the relay lacks, if another one or the next deploy may have it. That is no try.
    pub(super) fn of(relay: &Relay, claimed: &ClaimedMessage) -> Result<Self, &'static str> {
        let message = &claimed.message;
        let attempt = Self::of_content(relay, claimed);
        // The message itself may be the reason why its relays died. For a job, its operation decides.
        let is_spent = claimed.was_abandoned && message.tries() >= relay.max_tries;
        let needs_its_job =
            is_job(message) && matches!(attempt, Ok(Self::Run(_) | Self::Refuse(Miss::Early(_))) | Err(_));
        if is_spent && !needs_its_job { Ok(Self::Refuse(Miss::abandoned(message))) } else { attempt }
    }

    fn of_content(relay: &Relay, claimed: &ClaimedMessage) -> Result<Self, &'static str> {
        let message = &claimed.message;
        if claimed.is_damaged {
            return Ok(dead("its headers do not decode"));
        }
        let publisher = relay.publisher.clone().filter(|_| !is_job(message));
        match (&claimed.unopened, publisher) {
            // Another relay, or the next deploy, may have the key.
            (Some(why @ Unopened::NoKey(_)), Some(_)) => Ok(Self::Refuse(Miss::Failed(why.to_string()))),
            (Some(Unopened::NoKey(_)), None) => Err("this relay lacks the key of their encryption"),
            (Some(why), _) => Ok(dead(why.to_string())),
            (None, Some(publisher)) => Ok(Self::Publish(publisher)),
            (None, None) if is_job(message) => Self::of_job(relay, claimed),
            (None, None) => Err("this relay has no publisher"),
        }
    }

    fn of_job(relay: &Relay, claimed: &ClaimedMessage) -> Result<Self, &'static str> {
        let decoded =
            QueuedJob::decode(&claimed.message).ok_or("a newer version of idem has queued their job")?;
        // An error of serde may quote the payload.
        let Ok(queued) = decoded else {
            return Ok(dead("it has the content type of a job, and another payload"));
        };
        if let Some(delay) = queued.remaining_delay(claimed) {
            return Ok(Self::Refuse(Miss::Early(delay)));
        }
        match relay.jobs.get(&queued.name) {
            Some(Some(job)) if job.is_draining() => Err("the engine of their job is draining"),
            Some(Some(job)) => Ok(Self::Run(JobTry::new(Arc::clone(job), queued, claimed.was_abandoned))),
            Some(None) => Err(TWO_JOBS),
            None => Err("this relay lacks their job; one of the relays needs it from `Relay::job`"),
        }
    }

    /// A job can outlast a shutdown, which would then leave it unrecorded.
    pub(super) fn is_too_late(&self, relay_stops: bool) -> bool {
        matches!(self, Self::Run(it) if relay_stops || it.job.is_draining())
    }

    /// Takes the permits of a job. Returns `false` if one of them is not free.
    pub(super) fn admit(&mut self, relay: &Relay) -> bool {
        match self {
            Self::Run(job) => job.admit(relay),
            Self::Publish(_) | Self::Refuse(_) => true,
        }
    }

    pub(super) async fn make(self, relay: &Relay, message: &Outgoing) -> Result<(), Miss> {
        match self {
            Self::Publish(publisher) => publish(&*publisher, message, relay.wait()).await,
            Self::Run(job) => job.make(relay, message).await,
            Self::Refuse(miss) => Err(miss),
        }
    }
}

fn dead(why: impl Into<String>) -> Attempt {
    Attempt::Refuse(Miss::Dead(why.into()))
}

async fn publish(publisher: &dyn Publisher, message: &Outgoing, within: Duration) -> Result<(), Miss> {
    // The call itself may panic before it returns a future.
    let publishing = AssertUnwindSafe(async { publisher.publish(message).await }).catch_unwind();
    match timeout(within, publishing).await {
        Ok(Ok(Ok(()))) => Ok(()),
        Ok(Ok(Err(error))) if error.is::<Invalid>() => Err(Miss::Dead(error.to_string())),
        Ok(Ok(Err(error))) => Err(Miss::Failed(error.to_string())),
        Ok(Err(_)) => Err(Miss::Failed("the publisher panicked".to_owned())),
        Err(_) => Err(Miss::Failed(format!("the broker did not acknowledge it within {within:?}"))),
    }
}
