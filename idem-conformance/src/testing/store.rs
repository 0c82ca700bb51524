//! The store behind the engine of a trial, whose writes are points.

use std::{
    collections::HashMap,
    fmt,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use idem_core::{
    KeyId, KeyStatus, KeyStore, StoredResponse,
    admin::{Admin, Recorded},
    error::{StoreError, StoreErrorKind},
    store::{
        self, AttemptId, Claim, ClaimOutcome, ClaimRequest, Fence, MAX_SPAN, Record, RecoveryPoint, Repeat,
        RepeatUntil, probe::Probe,
    },
};

use super::{
    plan::{Plan, Point, Side},
    stage::{Stage, State, Stop, Turn, job_name},
    writes::Writes,
};
use crate::harness::Tables;

pub(super) const FROM_ROW: &str = "take its key from the row alone";
const CLAIM: &str = "the claim";
const ANSWER: &str = "the commit of the response";

pub(super) struct Watched {
    pub(super) store: Arc<dyn Admin>,
    pub(super) stage: Stage,
    pub(super) tables: Option<Tables>,
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl KeyStore for Watched {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let stage = &self.stage;
        if job_name(request.id.scope().as_str()).is_some() {
            stage.change(|state| state.run_jobs.insert(request.id.clone()));
        }
        if stage.read(|state| state.turn.is_none()) {
            return self.store.claim(request).await;
        }
        let _write = stage.count(|state| &mut state.writes);
        stage.change(|state| asked(state, request));
        for id in stage.read(passed_over) {
            if self.store.find(&id).await?.is_some_and(|record| record.state.ended_at().is_none()) {
                stage.change(|state| {
                    state.blame(format!(
                        "a job came under a further key while an earlier one was open; {FROM_ROW}"
                    ));
                });
            }
        }
        let plan = stage.reach(Point::Claim);
        stage.pass(plan, Side::Before, CLAIM).await.map_err(error)?;
        let outcome = self.store.claim(request).await?;
        stage.change(|state| answered(state, &request.id, &outcome));
        let ClaimOutcome::Claimed(claim) = outcome else { return Ok(outcome) };
        // Only these trials need to see the handler's own commits.
        let is_watched = stage
            .read(|it| it.turn == Some(Turn::Request) && it.plan.is_none_or(|it| it.point == Point::Write));
        let writes = self.tables.clone().filter(|_| is_watched).map(Writes::new);
        let run = Run { stage: stage.clone(), id: request.id.clone(), fence: claim.fence(), plan, writes };
        Ok(ClaimOutcome::Claimed(claim.probed(Arc::new(run))))
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        let _write = self.stage.count(|state| &mut state.writes);
        alive(&self.stage, claim.fence())?;
        self.store.renew(claim, lease).await
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        let journal = journal(claim, Some(point));
        let name = self.stage.change(|state| {
            let before = state.journals.insert(claim.id().clone(), journal.iter().cloned().collect());
            news(&before.unwrap_or_default(), &journal, repeat)
        });
        let checkpoint = self.store.checkpoint(claim, point, repeat);
        write(&self.stage, claim.fence(), Point::Checkpoint, &name, checkpoint).await
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let complete = self.store.complete(claim, response, retention);
        write(&self.stage, claim.fence(), Point::Complete, ANSWER, complete).await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        alive(&self.stage, claim.fence())?;
        self.store.release(claim, retention).await
    }

    idem_core::__forward!(self, self.store => look max_recovery_data key_status cancel_key identity
        takes_unsynced_claims takes_start_records ended);
}

impl fmt::Debug for Watched {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

fn asked(state: &mut State, request: &ClaimRequest) {
    state.lease = state.lease.max(request.lease);
    if let Some(stored) = &request.request {
        state.seen.stored_route.get_or_insert_with(|| stored.route().to_owned());
    }
    if state.path.is_none() && job_name(request.id.scope().as_str()).is_some() {
        return asked_for_job(state, &request.id);
    }
    let is_same = *state.id.get_or_insert_with(|| request.id.clone()) == request.id;
    // Later claims may be operations that the handler begins.
    if !is_same && state.claims == 0 && state.turn != Some(Turn::Worker) {
        state.blame("the same request came under another key or scope, and began a second operation");
    }
}

/// A loop over rows has many keys, and a retry may leave out those that are done.
fn asked_for_job(state: &mut State, id: &KeyId) {
    state.id.get_or_insert_with(|| id.clone());
    state.asked_jobs.insert(id.clone());
    if !state.seen.jobs.contains(id) {
        state.seen.jobs.push(id.clone());
    }
}

/// Returns the keys that this turn has left out, once there are more than without a fault. A row may come due again
/// under a new key, but only after its last one has ended.
fn passed_over(state: &State) -> Vec<KeyId> {
    let is_extra = state.plan.is_some() && state.seen.jobs.len() > state.usual.jobs.len();
    let is_loop = matches!(state.turn, Some(Turn::Request | Turn::Retry));
    if !is_extra || !is_loop {
        return Vec::new();
    }
    state.seen.jobs.iter().filter(|id| !state.asked_jobs.contains(*id)).cloned().collect()
}

/// Tells what has become of the effects that were open before the worker came.
fn tell_findings(state: &mut State, id: &KeyId, journal: &HashMap<String, bool>) {
    for effect in state.asked.remove(id).unwrap_or_default() {
        match journal.get(&effect) {
            Some(true) => state.note(&format!("reconciliation has found that `{effect}` happened")),
            Some(false) => {}
            None => {
                state.note(&format!("reconciliation has found that `{effect}` did not happen"));
                state.denied = Some(effect);
            }
        }
    }
}

fn answered(state: &mut State, id: &KeyId, outcome: &ClaimOutcome) {
    state.claims += 1;
    match outcome {
        ClaimOutcome::Claimed(claim) => {
            state.running.insert(claim.fence());
            let journal = journal(claim, claim.point()).into_iter().collect();
            tell_findings(state, id, &journal);
            state.journals.insert(id.clone(), journal);
            state.claimed.insert(id.clone());
            state.note(CLAIM);
        }
        // The worker finishes such a job with its stored input.
        ClaimOutcome::Mismatch if state.seen.jobs.contains(id) => state.note("another input"),
        ClaimOutcome::Mismatch => state.blame("the same request had another fingerprint, and was refused"),
        ClaimOutcome::InDoubt { .. } => state.is_in_doubt = true,
        ClaimOutcome::Completed(_) | ClaimOutcome::InProgress { .. } => {}
    }
}

fn alive(stage: &Stage, fence: Fence) -> Result<(), StoreError> {
    if stage.read(|state| state.killed.contains(&fence)) { Err(error(Stop::Killed)) } else { Ok(()) }
}

async fn write(
    stage: &Stage,
    fence: Fence,
    point: Point,
    name: &str,
    write: impl Future<Output = Result<(), StoreError>>,
) -> Result<(), StoreError> {
    let _write = stage.count(|state| &mut state.writes);
    let plan = stage.reach(point);
    stage.pass(plan, Side::Before, name).await.map_err(error)?;
    alive(stage, fence)?;
    let written = write.await;
    stage.change(|state| match &written {
        Ok(()) => state.note(name),
        Err(error) => state.note(&format!("{name} failed: {error}")),
    });
    stage.pass(plan, Side::After, name).await.map_err(error)?;
    written
}

fn error(stop: Stop) -> StoreError {
    let kind = match stop {
        // After this error the engine writes nothing more, like a dead process.
        Stop::Killed => StoreErrorKind::ClaimLost,
        Stop::Failed(Side::Before) => StoreErrorKind::Unavailable,
        Stop::Failed(Side::After) => StoreErrorKind::Unknown,
    };
    StoreError::new(kind, "commit").because("a fault of the crash test")
}

/// Returns the effects and steps of a recovery point, and whether each has a result.
fn journal(claim: &Claim, point: Option<&RecoveryPoint>) -> Vec<(String, bool)> {
    // The point is not stored yet, and only a record can be decoded.
    let record = Record {
        id: claim.id().clone(),
        operation: claim.fence().operation,
        attempt: AttemptId::from_bytes([0; 16]),
        token: claim.fence().token,
        fingerprint: claim.fingerprint(),
        state: store::State::InProgress,
        version: 1,
        checkpoint: point.map_or(0, RecoveryPoint::checkpoint),
        claimed_at: UNIX_EPOCH,
        lease_until: UNIX_EPOCH,
        repeat_until: RepeatUntil::Always,
        point: point.cloned(),
        request: None,
        created_at: UNIX_EPOCH,
        expires_at: UNIX_EPOCH,
    };
    let recorded = Recorded::of(&record).unwrap_or_default();
    recorded.into_iter().map(|entry| (entry.name, entry.result.is_some())).collect()
}

/// Names a checkpoint by what it adds.
fn news(before: &HashMap<String, bool>, after: &[(String, bool)], repeat: Repeat) -> String {
    let news: Vec<_> = after
        .iter()
        .filter(|(name, is_done)| before.get(name) != Some(is_done))
        .map(|(name, is_done)| {
            format!("the {} of `{name}`", if *is_done { "result" } else { "start record" })
        })
        .collect();
    match news.as_slice() {
        [] if repeat == Repeat::Again => "the start record of a repeated call".to_owned(),
        [] => "a note in the record".to_owned(),
        [first, _, _, ..] => format!("{first} and {} more", news.len() - 1),
        _ => news.join(" and "),
    }
}

struct Run {
    stage: Stage,
    id: KeyId,
    fence: Fence,
    /// The fault at the claim of this run.
    plan: Option<Plan>,
    writes: Option<Writes>,
}

impl Run {
    /// Passes a point if the handler has committed a write of its own to this table.
    async fn wrote(&self, table: Option<String>) {
        if let Some(table) = table {
            let name = format!("a write to `{table}` outside the operation's transactions");
            self.stage.change(|state| {
                state.note(&name);
                state.seen.outside.insert(table);
            });
            let _ = self.stage.pass(self.stage.reach(Point::Write), Side::After, &name).await;
        }
    }
}

#[async_trait]
impl Probe for Run {
    async fn starting(&self) {
        // Not inside the claim, for which a duplicate in the same engine would wait. `killed` reports a kill.
        let _ = self.stage.pass(self.plan, Side::After, CLAIM).await;
    }

    async fn before_poll(&self) {
        let Some(writes) = &self.writes else { return };
        self.wrote(writes.changed().await).await;
        writes.throttle().await;
    }

    async fn killed(&self) {
        let _handler = self.stage.count(|state| &mut state.handlers);
        // Without a budget: if tokio put this poll off, the killed handler would get one more.
        tokio::task::unconstrained(self.stage.until(|state| state.killed.contains(&self.fence))).await;
    }

    fn call_begins(&self, effect: &str, gives_up_after: Option<Duration>) {
        self.stage.change(|state| {
            state.unknown.begin(self.fence, effect);
            // No harness moves its clock further, and such an age means "never".
            state.gives_up_after = gives_up_after.filter(|age| *age <= MAX_SPAN);
        });
    }

    fn call_ends(&self, effect: &str, is_final_value: bool) {
        self.stage.change(|state| {
            if let Some(mistake) = state.unknown.end(self.fence, effect, is_final_value) {
                state.blame(mistake);
            }
        });
    }

    fn mistake(&self, what: String) {
        self.stage.change(|state| state.blame(what));
    }

    async fn commit(
        &self,
        step: Option<String>,
        commit: BoxFuture<'static, Result<(), StoreError>>,
    ) -> Result<(), StoreError> {
        if let Some(writes) = &self.writes {
            // The reply to such a write may have come in the poll that began this commit.
            self.wrote(writes.changed_before_commit().await).await;
        }
        let commit = async move {
            let Some(writes) = &self.writes else { return commit.await };
            let (committed, tables) = writes.without(commit).await;
            self.stage.change(|state| state.seen.inside.extend(tables));
            committed
        };
        let Some(step) = step else {
            return write(&self.stage, self.fence, Point::Commit, ANSWER, commit).await;
        };
        let name = format!("the commit of the step `{step}`");
        self.stage.change(|state| state.journals.entry(self.id.clone()).or_default().insert(step, true));
        write(&self.stage, self.fence, Point::Step, &name, commit).await
    }

    fn left(&self, failure: Option<String>) {
        self.stage.change(|state| {
            state.running.remove(&self.fence);
            state.unknown.end_run(self.fence);
            state.failure = failure;
        });
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("fence", &self.fence).finish_non_exhaustive()
    }
}
