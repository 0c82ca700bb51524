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
    store::ClaimOutcome,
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
        let within = self.policy.settle_within;
        let outcome = loop {
            match claim_until_known(&*self.store, &self.request, within, true).await {
                Err(error) if progress.must_commit() && self.wait_to_write_again(&error).await => {}
                outcome => break outcome,
            }
        };
        match outcome {
            Ok((ClaimOutcome::Completed(response), _)) => Ok(Outcome::Ended(response)),
            Ok((ClaimOutcome::Claimed(claim), sent)) if claim.fence() == self.claim.fence() => {
                self.lease.extend(self.policy.lease_span(), sent);
                Ok(Outcome::StillOwned(claim.checkpoint()))
            }
            Ok((ClaimOutcome::Claimed(other), _)) => {
                // The old operation is gone, and this claim began a new one without a run. If the release
                // fails, the lease ends.
                let _ = timeout(within, catch_panic("renew", self.store.renew(&other, Duration::ZERO))).await;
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

    pub(super) fn lost_in_transaction(&self, progress: &mut Progress) -> Error {
        self.note_failed_write(progress, StoreError::new(StoreErrorKind::ClaimLost, "commit"))
    }

    /// Renews the lease if less than a third is left. [`heartbeat`](Self::heartbeat) does not renew it during
    /// a transaction.
    pub(super) async fn renew_if_overdue(&self) {
        let span = self.policy.lease_span() / 3;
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
