//! Collects the results of attempts, decides what each failure means for its message, and writes the results
//! to the store.

use std::{collections::BTreeSet, time::Duration};

use uuid::Uuid;

use super::{Relay, RelayReport, backoff, event, job, wakeups::Wakeups};
use crate::{
    error::StoreError,
    outbox::{
        FailedMessage, MessageId, Outgoing,
        queued::{AttemptError, is_job},
    },
};

/// The maximum length of a stored error.
const MAX_ERROR_BYTES: usize = 1000;

/// A failure that takes at least this long holds up the other topics.
const SLOW_FAILURE: Duration = Duration::from_millis(500);

/// The results for the messages of one claim.
#[derive(Default)]
pub(super) struct Outcomes {
    pub(super) published: Vec<Outgoing>,
    pub(super) failed: Vec<Failure>,
    pub(super) untried: Vec<MessageId>,
}

/// An event that was not published, or a job that is not done.
pub(super) struct Failure {
    message: Outgoing,
    reason: AttemptError,
    is_slow: bool,
}

impl Failure {
    const fn is_early(&self) -> bool {
        matches!(self.reason, AttemptError::Early(_))
    }
}

impl Outcomes {
    /// Adds the result of an attempt, which lasted for `took`.
    pub(super) fn add(
        &mut self,
        relay: &Relay,
        message: Outgoing,
        result: Result<(), AttemptError>,
        took: Duration,
    ) {
        match result {
            Ok(()) => self.published.push(message),
            Err(reason) => self.failed.push(Failure {
                message,
                reason,
                is_slow: took >= SLOW_FAILURE.min(relay.attempt_timeout()),
            }),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.published.len() + self.failed.len() + self.untried.len()
    }

    /// Returns whether a published or failed message has an order key, so that later messages may be waiting
    /// for its result.
    pub(super) fn has_order_keys(&self) -> bool {
        self.order_keys().next().is_some()
    }

    fn order_keys(&self) -> impl Iterator<Item = &str> {
        let failed = self.failed.iter().map(|it| &it.message);
        self.published.iter().chain(failed).filter_map(Outgoing::order_key)
    }

    /// Logs the failures. An unreachable receiver would fill the log, so a failure is a warning only if its
    /// topic is not yet in `warned`, or if no retry can help.
    pub(super) fn log(&self, warned: &mut BTreeSet<String>) {
        for Failure { message, reason, .. } in self.failed.iter().filter(|it| !it.is_early()) {
            let should_warn = warned.insert(message.topic().to_owned()) || reason.is_final();
            event::failed(message, &truncate_error(reason.cause()), should_warn);
        }
    }

    /// Writes the results under the fencing token of their claim.
    pub(super) async fn record(
        self,
        relay: &Relay,
        wakeups: &Wakeups,
        token: Uuid,
    ) -> Result<RelayReport, StoreError> {
        let store = &relay.store;
        let ids: Vec<_> = self.published.iter().map(Outgoing::id).collect();
        let failures = self.classify_failures(relay);
        let untried = &self.untried;
        // All three writes are sent, even if one of them fails.
        let marked = if ids.is_empty() { Ok(0) } else { store.mark_published(token, &ids, relay.keep).await };
        let recorded =
            if failures.is_empty() { Ok(Vec::new()) } else { store.mark_failed(token, &failures).await };
        let given_back =
            if untried.is_empty() { Ok(0) } else { store.release_messages(token, untried).await };
        // The watermarks are told even after an error, because the write may have happened.
        wakeups.note_ended(&self.order_keys().map(ToOwned::to_owned).collect::<Vec<_>>());
        let (published, recorded, given_back) = (marked?, BTreeSet::from_iter(recorded?), given_back?);
        let dead_ids: BTreeSet<_> =
            failures.iter().filter(|it| it.is_dead && recorded.contains(&it.id)).map(|it| it.id).collect();
        let dead = dead_ids.len() as u64;
        let (early, tried): (Vec<_>, Vec<_>) = self.failed.iter().partition(|it| it.is_early());
        let deferred = early.iter().filter(|it| recorded.contains(&it.message.id())).count() as u64;
        let failed = recorded.len() as u64 - deferred;
        let lost = ((ids.len() + tried.len()) as u64).saturating_sub(published + failed);
        let report =
            RelayReport { claimed: 0, published, failed, dead, given_back: given_back + deferred, lost };
        let messages: Vec<_> = self.published.iter().chain(tried.iter().map(|it| &it.message)).collect();
        let dead_letters: Vec<_> =
            messages.iter().copied().filter(|it| dead_ids.contains(&it.id())).collect();
        event::recorded(report, &messages, &dead_letters);
        Ok(report)
    }

    /// Decides what each failure means for its message, and pauses the topics that fail. Only events count
    /// for the health of the broker, because jobs never reach it.
    fn classify_failures(&self, relay: &Relay) -> Vec<FailedMessage> {
        let mut health = relay.health();
        let (jobs, events): (Vec<_>, Vec<_>) = self.failed.iter().partition(|it| is_job(&it.message));
        let published_events = self.published.iter().filter(|message| !is_job(message));
        let published: Vec<_> = published_events.clone().map(Outgoing::id).collect();
        let failed: Vec<_> = events.iter().map(|it| it.message.id()).collect();
        let healthy: BTreeSet<_> = published_events.map(Outgoing::topic).collect();
        for Failure { message, reason, is_slow } in &events {
            let topic = message.topic();
            let is_topic_failing = *is_slow || !health.fails_alone(message.id(), topic);
            if !reason.is_final() && !healthy.contains(topic) && is_topic_failing {
                health.pause(topic, *is_slow);
            }
        }
        let counts_as_try = health.note_batch(&published, &failed);
        for topic in healthy {
            health.note_success(topic);
        }
        let event_failure = |(Failure { message, reason, .. }, counts_as_try): (&Failure, bool)| {
            let tries = message.tries() + u32::from(counts_as_try || reason.is_final());
            FailedMessage {
                id: message.id(),
                error: truncate_error(reason.cause()),
                tries,
                retry_after: backoff::for_event(message.tries()),
                is_dead: reason.is_final() || counts_as_try && tries >= relay.max_tries,
            }
        };
        let job_failure =
            |it: &Failure| job::failure(relay, &it.message, &it.reason, truncate_error(it.reason.cause()));
        events
            .into_iter()
            .zip(counts_as_try)
            .map(event_failure)
            .chain(jobs.into_iter().map(job_failure))
            .collect()
    }
}

/// Makes an error text fit into its column, by removing NUL and cutting off the end.
fn truncate_error(error: &str) -> String {
    let mut stored = error.replace('\0', "");
    stored.truncate(stored.floor_char_boundary(MAX_ERROR_BYTES));
    stored
}
