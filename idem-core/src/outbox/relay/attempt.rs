//! One try of one message: an event goes to the publisher, and a job is run.

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use tokio::time::timeout;
use tracing::{Instrument as _, Span, info_span};

use super::Relay;
use crate::{
    error::Invalid,
    outbox::{
        ClaimedMessage, Outgoing, Publisher,
        queued::{JobRunner, Miss, QueuedJob, is_job},
    },
    trace_context::TraceContext,
    values::keyring::Unopened,
    worker::job_names::TWO_JOBS,
};

/// What a relay does with a message that it has claimed.
pub(super) enum Attempt {
    Publish(Arc<dyn Publisher>),
    Run(Arc<dyn JobRunner>, QueuedJob),
    /// The message fails without a call.
    Refuse(Miss),
}

impl Attempt {
    /// # Errors
    /// What the relay lacks, if another one or the next deploy may have it. That is no try.
    pub(super) fn of(relay: &Relay, claimed: &ClaimedMessage) -> Result<Self, &'static str> {
        let message = &claimed.message;
        // The message itself may be the reason why its relays died.
        if claimed.was_abandoned && message.tries() >= relay.max_tries {
            let count = message.tries();
            return Ok(dead(format!(
                "claimed {count} times, and the last relay stopped without recording a result"
            )));
        }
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
            (None, None) if is_job(message) => Self::of_job(relay, message),
            (None, None) => Err("this relay has no publisher"),
        }
    }

    fn of_job(relay: &Relay, message: &Outgoing) -> Result<Self, &'static str> {
        let decoded = QueuedJob::decode(message).ok_or("a newer version of idem has queued their job")?;
        // An error of serde may quote the payload.
        let Ok(queued) = decoded else {
            return Ok(dead("it has the content type of a job, and another payload"));
        };
        match relay.jobs.get(&queued.name) {
            Some(Some(job)) if job.is_draining() => Err("the engine of their job is draining"),
            Some(Some(job)) => Ok(Self::Run(Arc::clone(job), queued)),
            Some(None) => Err(TWO_JOBS),
            None => Err("this relay lacks their job; one of the relays needs it from `Relay::job`"),
        }
    }

    /// A batch of jobs can outlast a shutdown, which would then leave all of it unrecorded.
    pub(super) fn is_too_late(&self, relay_stops: bool) -> bool {
        matches!(self, Self::Run(job, _) if relay_stops || job.is_draining())
    }

    pub(super) async fn make(self, message: &Outgoing, within: Duration) -> Result<(), Miss> {
        match self {
            Self::Publish(publisher) => publish(&*publisher, message, within).await,
            Self::Run(job, queued) => run(&*job, queued, within).instrument(span_of(message)).await,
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

async fn run(job: &dyn JobRunner, queued: QueuedJob, within: Duration) -> Result<(), Miss> {
    let running = AssertUnwindSafe(job.run_queued(queued)).catch_unwind();
    match timeout(within, running).await {
        Ok(Ok(ended)) => ended,
        // The engine catches a panic of the work.
        Ok(Err(_)) => Err(Miss::Failed("reading the job's input panicked".to_owned())),
        Err(_) => {
            Err(Miss::Failed(format!("the job did not end within {within:?}, and may still be running")))
        }
    }
}

/// Returns a span in the trace of the transaction that has queued the job.
fn span_of(message: &Outgoing) -> Span {
    let header = |name: &str| {
        let line = message.headers().iter().find(|line| line.0 == name);
        line.and_then(|line| str::from_utf8(&line.1).ok()).unwrap_or_default()
    };
    let Some(context) = TraceContext::parse(header("traceparent"), header("tracestate")) else {
        return Span::none();
    };
    let span = info_span!("idem_job");
    context.adopt(&span);
    span
}
