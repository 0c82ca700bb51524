//! Ending an operation, or a step of it, in a transaction of the store. This module is for store crates.

use std::{fmt, sync::Arc, time::Duration};

use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, timeout},
};

use crate::{
    BoxError, Error, Operation, StoredResponse,
    ending::{End, Kept},
    engine::Completed,
    error::{ErrorKind, StoreError, StoreErrorKind},
    event,
    journal::{Label, value::round_trip},
    run::{Progress, ProgressGuard, Run, Stage},
    settle::{catch_panic, settle_claim},
    shield::shield,
    store::{Claim, ClaimOutcome, RecoveryPoint, Repeat, probe},
};

const ROLLED_BACK: &str = "the transaction was rolled back; retry with the same key";

/// An operation that can end in a transaction of its store.
///
/// Wrap this value in a type of the store crate. The first statement of the transaction has to lock the record under the fence.
/// The last ones have to write the answer and commit. While this value exists, the lease is not renewed, because a renewal would
/// wait for the lock, and the lock already prevents a takeover. A draining engine does not drop the work either.
///
/// If this value is dropped, the store has to roll the transaction back. A success that the work returns afterwards does not end
/// the operation, because its rows are missing.
pub struct InTransaction {
    run: Arc<Run>,
    progress: ProgressGuard,
    deferred: Option<RecoveryPoint>,
    _calling: OwnedSemaphorePermit,
}

impl InTransaction {
    pub(crate) async fn join(run: Arc<Run>, takes_results: bool) -> Result<Self, Error> {
        let calling = run.calling().await?;
        let mut progress = run.lock_running().await?;
        if let Err(error) = progress.check_end() {
            progress.refused = Some(ErrorKind::Invalid);
            return Err(error);
        }
        let deferred = takes_results.then(|| progress.journal.deferred_point()).flatten();
        if deferred.is_none() {
            run.settle_earlier(&mut progress).await?;
        }
        progress.dropped_transaction = true; // until a call completes it or rolls it back
        Ok(Self { deferred, ..Self::begin(run, progress, calling).await? })
    }

    /// Keeps the lock on the record of the run, so that no renewal is in progress or follows.
    async fn begin(
        run: Arc<Run>,
        mut progress: ProgressGuard,
        calling: OwnedSemaphorePermit,
    ) -> Result<Self, Error> {
        if let Err(error) = run.withdraw_early(&mut progress).await {
            return Err(run.failed(&mut progress, error));
        }
        // The store lets a paused owner hold the row only for the rest of the lease.
        run.renew_if_overdue().await;
        Ok(Self { run, progress, deferred: None, _calling: calling })
    }

    /// Returns the checkpoint to write before the answer, with `Repeat::Always`. Not a stable interface.
    #[doc(hidden)]
    pub fn deferred(&self) -> Option<&RecoveryPoint> {
        self.deferred.as_ref()
    }

    /// Returns the claim. The first statement and the last ones have to match its fence.
    pub fn claim(&self) -> &Arc<Claim> {
        &self.run.claim
    }

    /// Returns how long the record is kept after the end of the operation.
    pub fn retention(&self) -> Duration {
        self.run.policy.retention_span()
    }

    /// Returns a future that makes the engine drop the work when `lost` returns the reason.
    ///
    /// Use it for a transaction that can no longer commit, while the work may wait for ever on its connection.
    /// Poll the future in another task, and drop it before the transaction ends.
    pub fn stop_when<F>(&self, lost: F) -> impl Future<Output = ()> + Send + use<F>
    where
        F: Future<Output = StoreError> + Send,
    {
        let run = Arc::clone(&self.run);
        async move {
            let reason = lost.await;
            run.noted(Error::new(ErrorKind::RolledBack, ROLLED_BACK).with_source(reason));
            run.stranded.close();
        }
    }

    /// Ends the operation with an answer. `commit` gets the answer to store, writes it into the record, and commits.
    ///
    /// `commit` may outlive its caller, and has to return `ClaimLost` if the record did not match the fence, `Unknown` if the
    /// commit was sent and may have happened, and another error only if nothing was committed. After `Unknown`, the engine
    /// repeats the claim with the same attempt id. The claim waits for the end of the transaction and shows its outcome.
    ///
    /// # Errors
    /// `RolledBack`: nothing was committed. `ClaimLost`. `Unknown`: the outcome could not be confirmed in time. `Corrupt`.
    /// `Invalid`, also if HTTP does not allow a header line of the answer. Then `commit` is not called.
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, the commit continues, and the engine waits for it.
    pub async fn complete<F, C>(mut self, response: StoredResponse, commit: F) -> Result<Completed, Error>
    where
        F: FnOnce(StoredResponse) -> C + Send,
        C: Future<Output = Result<(), StoreError>> + Send + 'static,
    {
        if let Err(invalid) = response.check_headers() {
            self.progress.refused = Some(ErrorKind::Invalid);
            return Err(self.run.noted(invalid.into()));
        }
        let kept = self.run.kept(response);
        let commit = probe::commit(self.claim(), None, commit(kept.stored.clone()));
        let (run, mut progress) = self.committing()?;
        let owner = Arc::clone(&run);
        let committing = async move {
            let kept = match catch_panic("commit", commit).await {
                Ok(()) => kept,
                Err(error) if error.kind() == StoreErrorKind::Unknown => {
                    match run.settle_commit(&mut progress, error).await? {
                        Outcome::Ended(stored) if stored == kept.stored => kept,
                        Outcome::Ended(stored) => Kept { sent: Some(stored.clone()), stored },
                        Outcome::StillOwned(_) => {
                            progress.refused.get_or_insert(ErrorKind::RolledBack);
                            return Err(Error::new(ErrorKind::RolledBack, ROLLED_BACK));
                        }
                    }
                }
                Err(error) => return Err(run.failed_in_transaction(&mut progress, error, true)),
            };
            run.note_end(&mut progress, End::Complete(kept));
            run.tell_that_it_ended();
            Ok(())
        };
        shield(committing).await.map_err(|error| owner.noted(error))?;
        Ok(Completed::proof())
    }

    /// Reports that the transaction failed and is rolled back. Returns the error for the caller.
    ///
    /// The error is `ClaimLost` if the store returned it, and `RolledBack` if the client may try again.
    pub fn failed(mut self, error: StoreError) -> Error {
        self.run.noted(self.run.failed_in_transaction(&mut self.progress, error, true))
    }

    /// Returns the operation after the transaction was rolled back.
    pub fn rolled_back(mut self) -> Operation {
        self.progress.dropped_transaction = false;
        Operation::of(self.run)
    }

    /// Returns the run and its lock for the commit. From now on, only the record shows the outcome.
    ///
    /// # Errors
    /// `ClaimLost` if the work has returned. Then the transaction was moved into another task, and is rolled back.
    fn committing(self) -> Result<(Arc<Run>, ProgressGuard), Error> {
        if self.run.is_closed() {
            let message = "the run has ended; the transaction is rolled back";
            return Err(Error::new(ErrorKind::ClaimLost, message));
        }
        Ok((self.run, self.progress))
    }
}

impl fmt::Debug for InTransaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InTransaction").field("claim", self.claim()).finish_non_exhaustive()
    }
}

/// A step of an operation, which is new or was committed by an earlier run.
#[must_use = "do the step only if it is `Begun`"]
pub enum Step<T> {
    /// An earlier run committed the step with this result.
    Recorded(T),
    /// The step is new, and has to be done in a transaction of the store.
    Begun(InStep),
}

/// Hides the result, which may be confidential.
impl<T> fmt::Debug for Step<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Recorded(_) => f.write_str("Recorded(..)"),
            Self::Begun(step) => f.debug_tuple("Begun").field(step).finish(),
        }
    }
}

/// An operation during a step in a transaction of its store. See [`InTransaction`] for the rules.
pub struct InStep {
    inner: InTransaction,
    name: String,
}

impl InStep {
    pub(crate) async fn join<T: DeserializeOwned>(run: &Arc<Run>, name: &str) -> Result<Step<T>, Error> {
        let calling = run.calling().await?;
        let mut progress = run.lock_running().await?;
        if let Some(recorded) = run.begin_without_call(&mut progress, Label::of(name)).await? {
            return Ok(Step::Recorded(recorded));
        }
        let inner = InTransaction::begin(Arc::clone(run), progress, calling).await?;
        Ok(Step::Begun(Self { inner, name: name.to_owned() }))
    }

    /// Returns the claim. The first statement and the last ones have to match its fence.
    pub fn claim(&self) -> &Arc<Claim> {
        self.inner.claim()
    }

    /// Ends the step with a result. `commit` writes the given checkpoint and commits. Returns the value as later runs get it.
    ///
    /// The rules for `commit` are those of [`InTransaction::complete`].
    ///
    /// # Errors
    /// The errors of [`InTransaction::complete`]. `Invalid` also if the value is too large or cannot be read back.
    ///
    /// # Cancel safety
    /// The same as for [`InTransaction::complete`].
    pub async fn checkpoint<T, F, C>(mut self, value: T, commit: F) -> Result<T, Error>
    where
        T: Serialize + DeserializeOwned + Send,
        F: FnOnce(RecoveryPoint, Repeat) -> C + Send,
        C: Future<Output = Result<(), StoreError>> + Send + 'static,
    {
        let owner = Arc::clone(&self.inner.run);
        let failed = |error: Error| owner.noted(error.in_effect(&self.name));
        let (encoded, value) =
            round_trip(&value, owner.policy.max_result).map_err(|why| failed(why.into()))?;
        let journal = &mut self.inner.progress.journal;
        journal.check_room(encoded.get().len(), owner.limits()).map_err(|why| failed(why.into()))?;
        let mut next = journal.clone();
        next.result(&self.name, encoded);
        let point = next.point(&self.name).map_err(failed)?;
        // The number counts as used even if the commit fails.
        journal.skip_to(point.checkpoint());
        next.pass(&self.name);
        let (number, repeat) = (point.checkpoint(), next.repeat());
        let commit = probe::commit(self.claim(), Some(&self.name), commit(point, repeat));
        let (run, mut progress) = self.inner.committing()?;
        let committing = async move {
            match catch_panic("commit", commit).await {
                Ok(()) => {}
                Err(error) if error.kind() == StoreErrorKind::Unknown => {
                    match run.settle_commit(&mut progress, error).await? {
                        Outcome::StillOwned(reached) if reached >= number => {}
                        Outcome::StillOwned(_) => return Err(Error::new(ErrorKind::RolledBack, ROLLED_BACK)),
                        // An owner does not end its operation during a step.
                        Outcome::Ended(_) => return Err(run.lost_in_transaction(&mut progress)),
                    }
                }
                Err(error) => return Err(run.failed_in_transaction(&mut progress, error, false)),
            }
            progress.journal.replace(next);
            // A long transaction may have used up the lease, and the next call needs a valid one.
            run.renew_if_overdue().await;
            Ok(())
        };
        shield(committing).await.map_err(failed)?;
        Ok(value)
    }

    /// Reports that the work of the step failed and that its transaction is rolled back.
    pub fn not_done(self, error: BoxError) -> Error {
        self.inner
            .run
            .noted(Error::new(ErrorKind::RolledBack, ROLLED_BACK).with_source(error).in_effect(&self.name))
    }

    /// Reports that the transaction failed and is rolled back, like [`InTransaction::failed`].
    pub fn failed(mut self, error: StoreError) -> Error {
        let error = self.inner.run.failed_in_transaction(&mut self.inner.progress, error, false);
        self.inner.run.noted(error.in_effect(&self.name))
    }
}

impl fmt::Debug for InStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("InStep")
            .field("name", &self.name)
            .field("claim", self.claim())
            .finish_non_exhaustive()
    }
}

/// The outcome of a transaction whose commit was not answered.
enum Outcome {
    /// The operation has ended, with this answer.
    Ended(StoredResponse),
    /// This owner still has the claim. The number is that of the last committed checkpoint.
    StillOwned(u64),
}

impl Run {
    /// Reports that a transaction failed before its commit. `ends` says whether it was to end the operation.
    fn failed_in_transaction(&self, progress: &mut Progress, error: StoreError, ends: bool) -> Error {
        let kind = error.kind();
        if matches!(kind, StoreErrorKind::Unavailable | StoreErrorKind::Unknown) {
            event::failure(self.claim.id(), &error);
            if ends {
                progress.refused.get_or_insert(ErrorKind::RolledBack);
            }
            return Error::new(ErrorKind::RolledBack, ROLLED_BACK).with_source(error).reported();
        }
        if !ends && matches!(kind, StoreErrorKind::Invalid | StoreErrorKind::TooLate) {
            event::failure(self.claim.id(), &error);
            return Error::from(error).reported();
        }
        self.failed(progress, error)
    }

    /// Finds out the outcome of a commit that was not answered, by repeating the claim.
    ///
    /// A read is not enough, because it does not see a commit in progress. The claim writes the record, so it waits for the
    /// transaction that holds the row, and its answer is final.
    async fn settle_commit(&self, progress: &mut Progress, unknown: StoreError) -> Result<Outcome, Error> {
        event::unknown(unknown.operation());
        let within = self.policy.settle_span();
        match settle_claim(&*self.store, &self.request, within, true).await {
            Ok((ClaimOutcome::Completed(answer), _)) => Ok(Outcome::Ended(answer)),
            Ok((ClaimOutcome::Claimed(claim), sent)) if claim.fence() == self.claim.fence() => {
                self.lease.renewed(sent);
                Ok(Outcome::StillOwned(claim.checkpoint()))
            }
            Ok((ClaimOutcome::Claimed(other), _)) => {
                // The old operation is gone, and this claim began a new one without a run. If the release fails, the lease ends.
                let _ = timeout(within, catch_panic("renew", self.store.renew(&other, Duration::ZERO))).await;
                Err(self.lost_in_transaction(progress))
            }
            Ok((
                ClaimOutcome::InProgress { .. } | ClaimOutcome::InDoubt { .. } | ClaimOutcome::Mismatch,
                _,
            )) => Err(self.lost_in_transaction(progress)),
            Err(error) => {
                let corrupt = error.kind() == StoreErrorKind::Corrupt;
                let error = self.failed(progress, error);
                if !corrupt {
                    progress.stage = Stage::Failed(StoreErrorKind::Unknown);
                }
                Err(Error::new(ErrorKind::Unknown, "the commit could not be confirmed in time")
                    .with_source(error)
                    .reported())
            }
        }
    }

    fn lost_in_transaction(&self, progress: &mut Progress) -> Error {
        self.failed(progress, StoreError::new(StoreErrorKind::ClaimLost, "commit"))
    }

    /// Renews the lease if less than a third is left. [`keep_lease`](Self::keep_lease) does not renew it during a transaction.
    async fn renew_if_overdue(&self) {
        let span = self.policy.lease_span() / 3;
        if self.lease.ends().is_some_and(|ends| ends.saturating_duration_since(Instant::now()) < span) {
            self.renew(Instant::now() + span).await;
        }
    }

    /// Tells a cache in front of the store to delete its entry, without a delay for the answer.
    #[expect(clippy::disallowed_methods, reason = "no caller waits for this notice, and it may get lost")]
    fn tell_that_it_ended(&self) {
        let (store, claim) = (Arc::clone(&self.store), Arc::clone(&self.claim));
        drop(tokio::spawn(async move { store.ended(&claim).await }));
    }
}
