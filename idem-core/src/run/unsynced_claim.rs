//! A claim that has not waited for the disk or a standby. That saves one wait.
//!
//! A crash of the database may lose such a claim, together with the operation's id. So nothing may leave the
//! process before a synced write under the same fence has succeeded. If the claim is lost, that write fails, and
//! the key is as if the request had never arrived.
//!
//! A keyed start record, a recorded value, a transaction and a response are such writes. Two kinds of calls
//! get a checkpoint of their own first:
//!
//! * A repeatable call has no start record. Without the record, its key could be cancelled, and its repeat
//!   would count as the first call, under another id of the operation.
//! * While a standby is away, the start record of an at-most-once call is committed and not confirmed, which
//!   may leave in doubt what never began. An unconfirmed empty checkpoint does no harm.
//!
//! A renewal cannot take the place of that checkpoint, since stores need not make it durable.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::{Progress, Run};
use crate::{Error, error::ErrorKind, journal::Point};

const SLOTS: usize = 1024;

/// The handlers whose claims are synced, because they have needed the further checkpoint, which costs more. They
/// are known by [`ClaimRequest::handler`](crate::store::ClaimRequest). Two that share a slot only lose time.
#[derive(Debug)]
pub(crate) struct SyncedHandlers([AtomicBool; SLOTS]);

impl Default for SyncedHandlers {
    fn default() -> Self {
        Self([const { AtomicBool::new(false) }; SLOTS])
    }
}

impl SyncedHandlers {
    pub(crate) fn contains(&self, handler: u64) -> bool {
        self.slot(handler).is_none_or(|slot| slot.load(Relaxed))
    }

    fn insert(&self, handler: u64) {
        if let Some(slot) = self.slot(handler) {
            slot.store(true, Relaxed);
        }
    }

    fn slot(&self, handler: u64) -> Option<&AtomicBool> {
        self.0.get(usize::try_from(handler % SLOTS as u64).ok()?)
    }
}

impl Run {
    /// Makes the claim durable, unless it is known to be. Returns the error for the work.
    pub(super) async fn sync_claim(&self, progress: &mut Progress) -> Result<(), Error> {
        let Some(handlers) = &progress.unsynced_claim else { return Ok(()) };
        handlers.insert(self.request.handler);
        Box::pin(self.commit_journal(progress, Point::Settled)).await.map_err(|error| {
            if !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unknown) {
                return error;
            }
            Error::new(ErrorKind::EffectNotDone, "the claim is not confirmed; nothing was called")
                .with_source(error)
        })
    }
}
