//! The results of tries: what they mean for their messages, and how they are recorded.

use std::{collections::BTreeSet, time::Duration};

use uuid::Uuid;

use super::{Relay, RelayReport, backoff, event, job, wakeups::Wakes};
use crate::{
    error::StoreError,
    outbox::{
        FailedMessage, MessageId, Outgoing,
        queued::{Miss, is_job},
    },
};

/// The longest error that is stored, in bytes.
const LONGEST_ERROR: usize = 1000;

/// A failure that takes so long holds up the other topics.
const SLOW: Duration = Duration::from_millis(500);

/// The results of messages that one claim has returned.
#[derive(Default)]
pub(super) struct Outcomes {
    pub(super) published: Vec<Outgoing>,
    pub(super) failed: Vec<Failure>,
    pub(super) untried: Vec<MessageId>,
}

/// A message that was not published.
pub(super) struct Failure {
    message: Outgoing,
    miss: Miss,
    is_slow: bool,
}

impl Failure {
    const fn is_early(&self) -> bool {
        matches!(self.miss, Miss::Early(_))
    }
}

impl Outcomes {
    /// Adds the result of a try that has taken this long.
    pub(super) fn add(&mut self, relay: &Relay, message: Outgoing, tried: Result<(), Miss>, took: Duration) {
        match tried {
            Ok(()) => self.published.push(message),
            Err(miss) => self.failed.push(Failure { message, miss, is_slow: took >= SLOW.min(relay.wait()) }),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.published.len() + self.failed.len() + self.untried.len()
    }

    /// Whether later messages of an order key may wait for one of these.
    pub(super) fn has_order_keys(&self) -> bool {
        self.order_keys().next().is_some()
    }

    fn order_keys(&self) -> impl Iterator<Item = &str> {
        let failed = self.failed.iter().map(|it| &it.message);
        self.published.iter().chain(failed).filter_map(Outgoing::order_key)
    }

    /// Warns only of the first failure of each topic that is not in `warned`, since a dead receiver would fill the log.
    pub(super) fn log(&self, warned: &mut BTreeSet<String>) {
        for Failure { message, miss, .. } in self.failed.iter().filter(|it| !it.is_early()) {
            let is_news = warned.insert(message.topic().to_owned()) || miss.is_final();
            event::failed(message, &bounded(miss.cause()), is_news);
        }
    }

    /// Writes the results under the fencing token of their claim.
    pub(super) async fn record(
        self,
        relay: &Relay,
        wakes: &Wakes,
        token: Uuid,
    ) -> Result<RelayReport, StoreError> {
        let store = &relay.store;
        let ids: Vec<_> = self.published.iter().map(Outgoing::id).collect();
        let failures = self.judge(relay);
        let untried = &self.untried;
        // All three are sent, even if one of them fails.
        let marked = if ids.is_empty() { Ok(0) } else { store.mark_published(token, &ids, relay.keep).await };
        let recorded =
            if failures.is_empty() { Ok(Vec::new()) } else { store.mark_failed(token, &failures).await };
        let given_back =
            if untried.is_empty() { Ok(0) } else { store.release_messages(token, untried).await };
        // Also after an error, since the write may have happened.
        wakes.note_ended(&self.order_keys().map(ToOwned::to_owned).collect::<Vec<_>>());
        let (published, recorded, given_back) = (marked?, BTreeSet::from_iter(recorded?), given_back?);
        let dead = failures.iter().filter(|it| it.is_dead && recorded.contains(&it.id)).count() as u64;
        let (early, tried): (Vec<_>, Vec<_>) = self.failed.iter().partition(|it| it.is_early());
        let deferred = early.iter().filter(|it| recorded.contains(&it.message.id())).count() as u64;
        let failed = recorded.len() as u64 - deferred;
        let lost = ((ids.len() + tried.len()) as u64).saturating_sub(published + failed);
        let report =
            RelayReport { claimed: 0, published, failed, dead, given_back: given_back + deferred, lost };
        event::recorded(report);
        Ok(report)
    }

    /// Decides what each failure means for its message and its topic. Only events say something about the broker.
    fn judge(&self, relay: &Relay) -> Vec<FailedMessage> {
        let mut health = relay.health();
        let (jobs, events): (Vec<_>, Vec<_>) = self.failed.iter().partition(|it| is_job(&it.message));
        let published_events = self.published.iter().filter(|message| !is_job(message));
        let published: Vec<_> = published_events.clone().map(Outgoing::id).collect();
        let failed: Vec<_> = events.iter().map(|it| it.message.id()).collect();
        let healthy: BTreeSet<_> = published_events.map(Outgoing::topic).collect();
        for Failure { message, miss, is_slow } in &events {
            let topic = message.topic();
            let is_of_topic = *is_slow || !health.fails_alone(message.id(), topic);
            if !miss.is_final() && !healthy.contains(topic) && is_of_topic {
                health.pause(topic, *is_slow);
            }
        }
        let counts = health.learn(&published, &failed);
        for topic in healthy {
            health.succeeded(topic);
        }
        let of_event = |(Failure { message, miss, .. }, counts): (&Failure, bool)| {
            let tries = message.tries() + u32::from(counts || miss.is_final());
            FailedMessage {
                id: message.id(),
                error: bounded(miss.cause()),
                tries,
                retry_after: backoff::of_event(message.tries()),
                is_dead: miss.is_final() || counts && tries >= relay.max_tries,
            }
        };
        let of_job = |it: &Failure| job::failure(relay, &it.message, &it.miss, bounded(it.miss.cause()));
        events.into_iter().zip(counts).map(of_event).chain(jobs.into_iter().map(of_job)).collect()
    }
}

/// Makes an error fit into its column.
fn bounded(error: &str) -> String {
    let mut kept = error.replace('\0', "");
    kept.truncate(kept.floor_char_boundary(LONGEST_ERROR));
    kept
}
