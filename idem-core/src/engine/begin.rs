//! Claims a key and starts its run.

use std::{
    panic::AssertUnwindSafe,
    sync::{Arc, atomic::Ordering},
};

use futures_util::{FutureExt as _, future::BoxFuture};
use tokio::{
    task::JoinHandle,
    time::{Instant, timeout},
};
use tracing::Instrument as _;

use super::{
    Answer, IN_PROGRESS, RunError,
    failed::write_note,
    finish::finish,
    unconfirmed::{not_started, withdraw},
    waiting::{Group, Member},
};
#[cfg(feature = "__probe")]
use crate::run::probe;
use crate::{
    Error, KeyStore, Operation, Policy,
    admission::{Admission, Permit},
    error::{ErrorKind, StoreErrorKind},
    event,
    journal::{Journal, Open, encrypted},
    run::{
        Listed, Run,
        early::EarlyMark,
        ending::{Reported, Returned},
        patience::Stall,
        settle::{catch_panic, settle_claim},
        shield::shield,
    },
    store::{ClaimOutcome, ClaimRequest},
    verdict::{Caller, Facts, Note, bound, deaths_after, end_without_work, may_start},
};

/// Boxed, because the engine would otherwise be compiled again for every handler.
pub(super) type Work<E> = Box<dyn FnOnce(Operation) -> BoxFuture<'static, Result<Reported, E>> + Send>;

/// Work that does not have its key yet.
pub(super) struct Begin<E> {
    pub(super) store: Arc<dyn KeyStore>,
    pub(super) admission: Admission,
    pub(super) policy: Policy,
    pub(super) request: ClaimRequest,
    pub(super) route: Option<String>,
    /// The only operation that may run, for a worker that finishes it without its client.
    pub(super) only: Option<Listed>,
    pub(super) engine: u32,
    /// Whether the request was sent before, so that a record must exist.
    pub(super) resent: bool,
    pub(super) is_restored: bool,
    pub(super) work: Work<E>,
}

/// The result of a claim.
#[expect(clippy::large_enum_variant, reason = "the caller takes it apart at once")]
pub(super) enum Begun<E> {
    Running(Started<E>),
    /// The key is not free. The work is returned, so that the caller can claim again.
    NotFree(Begin<E>, Answer),
    /// The key is free, but all permits are taken.
    Full,
}

/// A run in its own task.
pub(super) struct Started<E> {
    task: JoinHandle<Result<Answer, RunError<E>>>,
    run: Arc<Run>,
}

impl<E: Send> Started<E> {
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

impl<E: Send + 'static> Begin<E> {
    /// Takes a permit, claims the key, and starts the work. If all permits are taken, it only reads, and a
    /// member waits for one.
    pub(super) async fn run(self, member: Option<&mut Member>) -> Result<Begun<E>, Error> {
        let group = member.as_ref().map(|member| Arc::clone(&member.group));
        if let Some(permit) = self.admission.enter()? {
            return shield(self.claim(permit, group)).await;
        }
        let (begin, seen) = shield(self.look()).await;
        if let Some(outcome) = seen? {
            return Ok(begin.not_free(outcome));
        }
        let permit = if let Some(member) = member
            && member.may_wait()
        {
            // Without a shield, because a dropped caller must stop waiting.
            begin.admission.wait(member.until).await?
        } else {
            None
        };
        let Some(permit) = permit else { return Ok(Begun::Full) };
        shield(begin.claim(permit, group)).await
    }

    async fn look(self) -> (Self, Result<Option<ClaimOutcome>, Error>) {
        let look = catch_panic("look", self.store.look(&self.request));
        let look = look.map(|seen| seen?.map(|outcome| outcome.readable("look")).transpose());
        let seen = timeout(self.policy.settle_within, look).await;
        (self, seen.map_or_else(|_| Err(full()), |seen| Ok(seen?)))
    }

    /// Claims the key and starts the work in a task of its own.
    async fn claim(self, permit: Permit, group: Option<Arc<Group>>) -> Result<Begun<E>, Error> {
        let asked = Instant::now();
        let claimed = settle_claim(&*self.store, &self.request, self.policy.settle_within, false).await;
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
        let Self { store, admission, policy, mut request, route, engine, only, resent, is_restored, work } =
            self;
        let (early, blank) = EarlyMark::of(&claim, request.mark.take(), asked).unzip();
        let read = blank.map_or_else(|| Journal::decode(claim.checkpoint(), claim.point()), Ok);
        let mut journal = read.as_ref().cloned().unwrap_or_else(|_| Journal::unread(claim.checkpoint()));
        journal.resume(route);
        if let Some(deaths) = only.as_ref().and_then(|listed| listed.deaths) {
            journal.tries.deaths = journal.tries.deaths.min(deaths);
        }
        let run = Run::new(store, (request, claim, sent), policy, (journal, early), permit, (engine, only));
        let watched = Arc::clone(&run);
        let running = async move {
            run.renew_late_claim().await;
            // The first owner has begun the operation, so no record existed before.
            let is_unseen = resent && run.claim.fence().token == 1;
            if is_restored {
                run.distrust_keys();
            }
            if (resent || is_restored) && run.claim.fence().token > 1 {
                run.doubt_unseen();
            }
            let (reached, was_given_up) = read.as_ref().map_or_else(
                |_| (encrypted::reached(run.claim.point()), false),
                |it| (it.reached(), it.is_given_up),
            );
            let facts = Facts {
                reached,
                was_given_up,
                is_unseen,
                is_unreadable: read.is_err(),
                ..run.facts_of_claim()
            };
            let may_run = match refusal(&run, read, &facts) {
                Some(error) => Err(error),
                None if facts.caller == Caller::Worker => Box::pin(count_try(&run)).await,
                None => Ok(true),
            };
            let answer = match may_run.map(|may_run| (!may_run).then_some(IN_PROGRESS)).transpose() {
                Some(answer) => abort(&run, facts, answer).await,
                None if is_unseen => {
                    // The first attempt may have done anything, so the whole operation is in doubt.
                    event::unseen(run.claim.id());
                    abort(&run, facts, run.at_most_once().await.map(|()| IN_PROGRESS)).await
                }
                #[cfg(feature = "__probe")]
                None => match probe::watch(&run.claim, run_work(&run, &admission, work)).await {
                    Some(returned) => finish(&run, returned).await,
                    None => Ok(IN_PROGRESS),
                },
                #[cfg(not(feature = "__probe"))]
                None => finish(&run, run_work(&run, &admission, work).await).await,
            };
            // The work may have moved the operation into another task, which keeps the run alive.
            run.leave();
            if let Some(group) = group {
                group.run_ended();
            }
            #[cfg(feature = "__probe")]
            probe::left(&run, if let Err(RunError::Engine(error)) = &answer { Some(error) } else { None });
            answer
        };
        #[expect(clippy::disallowed_methods, reason = "the engine bounds and drains the tasks of its runs")]
        Ok(Begun::Running(Started { task: tokio::spawn(running.in_current_span()), run: watched }))
    }

    fn not_free(self, outcome: ClaimOutcome) -> Begun<E> {
        let answer = match outcome {
            ClaimOutcome::Completed(response) => Answer::Replayed(response),
            ClaimOutcome::InDoubt { since } => Answer::InDoubt { since },
            ClaimOutcome::Mismatch => Answer::Mismatch,
            // An owner renews its lease after a third. So this owner is alive and may finish at any moment.
            ClaimOutcome::InProgress { retry_after } if retry_after >= self.policy.lease_span() / 2 => {
                IN_PROGRESS
            }
            ClaimOutcome::InProgress { retry_after } => Answer::InProgress { retry_after },
            ClaimOutcome::Claimed(_) => IN_PROGRESS,
        };
        Begun::NotFree(Self { request: self.request.again(), ..self }, answer)
    }
}

pub(super) fn full() -> Error {
    Error::new(ErrorKind::Unavailable, "the engine is at its limit, in all or for this scope; nothing ran")
}

/// Returns why the work must not start.
fn refusal(run: &Run, read: Result<Journal, Error>, facts: &Facts) -> Option<Error> {
    if !may_start(facts) {
        return Some(Error::new(
            ErrorKind::Unavailable,
            "the operation has ended since it was listed; nothing ran",
        ));
    }
    let error = match read {
        Err(error) => error,
        Ok(journal) if journal.open() == Some(Open::Never) => {
            Error::new(ErrorKind::Corrupt, "the store gave a new owner an effect that must not be repeated")
        }
        // Another owner may have taken over the key, or even completed the operation.
        Ok(_) if run.lease.is_over() => {
            not_started(&run.request, "the lease was over before the response; nothing ran")
        }
        Ok(_) => return None,
    };
    if error.kind() == ErrorKind::Corrupt {
        event::corrupt(run.claim.id(), "claim", &error);
        return Some(error.reported());
    }
    Some(error)
}

/// Counts a worker's run as a death until it returns, or leaves the operation to a person and returns `false`.
async fn count_try(run: &Run) -> Result<bool, Error> {
    let mut progress = run.lock().await;
    let facts = run.facts(&progress);
    if let Some(bound) = bound(&facts) {
        write_note(run, &mut progress, &facts, Some(Note::Left(bound)), None).await;
        return Ok(false);
    }
    progress.journal.tries.deaths += 1;
    let name = progress.journal.last_name();
    run.settle_journal(&mut progress, &name).await.map(|()| true)
}

/// Takes that count back, since a call may outlast the drain of a process that stops cleanly.
async fn uncount_try(run: Arc<Run>) {
    let Ok(mut progress) = run.lock_running().await else { return };
    progress.journal.tries.deaths = progress.journal.tries.deaths.min(deaths_after(&run.facts(&progress)));
    let name = progress.journal.last_name();
    let _ = run.settle_journal(&mut progress, &name).await;
}

/// Ends a run whose work has not started, and returns `answer`.
async fn abort<E>(run: &Run, facts: Facts, answer: Result<Answer, Error>) -> Result<Answer, RunError<E>> {
    let mut progress = run.lock().await;
    let reached = if facts.is_unreadable { facts.reached } else { progress.journal.reached() };
    let end = end_without_work(&Facts { reached, ..facts });
    // If this write fails too, the lease ends by itself.
    let _ = run.end(&mut progress, end, None).await;
    Ok(answer?)
}

/// Runs the work while the lease is renewed.
async fn run_work<E>(run: &Arc<Run>, admission: &Admission, work: Work<E>) -> Returned<E> {
    let operation = Operation::of(Arc::clone(run));
    let work = AssertUnwindSafe(run.as_current(async move { work(operation).await })).catch_unwind();
    tokio::select! {
        biased;
        returned = work => match returned {
            Ok(Ok(reported)) => Returned::Ended(reported),
            Ok(Err(error)) => Returned::Failed(error),
            Err(_) => {
                event::panicked(&run.claim);
                Returned::Panicked
            }
        },
        never = run.keep_lease() => match never {},
        () = stopped(run, admission) => Returned::Stopped,
        _ = run.stranded.acquire() => Returned::Stopped,
    }
}

/// Waits until the engine drops work and this work does not call a provider.
async fn stopped(run: &Arc<Run>, admission: &Admission) {
    admission.stopping().await;
    run.is_stopping.store(true, Ordering::Relaxed);
    // Without a call, the end of the run takes the count back.
    if run.facts_of_claim().caller == Caller::Worker && run.calling().now_or_never().is_none() {
        shield(uncount_try(Arc::clone(run))).await;
    }
    let calling = run.calling().await;
    // A run that has lost its permit may also be in the middle of its effect.
    if run.permit(|permit| permit.as_ref().is_none_or(Permit::is_pinned)) {
        drop(calling);
        std::future::pending::<()>().await;
    }
}
