//! Claims one batch of events, publishes the events, and records the results.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;

use super::{Relay, RelayReport, attempt::Attempt, event, outcomes::Outcomes, wakeups::Wakeups};
use crate::{
    error::StoreError,
    outbox::{BatchRequest, ClaimedMessage, Cursor, MessageId, Outgoing},
};

/// A function that returns whether the relay has to stop.
pub(super) type IsStopping<'a> = dyn Fn() -> bool + Sync + 'a;

/// The result of one batch.
pub(super) struct Batch {
    pub(super) report: RelayReport,
    /// The batch had messages that only another relay can handle.
    pub(super) has_unhandled: bool,
    /// The batch had messages with an order key, so a job with the same order key may have become due.
    pub(super) has_order_keys: bool,
}

/// Messages with the same order key, which are tried one after the other.
type Sequence = Vec<(Outgoing, Attempt)>;

/// Claims a batch, publishes it without holding a connection, and records the results. Returns `None` if
/// nothing is due. With `with_first_tries`, the claim includes the new messages of paused topics.
pub(super) async fn publish(
    relay: &Relay,
    wakeups: &Wakeups,
    cursor: &mut Cursor,
    with_first_tries: bool,
    is_stopping: &IsStopping<'_>,
) -> Result<Option<Batch>, StoreError> {
    let (mut paused_topics, is_probe) = relay.health().paused_topics();
    // The topics of this relay's jobs are left out too, because the scheduler of jobs claims them.
    paused_topics.extend(relay.runnable_jobs().map(|(topic, ..)| topic));
    let first_tries = if with_first_tries { relay.health().first_try_topics() } else { Vec::new() };
    let probe_limit = u32::try_from(relay.concurrency).ok().filter(|_| is_probe).unwrap_or(u32::MAX);
    let request = BatchRequest {
        skip_dead_letters: relay.skip_dead_letters,
        paused_topics,
        first_tries,
        ..BatchRequest::new(relay.batch.min(probe_limit), relay.lease)
    };
    cursor.watermarks = wakeups.event_watermarks.clone();
    // The lease is counted from before the claim is sent.
    let lease_until = Instant::now() + relay.lease;
    let Some(messages) = relay.store.claim_messages(&request, cursor).await? else { return Ok(None) };
    let claimed = messages.len() as u64;
    let (store, token) = (&relay.store, request.token);
    let mut unhandled = Vec::new();
    let sequences: Vec<_> = split_by_order_key(messages)
        .into_iter()
        .map(|sequence| plan_sequence(relay, sequence, &mut unhandled))
        .collect();
    let has_unhandled = !unhandled.is_empty();
    // The unhandled messages are released first, so that a slow broker does not keep them from another relay.
    let released = if unhandled.is_empty() { Ok(0) } else { store.release_messages(token, &unhandled).await };
    let outcomes = stream::iter(sequences)
        .map(|sequence| publish_sequence(relay, sequence, lease_until, is_stopping))
        .buffer_unordered(relay.concurrency)
        .fold(Outcomes::default(), async |mut all, part| {
            all.published.extend(part.published);
            all.failed.extend(part.failed);
            all.untried.extend(part.untried);
            all
        })
        .await;
    outcomes.log(&mut BTreeSet::new());
    let has_order_keys = outcomes.has_order_keys();
    let recorded = outcomes.record(relay, wakeups, token).await?;
    let report = RelayReport { claimed, given_back: recorded.given_back + released?, ..recorded };
    Ok(Some(Batch { report, has_unhandled, has_order_keys }))
}

/// Splits a batch into sequences that are independent of each other. Messages with the same order key form
/// one sequence, in their order. Every other message is a sequence of its own.
pub(super) fn split_by_order_key(messages: Vec<ClaimedMessage>) -> Vec<Vec<ClaimedMessage>> {
    let (mut sequences, mut by_key): (Vec<Vec<ClaimedMessage>>, BTreeMap<String, usize>) = Default::default();
    for message in messages {
        let index =
            message.message.order_key().map(|key| *by_key.entry(key.to_owned()).or_insert(sequences.len()));
        match index.and_then(|index| sequences.get_mut(index)) {
            Some(sequence) => sequence.push(message),
            None => sequences.push(vec![message]),
        }
    }
    sequences
}

/// Plans an attempt for each message of a sequence, up to the first message that this relay cannot handle.
/// Adds that message and all later ones to `unhandled`.
fn plan_sequence(relay: &Relay, sequence: Vec<ClaimedMessage>, unhandled: &mut Vec<MessageId>) -> Sequence {
    let mut planned = Vec::new();
    let mut rest = sequence.into_iter();
    for claimed in rest.by_ref() {
        match Attempt::plan(relay, &claimed) {
            Ok(attempt) => planned.push((claimed.message, attempt)),
            Err(reason) => {
                if relay.health().leave_to_others(&claimed.message) {
                    event::left_to_other_relays(&claimed.message, reason);
                }
                unhandled.push(claimed.message.id());
                break;
            }
        }
    }
    unhandled.extend(rest.map(|claimed| claimed.message.id()));
    planned
}

/// Publishes messages one after the other, up to the first failure. Starts no attempt that could outlast the
/// lease.
async fn publish_sequence(
    relay: &Relay,
    sequence: Sequence,
    lease_until: Instant,
    is_stopping: &IsStopping<'_>,
) -> Outcomes {
    let within = relay.attempt_timeout();
    let mut outcomes = Outcomes::default();
    for (message, attempt) in sequence {
        let stopped = !outcomes.failed.is_empty() || !outcomes.untried.is_empty();
        let is_late = Instant::now() + within > lease_until || relay.is_late();
        if stopped || is_late || attempt.is_too_late(is_stopping()) {
            outcomes.untried.push(message.id());
            continue;
        }
        let began = Instant::now();
        let result = attempt.execute(relay, &message).await;
        outcomes.add(relay, message, result, began.elapsed());
    }
    outcomes
}
