//! Claims a key and starts its run.

use std::sync::Arc;

use futures_util::FutureExt as _;
use tokio::{task::JoinHandle, time::timeout};
use tracing::Instrument as _;

use super::{
    Answer, IN_PROGRESS, RunError,
    duplicates::{Group, Member},
    execute::{RunTask, Work},
    relay_limits::CrashLock,
    unconfirmed_claim::{not_started, withdraw},
};
#[cfg(feature = "__probe")]
use crate::run::probe;
use crate::{
    Error, KeyStore, Policy,
    admission::{Admission, Permit},
    error::{ErrorKind, StoreErrorKind},
    event,
    journal::Journal,
    run::{
        Claimed, Run,
        cancel_safety::shield,
        claimed_start_record::ClaimedStartRecord,
        kind::{ListedOperation, StartedBy},
        store_wait::Stall,
        unsynced_claim::SyncedHandlers,
        write_retry::{catch_panic, claim_until_known},
    },
    store::{ClaimOutcome, ClaimRequest},
};

/// Work that does not have its key yet.
pub(super) struct Unclaimed<E> {
    pub(super) store: Arc<dyn KeyStore>,
    pub(super) admission: Admission,
    /// A permit that the caller has taken already.
    pub(super) permit: Option<Permit>,
    pub(super) policy: Policy,
    pub(super) request: ClaimRequest,
    pub(super) route: Option<String>,
    pub(super) synced_handlers: Arc<SyncedHandlers>,
    /// The only operation that may run, for a worker that finishes it without its client.
    pub(super) listed: Option<ListedOperation>,
    /// The lock under which jobs that have crashed run one at a time. `None` unless the caller is a relay.
    pub(super) crash_lock: Option<Arc<CrashLock>>,
    /// The random id of the engine.
    pub(super) engine_id: u32,
    /// Whether the request was sent before, so that a record must exist.
    pub(super) resent: bool,
    pub(super) is_restored: bool,
    pub(super) work: Work<E>,
}

/// The result of a claim.
#[expect(clippy::large_enum_variant, reason = "the caller takes it apart at once")]
pub(super) enum ClaimResult<E> {
    Running(RunHandle<E>),
    /// The key is not free. The work is returned, so that the caller can claim again.
    NotFree(Unclaimed<E>, Answer),
    /// The key is free, but all permits are taken.
    Full,
}

/// A run in its own task.
pub(super) struct RunHandle<E> {
    task: JoinHandle<Result<Answer, RunError<E>>>,
    run: Arc<Run>,
}

impl<E: Send + 'static> RunHandle<E> {
    /// The run gets a task of its own, so that it goes on if its caller is dropped.
    #[expect(clippy::disallowed_methods, reason = "the engine bounds and drains the tasks of its runs")]
    fn spawn(task: RunTask<E>, duplicates: Option<Arc<Group>>) -> Self {
        let watched = Arc::clone(&task.run);
        let running = async move {
            let run = Arc::clone(&task.run);
            let answer = task.run().await;
            // The work may have moved the operation into another task, which keeps the run alive.
            run.release_permit();
            if let Some(duplicates) = duplicates {
                duplicates.run_ended();
            }
            #[cfg(feature = "__probe")]
            probe::left(&run, if let Err(RunError::Engine(error)) = &answer { Some(error) } else { None });
            answer
        };
        Self { task: tokio::spawn(running.in_current_span()), run: watched }
    }

    /// Waits until the run ends, or goes on without its caller.
    pub(super) async fn answer(self) -> Result<Answer, RunError<E>> {
        let unknown = |message: &'static str| Error::new(ErrorKind::Unknown, message);
        tokio::select! {
            biased;
            ended = self.task => {
                ended.unwrap_or_else(|_| Err(unknown("the runtime stopped before the run ended").into()))
            }
            stall = self.run.stalled() => match stall {
                Stall::Transaction => Ok(IN_PROGRESS),
                Stall::Write => Err(unknown("a write is not confirmed yet, and the run continues").reported().into()),
            },
        }
    }
}

impl<E: Send + 'static> Unclaimed<E> {
    /// Takes a permit, claims the key, and starts the work. If all permits are taken, this only reads the
    /// record, since a replay needs no permit. If the key is free, a request that may wait (`member`) then
    /// waits for a permit.
    pub(super) async fn run(mut self, member: Option<&mut Member>) -> Result<ClaimResult<E>, Error> {
        let group = member.as_ref().map(|member| Arc::clone(&member.group));
        let permit = if self.permit.is_some() { self.permit.take() } else { self.admission.enter()? };
        if let Some(permit) = permit {
            return shield(self.claim(permit, group)).await;
        }
        let (unclaimed, seen) = shield(self.look()).await;
        if let Some(outcome) = seen? {
            return Ok(unclaimed.not_free(outcome));
        }
        let permit = if let Some(member) = member
            && member.may_wait()
        {
            // This wait is not shielded from cancellation, because a dropped caller must stop waiting.
            unclaimed.admission.wait(member.until).await?
        } else {
            None
        };
        let Some(permit) = permit else { return Ok(ClaimResult::Full) };
        shield(unclaimed.claim(permit, group)).await
    }

    async fn look(self) -> (Self, Result<Option<ClaimOutcome>, Error>) {
        let look = catch_panic("look", self.store.look(&self.request));
        let look = look.map(|seen| seen?.map(|outcome| outcome.reject_sealed("look")).transpose());
        let seen = timeout(self.policy.settle_within, look).await;
        (self, seen.map_or_else(|_| Err(full()), |seen| Ok(seen?)))
    }

    /// Claims the key and starts the work in a task of its own.
    async fn claim(self, permit: Permit, group: Option<Arc<Group>>) -> Result<ClaimResult<E>, Error> {
        let claimed = claim_until_known(&*self.store, &self.request, self.policy.settle_within, false).await;
        event::claimed(&self.request.id, claimed.as_ref().map(|(outcome, _)| outcome));
        let (claim, sent) = match claimed {
            Ok((ClaimOutcome::Claimed(claim), sent)) => (claim, sent),
            Ok((outcome, _)) => return Ok(self.not_free(outcome)),
            // The claim may have been taken, but nothing ran.
            Err(error) if error.kind() == StoreErrorKind::Unknown => {
                let message = "the claim is not confirmed, and nothing ran; retry with the same key";
                let error = not_started(&self.request, message).with_source(error).reported();
                withdraw(self.store, self.request, self.policy, permit);
                return Err(error);
            }
            Err(error) => return Err(Error::from(error).reported()),
        };
        let Self {
            store,
            admission,
            policy,
            mut request,
            route,
            synced_handlers,
            engine_id,
            listed,
            crash_lock,
            resent,
            is_restored,
            work,
            ..
        } = self;
        let (start_record, blank) = ClaimedStartRecord::of(&claim, request.start_record.take()).unzip();
        let read = blank.map_or_else(|| Journal::decode(claim.checkpoint(), claim.point()), Ok);
        let mut journal = read.as_ref().cloned().unwrap_or_else(|_| Journal::unread(claim.checkpoint()));
        journal.resume(route);
        if let Some(crashed_runs) = listed.as_ref().and_then(|listed| listed.crashed_runs) {
            journal.tries.crashed_runs = journal.tries.crashed_runs.min(crashed_runs);
        }
        let started_by = match listed {
            Some(listed) => StartedBy::Worker(listed),
            None if crash_lock.is_some() => StartedBy::Relay,
            None => StartedBy::Client,
        };
        // The origin does not tell, since a claim whose reply was lost may have begun the operation too.
        let unsynced_claim = (!request.needs_sync && claim.fence().token == 1).then_some(synced_handlers);
        let claimed = Claimed { store, policy, request, claim, sent, permit, started_by, unsynced_claim };
        let run = Run::new(claimed, journal, start_record, engine_id);
        let task = RunTask { run, admission, read, resent, is_restored, crash_lock, work };
        Ok(ClaimResult::Running(RunHandle::spawn(task, group)))
    }

    fn not_free(self, outcome: ClaimOutcome) -> ClaimResult<E> {
        let answer = match outcome {
            ClaimOutcome::Completed(response) => Answer::Replayed(response),
            ClaimOutcome::InDoubt { since } => Answer::InDoubt { since },
            ClaimOutcome::Mismatch => Answer::Mismatch,
            // An owner renews its lease after a third of it. So this owner is alive, and may finish at any
            // moment.
            ClaimOutcome::InProgress { retry_after } if retry_after >= self.policy.lease_span() / 2 => {
                IN_PROGRESS
            }
            ClaimOutcome::InProgress { retry_after } => Answer::InProgress { retry_after },
            ClaimOutcome::Claimed(_) => IN_PROGRESS,
        };
        ClaimResult::NotFree(Self { request: self.request.again(), ..self }, answer)
    }
}

pub(super) fn full() -> Error {
    let message = "the engine is at its limit, which is `max_running` in all and `max_running_per_scope` for one \
        scope; nothing ran";
    Error::new(ErrorKind::Unavailable, message)
}
