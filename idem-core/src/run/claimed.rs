//! Carries a key that was just claimed to `Run::new`: the claim, when it was sent, the permit and the journal.
//!
//! `Claimed::read` decodes the journal that earlier runs have left. If that fails, it returns the error
//! beside the claim, because this process owns the key and still has to end the run.

use std::sync::Arc;

use tokio::time::Instant;

use super::{claimed_start_record::ClaimedStartRecord, unsynced_claim::SyncedHandlers};
use crate::{
    Error,
    admission::Permit,
    journal::Journal,
    store::{Claim, RecoveryPoint, Repeat},
};

/// A key that this process has claimed.
pub(crate) struct Claimed {
    pub(crate) claim: Claim,
    /// When the claim was sent. The lease counts from then.
    pub(crate) sent: Instant,
    pub(crate) permit: Permit,
    /// The journal of the run. It is empty if the stored one cannot be read.
    pub(crate) journal: Journal,
    /// A start record that was committed with the claim.
    pub(crate) start_record: Option<ClaimedStartRecord>,
    /// Set if the claim may not have waited for the disk.
    pub(crate) unsynced_claim: Option<Arc<SyncedHandlers>>,
}

impl Claimed {
    /// Reads the journal of a claim that has `requested` this start record. Also returns the journal as the
    /// claim has found it, or why it cannot be read.
    pub(crate) fn read(
        claim: Claim,
        sent: Instant,
        permit: Permit,
        requested: Option<(RecoveryPoint, Repeat)>,
    ) -> (Self, Result<Journal, Error>) {
        let (start_record, blank) = ClaimedStartRecord::of(&claim, requested).unzip();
        let found = blank.map_or_else(|| Journal::decode(claim.checkpoint(), claim.point()), Ok);
        let journal = found.as_ref().cloned().unwrap_or_else(|_| Journal::unread(claim.checkpoint()));
        (Self { claim, sent, permit, journal, start_record, unsynced_claim: None }, found)
    }
}
