//! Runs on a store that may have lost its last writes, as after an asynchronous failover or a restore.
//!
//! Suppose a run commits a start record and sends a payout. Then the database fails over to a standby that
//! has the claim, but not the start record. The next run finds no trace of the payout, and would pay again.
//! So a run that has to assume such a loss puts the at-most-once effect in doubt instead of calling it, and
//! treats other calls as repeats.

use std::sync::atomic::Ordering;

use super::{Progress, Run, options::Options};
use crate::{Effect, Error, error::ErrorKind, event, journal::Label, store::Origin, verdict::Objection};

impl Run {
    /// Makes the assumptions that the options call for, before the work starts.
    pub(crate) fn allow_for_lost_writes(&self) {
        let Options { is_resent, is_restored, .. } = self.options;
        if is_restored {
            self.assume_repeats();
        }
        if (is_resent || is_restored) && self.claim.fence().token > 1 {
            self.assume_lost_writes();
        }
    }

    /// Assumes that an earlier owner may have come further than the record shows.
    pub(crate) fn assume_lost_writes(&self) {
        self.assume_repeats();
        let claim = &self.claim;
        // Only the decision "not done" removes a journal, and then nothing is missing. But that decision does
        // not cover an owner who came after it.
        let is_decided =
            claim.checkpoint() > 0 && claim.point().is_none() && claim.origin() != Origin::TakenOver;
        self.may_lack_writes.store(!is_decided, Ordering::Relaxed);
    }

    /// Assumes that any call may have been made before, also after a decision.
    pub(crate) fn assume_repeats(&self) {
        self.treats_calls_as_repeats.store(true, Ordering::Relaxed);
    }

    /// Returns whether a start record of this effect may be lost. The effect is then in doubt, unless its
    /// entry in the journal is open, has a result, or is known not to be done. Only at-most-once effects are
    /// unsafe to repeat.
    pub(super) fn may_lack_start_record(&self, effect: Effect) -> bool {
        effect == Effect::at_most_once() && self.may_lack_writes.load(Ordering::Relaxed)
    }

    /// Returns whether a call may have been made that the journal does not show as open.
    pub(super) fn may_have_unrecorded_call(&self, progress: &Progress, name: &str, effect: Effect) -> bool {
        let entry = progress.journal.entry(name);
        if !effect.needs_start_record() && (entry.is_some() || self.claim.fence().token > 1) {
            return true;
        }
        self.treats_calls_as_repeats.load(Ordering::Relaxed)
    }

    /// Gives these effects a start record as if they had been called, and returns the error for the work.
    pub(super) async fn put_in_doubt(&self, progress: &mut Progress, labels: &[Label<'_>]) -> Error {
        event::start_record_missing(self.claim.id(), labels.first().map(|label| label.name));
        for label in labels {
            progress.journal.doubt_uncalled(label.name);
        }
        progress.objection = Some(Objection::OpenEffect);
        // If this write fails, the next retry finds no entry either, and puts the effect in doubt again.
        let _ = self.commit_pending(progress).await;
        let message = "an earlier attempt may have done the effect, and its start record may be lost; nothing was called";
        Error::new(ErrorKind::EffectUnknown, message).reported()
    }
}
