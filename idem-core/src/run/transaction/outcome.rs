//! What the outcome of a transaction means for its run.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, timeout};

use super::ROLLED_BACK;
use crate::{
    Error, StoredResponse,
    error::{ErrorKind, StoreError, StoreErrorKind},
    event,
    run::{
        Progress, Run, Stage,
        write_retry::{catch_panic, claim_until_known},
    },
    store::{Claim, ClaimOutcome, Origin},
    verdict::Objection,
};

/// The outcome of a transaction whose commit got no reply.
pub(super) enum Outcome {
    /// The operation has ended, with this response.
    Ended(StoredResponse),
    /// This owner still has the claim. The number is that of the last committed checkpoint.
    StillOwned(u64),
}

impl Run {
    /// Reports that a transaction failed before its commit. `ends` says whether it was to end the operation.
    pub(super) fn failed_in_transaction(
        &self,
        progress: &mut Progress,
        error: StoreError,
        ends: bool,
    ) -> Error {
        let kind = error.kind();
        if matches!(kind, StoreErrorKind::Unavailable | StoreErrorKind::Unknown) {
            let journal = &progress.journal;
            let after =
                journal.recorded().last().filter(|_| journal.reached().must_finish()).map(|(name, _)| name);
            event::rolled_back(&self.claim, after, &error);
            if ends {
                progress.objection.get_or_insert(Objection::RolledBack);
            }
            return Error::new(ErrorKind::RolledBack, ROLLED_BACK).with_source(error).reported();
        }
        if !ends && matches!(kind, StoreErrorKind::Invalid | StoreErrorKind::TooLate) {
            event::failure(self.claim.id(), &error);
            return Error::from(error).reported();
        }
        self.note_failed_write(progress, error)
    }

    /// Finds out the outcome of a commit that got no reply, by repeating the claim.
    ///
    /// A read is not enough, because it does not see a commit in progress. The claim writes the record, so it
    /// waits for the transaction that holds the row, and its outcome is final.
    pub(super) async fn find_commit_outcome(
        &self,
        progress: &mut Progress,
        unknown: StoreError,
    ) -> Result<Outcome, Error> {
        event::outcome_unknown(unknown.operation());
        let within = self.policy().settle_within;
        let outcome = loop {
            match claim_until_known(&*self.store, &self.request, within, true).await {
                Err(error) if progress.must_commit() && self.wait_to_write_again(&error).await => {}
                outcome => break outcome,
            }
        };
        match outcome {
            Ok((ClaimOutcome::Completed(response), _)) => Ok(Outcome::Ended(response)),
            Ok((ClaimOutcome::Claimed(claim), sent)) if claim.fence() == self.claim.fence() => {
                self.lease.extend(self.policy().lease_span(), sent);
                Ok(Outcome::StillOwned(claim.checkpoint()))
            }
            Ok((ClaimOutcome::Claimed(other), _)) => {
                self.give_back(&other, progress.unsynced_claim.is_some()).await;
                Err(self.lost_in_transaction(progress))
            }
            Ok((
                ClaimOutcome::InProgress { .. } | ClaimOutcome::InDoubt { .. } | ClaimOutcome::Mismatch,
                _,
            )) => Err(self.lost_in_transaction(progress)),
            Err(error) => {
                let corrupt = error.kind() == StoreErrorKind::Corrupt;
                let error = self.note_failed_write(progress, error);
                if !corrupt {
                    progress.stage = Stage::Unconfirmed;
                }
                Err(Error::new(ErrorKind::Unknown, "the commit could not be confirmed in time")
                    .with_source(error)
                    .reported())
            }
        }
    }

    /// Ends a claim that has no run, because the repeat of this run's claim has found its operation gone.
    ///
    /// After a lost unsynced claim, this run has done nothing, and a retry may have told the client so. A free or
    /// failed key then has to stay so, or the worker would carry the request out.
    async fn give_back(&self, other: &Claim, was_unsynced: bool) {
        let end = match other.origin() {
            Origin::New | Origin::Expired if was_unsynced => self.store.release(other, Duration::ZERO),
            Origin::Retried if was_unsynced => self.store.release(other, self.policy().retention_span()),
            Origin::New | Origin::Expired | Origin::Retried | Origin::TakenOver | Origin::Reissued => {
                self.store.renew(other, Duration::ZERO)
            }
        };
        // If this fails, the lease ends by itself.
        let _ = timeout(self.policy().settle_within, catch_panic("release", end)).await;
    }

    pub(super) fn lost_in_transaction(&self, progress: &mut Progress) -> Error {
        self.note_failed_write(progress, StoreError::new(StoreErrorKind::ClaimLost, "commit"))
    }

    /// Renews the lease if less than a third is left. [`heartbeat`](Self::heartbeat) does not renew it during
    /// a transaction.
    pub(super) async fn renew_if_overdue(&self) {
        let span = self.policy().lease_span() / 3;
        if self.lease.ends_within(span) {
            self.renew(Instant::now() + span).await;
        }
    }

    /// Tells a cache in front of the store to delete its entry, without delaying the response.
    #[expect(clippy::disallowed_methods, reason = "no caller waits for this notice, and it may get lost")]
    pub(super) fn notify_store_of_end(&self) {
        let (store, claim) = (Arc::clone(&self.store), Arc::clone(&self.claim));
        drop(tokio::spawn(async move { store.ended(&claim).await }));
    }
}
