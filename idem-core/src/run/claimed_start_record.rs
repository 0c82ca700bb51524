//! The first mark of an operation, if it is committed together with the claim.
//!
//! The journal of the run does not have this mark until the work asks for exactly the same one. Before any
//! other write it is withdrawn, so the rest of the engine sees a record without a mark.

use tokio::time::Instant;

use super::{Progress, Run};
use crate::{
    Effect, Error, Policy,
    error::StoreError,
    journal::{Journal, Open},
    store::{Claim, RecoveryPoint, Repeat},
};

/// A committed mark that no call has followed.
#[derive(Debug)]
pub(crate) struct ClaimedStartRecord {
    /// `None` once a withdrawal was sent, which may arrive at any time.
    checkpoint: Option<(RecoveryPoint, Repeat)>,
    /// When the claim was first sent.
    sent: Instant,
    /// The checkpoint without it. Its number is reserved.
    blank: RecoveryPoint,
}

/// Returns the first checkpoint of a run that begins with this effect, if the effect needs a mark.
pub(crate) fn first_start_record(
    name: &str,
    effect: Effect,
    route: Option<String>,
    policy: &Policy,
) -> Result<Option<(RecoveryPoint, Repeat)>, Error> {
    effect.check(policy)?;
    let (open, repeat) = match effect.repeat {
        Repeat::Until(window) => (Open::Keyed, Repeat::Until(window.saturating_sub(policy.margin()))),
        Repeat::Never => (Open::Never, Repeat::Never),
        Repeat::Always | Repeat::Again | Repeat::Keep => return Ok(None),
    };
    let mut journal = Journal::default();
    journal.resume(route);
    Ok(Some((journal.add_start_record(name, open)?, repeat)))
}

impl ClaimedStartRecord {
    /// Returns the mark and the blank journal of its run, if the store has written it for this claim.
    pub(crate) fn of(
        claim: &Claim,
        checkpoint: Option<(RecoveryPoint, Repeat)>,
        sent: Instant,
    ) -> Option<(Self, Journal)> {
        // A later owner finds the same bytes, and a call may have followed them.
        let checkpoint =
            checkpoint.filter(|(point, _)| claim.fence().token == 1 && claim.point() == Some(point))?;
        let mut journal = Journal::unread(claim.checkpoint());
        let blank = journal.point("settled").ok()?;
        Some((Self { checkpoint: Some(checkpoint), sent, blank }, journal))
    }
}

impl Progress {
    /// Takes the early mark in place of this checkpoint if they say the same. Returns when it was sent.
    pub(super) fn take_claimed_start_record(
        &mut self,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Option<Instant> {
        let is_same = |claimed: &mut ClaimedStartRecord| {
            claimed
                .checkpoint
                .as_ref()
                .is_some_and(|checkpoint| checkpoint.0.data() == point.data() && checkpoint.1 == repeat)
        };
        self.claimed_start_record.take_if(is_same).map(|claimed| claimed.sent)
    }
}

impl Run {
    /// Withdraws the early mark, if there is one. The run must not end with it, so its end `must_commit` this write.
    pub(crate) async fn withdraw_claimed_start_record(
        &self,
        progress: &mut Progress,
        must_commit: bool,
    ) -> Result<(), StoreError> {
        if let Some(claimed) = &mut progress.claimed_start_record {
            claimed.checkpoint = None;
            let send = || self.store.checkpoint(&self.claim, &claimed.blank, Repeat::Always);
            Box::pin(self.write(must_commit, "checkpoint", send)).await?;
            progress.claimed_start_record = None;
        }
        Ok(())
    }
}
