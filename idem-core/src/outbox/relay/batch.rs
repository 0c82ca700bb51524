//! One batch: it is claimed, published and marked.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;

use super::{Relay, RelayReport, attempt::Attempt, event};
use crate::{
    error::StoreError,
    outbox::{
        BatchRequest, ClaimedMessage, Cursor, FailedMessage, MessageId, Outgoing,
        queued::{Miss, is_job},
    },
};

/// The longest error that is stored, in bytes.
const LONGEST_ERROR: usize = 1000;

/// The backoff starts at 1 s and doubles up to this.
const LONGEST_PAUSE: Duration = Duration::from_mins(15);

/// A failure that takes so long holds up the other topics.
const SLOW: Duration = Duration::from_millis(500);

/// Says whether the relay has to stop.
pub(super) type Stops<'a> = dyn Fn() -> bool + Sync + 'a;

pub(super) struct Batch {
    pub(super) report: RelayReport,
    /// It had messages that only another relay can handle.
    pub(super) has_left_some: bool,
}

/// Messages that are tried one after the other.
type Lane = Vec<(Outgoing, Attempt)>;

/// The results of a batch.
#[derive(Default)]
struct Outcomes {
    published: Vec<Outgoing>,
    failed: Vec<Failure>,
    untried: Vec<MessageId>,
}

/// A message that was not published.
struct Failure {
    message: Outgoing,
    error: String,
    /// The message can never be published.
    is_final: bool,
    is_slow: bool,
}

/// Claims a batch, publishes it without a connection, and records the results. Returns `None` if nothing is due.
/// With `has_first_tries` it also takes the new messages of paused topics.
pub(super) async fn publish(
    relay: &Relay,
    cursor: &mut Cursor,
    has_first_tries: bool,
    stops: &Stops<'_>,
) -> Result<Option<Batch>, StoreError> {
    let (paused_topics, is_probe) = relay.health().paused();
    let first_tries = if has_first_tries { relay.health().first_tries() } else { Vec::new() };
    let few = u32::try_from(relay.concurrency).ok().filter(|_| is_probe).unwrap_or(u32::MAX);
    let request = BatchRequest {
        skip_dead_letters: relay.skip_dead_letters,
        paused_topics,
        first_tries,
        ..BatchRequest::new(relay.batch.min(few), relay.lease)
    };
    // Counted from before the claim is sent.
    let until = Instant::now() + relay.lease;
    let Some(messages) = relay.store.claim_messages(&request, cursor).await? else { return Ok(None) };
    let claimed = messages.len() as u64;
    let (store, token) = (&relay.store, request.token);
    let mut left = Vec::new();
    let lanes: Vec<_> = lanes(messages).into_iter().map(|lane| own_part(relay, lane, &mut left)).collect();
    let has_left_some = !left.is_empty();
    // First, so that slow jobs of this relay do not hold up the messages of another.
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
    let ids: Vec<_> = outcomes.published.iter().map(Outgoing::id).collect();
    let mut topics = BTreeSet::new();
    for Failure { message, error, is_final, .. } in &outcomes.failed {
        // A dead receiver would fill the log.
        event::failed(message, error, topics.insert(message.topic()) || *is_final);
    }
    let failures = judge(relay, &outcomes);
    let untried = &outcomes.untried;
    // All three are sent, even if one of them fails.
    let marked = if ids.is_empty() { Ok(0) } else { store.mark_published(token, &ids, relay.keep).await };
    let recorded =
        if failures.is_empty() { Ok(Vec::new()) } else { store.mark_failed(token, &failures).await };
    let given_back = if untried.is_empty() { Ok(0) } else { store.release_messages(token, untried).await };
    let (published, recorded, given_back) = (marked?, BTreeSet::from_iter(recorded?), given_back? + left?);
    let dead = failures.iter().filter(|it| it.is_dead && recorded.contains(&it.id)).count() as u64;
    let failed = recorded.len() as u64;
    let lost = ((ids.len() + failures.len()) as u64).saturating_sub(published + failed);
    let report = RelayReport { claimed, published, failed, dead, given_back, lost };
    event::batch(report);
    Ok(Some(Batch { report, has_left_some }))
}

/// Decides what each failure means for its message and its topic. Only events say something about the broker.
fn judge(relay: &Relay, outcomes: &Outcomes) -> Vec<FailedMessage> {
    let mut health = relay.health();
    let (jobs, events): (Vec<_>, Vec<_>) = outcomes.failed.iter().partition(|it| is_job(&it.message));
    let published_events = outcomes.published.iter().filter(|message| !is_job(message));
    let published: Vec<_> = published_events.clone().map(Outgoing::id).collect();
    let failed: Vec<_> = events.iter().map(|it| it.message.id()).collect();
    let healthy: BTreeSet<_> = published_events.map(Outgoing::topic).collect();
    for Failure { message, is_final, is_slow, .. } in &events {
        let topic = message.topic();
        if !is_final && !healthy.contains(topic) && (*is_slow || !health.fails_alone(message.id(), topic)) {
            health.pause(topic, *is_slow);
        }
    }
    let counts = health.learn(&published, &failed);
    for topic in healthy {
        health.succeeded(topic);
    }
    let judge = |(Failure { message, error, is_final, .. }, counts): (&Failure, bool)| {
        let tries = message.tries() + u32::from(counts || *is_final);
        FailedMessage {
            id: message.id(),
            error: error.clone(),
            tries,
            retry_after: Duration::from_secs(2_u64.saturating_pow(message.tries())).min(LONGEST_PAUSE),
            is_dead: *is_final || counts && tries >= relay.max_tries,
        }
    };
    // Each failure of a job counts, so that its pauses grow until a reconciliation gets its turn.
    let jobs = jobs.into_iter().map(|job| (job, true));
    events.into_iter().zip(counts).chain(jobs).map(judge).collect()
}

/// Messages with the same order key are published one after the other, in their order. Every other message is independent.
fn lanes(messages: Vec<ClaimedMessage>) -> Vec<Vec<ClaimedMessage>> {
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
    let within = relay.within.min(relay.lease / 2);
    let mut outcomes = Outcomes::default();
    for (message, attempt) in lane {
        let stopped = !outcomes.failed.is_empty() || !outcomes.untried.is_empty();
        if stopped || Instant::now() + within > until || attempt.is_too_late(stops()) {
            outcomes.untried.push(message.id());
            continue;
        }
        let began = Instant::now();
        let tried = attempt.make(&message, within).await;
        let is_final = matches!(tried, Err(Miss::Dead(_)));
        match tried {
            Ok(()) => outcomes.published.push(message),
            Err(Miss::Failed(error) | Miss::Dead(error)) => {
                let is_slow = began.elapsed() >= SLOW.min(within);
                outcomes.failed.push(Failure { message, error: bounded(&error), is_final, is_slow });
            }
        }
    }
    outcomes
}

/// Makes an error fit into its column.
fn bounded(error: &str) -> String {
    let mut kept = error.replace('\0', "");
    kept.truncate(kept.floor_char_boundary(LONGEST_ERROR));
    kept
}
