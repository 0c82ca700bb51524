//! Writes the journal of a run to its store, as a checkpoint.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::{Progress, Run};
use crate::{
    Error,
    error::{ErrorKind, StoreErrorKind},
    journal::Point,
    store::{RecoveryPoint, Repeat},
};

impl Run {
    /// Commits the journal again if an earlier write of it is not confirmed. Returns the error for the work.
    pub(crate) async fn commit_pending(&self, progress: &mut Progress) -> Result<(), Error> {
        if !progress.journal.has_unconfirmed_write() {
            return Ok(());
        }
        let results = progress.journal.has_unconfirmed_result();
        let Err(error) = self.commit_journal(progress, Point::Settled).await else { return Ok(()) };
        if !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown) {
            return Err(error);
        }
        let report = if results {
            Error::new(ErrorKind::Unknown, "an earlier result is not confirmed; nothing was called")
        } else {
            Error::new(
                ErrorKind::EffectNotDone,
                "an earlier start record is not confirmed; nothing was called",
            )
        };
        Err(report.with_source(error))
    }

    /// Commits a checkpoint that confirms results and removes the start records of effects that were not
    /// called. Earlier checkpoints that arrive late cannot overwrite this one, because its number is higher.
    pub(crate) async fn commit_journal(&self, progress: &mut Progress, point: Point) -> Result<(), Error> {
        self.write_journal(progress, point, true).await
    }

    /// Like [`commit_journal`](Self::commit_journal). Without `needs_sync`, the store may leave the write to
    /// its next sync.
    pub(super) async fn write_journal(
        &self,
        progress: &mut Progress,
        point: Point,
        needs_sync: bool,
    ) -> Result<(), Error> {
        let mut journal_copy = progress.journal.without_uncalled();
        let point = journal_copy.point(point)?.with_sync(needs_sync);
        debug_assert!(
            journal_copy.open().is_none() || journal_copy.repeat() != Repeat::Always,
            "a checkpoint does not lift the limit of an open effect"
        );
        progress.journal.skip_to(point.checkpoint());
        self.checkpoint(progress, &point, journal_copy.repeat()).await?;
        progress.journal.replace(journal_copy);
        Ok(())
    }

    /// Sends a checkpoint until its outcome is known.
    pub(super) async fn checkpoint(
        &self,
        progress: &mut Progress,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), Error> {
        let not_refused = AtomicUsize::new(0);
        let send = || async {
            not_refused.fetch_add(1, Ordering::Relaxed);
            self.store.checkpoint(&self.claim, point, repeat).await.inspect_err(|error| {
                if error.kind() != StoreErrorKind::Unknown {
                    not_refused.fetch_sub(1, Ordering::Relaxed);
                }
            })
        };
        let written = match self.withdraw_claimed_start_record(progress, false).await {
            Ok(()) => self.write(progress.must_commit(), "checkpoint", send).await,
            failed => failed,
        };
        progress.may_have_checkpoint = not_refused.into_inner() > 0;
        match written {
            Ok(()) => {
                progress.unsynced_claim.take_if(|_| point.needs_sync());
                Ok(())
            }
            Err(error) if error.kind() == StoreErrorKind::ClaimLost => {
                Err(self.note_failed_write(progress, error))
            }
            Err(error) => Err(error.into()),
        }
    }
}
