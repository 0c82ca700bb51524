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
pub(crate) struct EarlyMark {
    /// `None` once a withdrawal was sent, which may arrive at any time.
    mark: Option<(RecoveryPoint, Repeat)>,
    /// When the claim was first sent.
    sent: Instant,
    /// The checkpoint without it. Its number is reserved.
    blank: RecoveryPoint,
}

/// Returns the first checkpoint of a run that begins with this effect, if the effect needs a mark.
pub(crate) fn first_mark(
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
    Ok(Some((journal.mark(name, open)?, repeat)))
}

impl EarlyMark {
    /// Returns the mark and the blank journal of its run, if the store has written it for this claim.
    pub(crate) fn of(
        claim: &Claim,
        mark: Option<(RecoveryPoint, Repeat)>,
        sent: Instant,
    ) -> Option<(Self, Journal)> {
        // A later owner finds the same bytes, and a call may have followed them.
        let mark = mark.filter(|(point, _)| claim.fence().token == 1 && claim.point() == Some(point))?;
        let mut journal = Journal::unread(claim.checkpoint());
        let blank = journal.point("settled").ok()?;
        Some((Self { mark: Some(mark), sent, blank }, journal))
    }
}

impl Progress {
    /// Takes the early mark in place of this checkpoint if they say the same. Returns when it was sent.
    pub(super) fn take_early(&mut self, point: &RecoveryPoint, repeat: Repeat) -> Option<Instant> {
        let is_same = |early: &mut EarlyMark| {
            early.mark.as_ref().is_some_and(|mark| mark.0.data() == point.data() && mark.1 == repeat)
        };
        self.early.take_if(is_same).map(|early| early.sent)
    }
}

impl Run {
    /// Withdraws the early mark, if there is one. The run must not end with it, so its end `is_owed` this write.
    pub(crate) async fn withdraw_early(
        &self,
        progress: &mut Progress,
        is_owed: bool,
    ) -> Result<(), StoreError> {
        if let Some(early) = &mut progress.early {
            early.mark = None;
            let send = || self.store.checkpoint(&self.claim, &early.blank, Repeat::Always);
            Box::pin(self.write(is_owed, "checkpoint", send)).await?;
            progress.early = None;
        }
        Ok(())
    }
}
