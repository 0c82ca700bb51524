//! One batch of events: it is claimed, published and marked.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;

use super::{Relay, RelayReport, attempt::Attempt, event, outcomes::Outcomes, wakeups::Wakes};
use crate::{
    error::StoreError,
    outbox::{BatchRequest, ClaimedMessage, Cursor, MessageId, Outgoing},
};

/// Says whether the relay has to stop.
pub(super) type Stops<'a> = dyn Fn() -> bool + Sync + 'a;

pub(super) struct Batch {
    pub(super) report: RelayReport,
    /// It had messages that only another relay can handle.
    pub(super) has_left_some: bool,
    /// A job may have waited for one of its messages.
    pub(super) has_order_keys: bool,
}

/// Messages that are tried one after the other.
type Lane = Vec<(Outgoing, Attempt)>;

/// Claims a batch, publishes it without a connection, and records the results. Returns `None` if nothing is due.
/// With `has_first_tries` it also takes the new messages of paused topics.
pub(super) async fn publish(
    relay: &Relay,
    wakes: &Wakes,
    cursor: &mut Cursor,
    has_first_tries: bool,
    stops: &Stops<'_>,
) -> Result<Option<Batch>, StoreError> {
    let (mut paused_topics, is_probe) = relay.health().paused();
    // The scheduler of jobs claims these.
    paused_topics.extend(relay.own_jobs().map(|(topic, ..)| topic));
    let first_tries = if has_first_tries { relay.health().first_tries() } else { Vec::new() };
    let few = u32::try_from(relay.concurrency).ok().filter(|_| is_probe).unwrap_or(u32::MAX);
    let request = BatchRequest {
        skip_dead_letters: relay.skip_dead_letters,
        paused_topics,
        first_tries,
        ..BatchRequest::new(relay.batch.min(few), relay.lease)
    };
    cursor.watermarks = wakes.watermarks_of_events.clone();
    // Counted from before the claim is sent.
    let until = Instant::now() + relay.lease;
    let Some(messages) = relay.store.claim_messages(&request, cursor).await? else { return Ok(None) };
    let claimed = messages.len() as u64;
    let (store, token) = (&relay.store, request.token);
    let mut left = Vec::new();
    let lanes: Vec<_> = lanes(messages).into_iter().map(|lane| own_part(relay, lane, &mut left)).collect();
    let has_left_some = !left.is_empty();
    // First, so that a slow broker does not hold up the messages of another.
    let left = if left.is_empty() { Ok(0) } else { store.release_messages(token, &left).await };
    let outcomes = stream::iter(lanes)
        .map(|lane| run(relay, lane, until, stops))
        .buffer_unordered(relay.concurrency)
        .fold(Outcomes::default(), async |mut all, lane| {
            all.published.extend(lane.published);
            all.failed.extend(lane.failed);
            all.untried.extend(lane.untried);
            all
        })
        .await;
    outcomes.log(&mut BTreeSet::new());
    let has_order_keys = outcomes.has_order_keys();
    let recorded = outcomes.record(relay, wakes, token).await?;
    let report = RelayReport { claimed, given_back: recorded.given_back + left?, ..recorded };
    Ok(Some(Batch { report, has_left_some, has_order_keys }))
}

/// Messages with the same order key are published one after the other, in their order. Every other message is independent.
pub(super) fn lanes(messages: Vec<ClaimedMessage>) -> Vec<Vec<ClaimedMessage>> {
    let (mut lanes, mut by_key): (Vec<Vec<ClaimedMessage>>, BTreeMap<String, usize>) = Default::default();
    for message in messages {
        let lane =
            message.message.order_key().map(|key| *by_key.entry(key.to_owned()).or_insert(lanes.len()));
        match lane.and_then(|lane| lanes.get_mut(lane)) {
            Some(lane) => lane.push(message),
            None => lanes.push(vec![message]),
        }
    }
    lanes
}

/// Returns the messages of a lane up to the first that this relay cannot handle, and adds the others to `left`.
fn own_part(relay: &Relay, lane: Vec<ClaimedMessage>, left: &mut Vec<MessageId>) -> Lane {
    let mut own = Vec::new();
    let mut rest = lane.into_iter();
    for claimed in rest.by_ref() {
        match Attempt::of(relay, &claimed) {
            Ok(attempt) => own.push((claimed.message, attempt)),
            Err(lack) => {
                if relay.health().leave_to_others(&claimed.message) {
                    event::waits(claimed.message.topic(), lack);
                }
                left.push(claimed.message.id());
                break;
            }
        }
    }
    left.extend(rest.map(|claimed| claimed.message.id()));
    own
}

/// Publishes messages one after the other, up to the first failure. Starts none that could outlast the lease.
async fn run(relay: &Relay, lane: Lane, until: Instant, stops: &Stops<'_>) -> Outcomes {
    let within = relay.wait();
    let mut outcomes = Outcomes::default();
    for (message, attempt) in lane {
        let stopped = !outcomes.failed.is_empty() || !outcomes.untried.is_empty();
        if stopped || Instant::now() + within > until || attempt.is_too_late(stops()) {
            outcomes.untried.push(message.id());
            continue;
        }
        let began = Instant::now();
        let tried = attempt.make(relay, &message).await;
        outcomes.add(relay, message, tried, began.elapsed());
    }
    outcomes
}
