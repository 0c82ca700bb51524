//! Cleans up after a claim whose reply was lost.
//!
//! The engine claims the key for an at-most-once handler, and sends the handler's start record with the
//! claim. The store commits both, but no reply arrives within `settle_within`. The caller gets an error, and
//! the handler never starts. Yet the record says that a card may have been charged, so a retry would find the
//! key in doubt.
//!
//! So `withdraw` repeats the claim in the background, for up to `max_execution`. Once the store confirms the
//! claim, the start record is withdrawn, and the run ends without any work.

use std::sync::Arc;

use tokio::time::{Instant, sleep_until};
use tracing::Instrument as _;

use crate::{
    Error, KeyStore,
    admission::Permit,
    error::{ErrorKind, StoreErrorKind},
    run::{
        Run,
        claimed::Claimed,
        options::{Options, StartedBy},
        write_retry::claim_until_known,
    },
    store::{ClaimOutcome, ClaimRequest},
    verdict::{End, end_of_late_claim},
};

/// Returns the error for a caller whose work has not started. If the claim has stored the request, a worker
/// may still carry it out, so the outcome is unknown.
pub(super) fn not_started(request: &ClaimRequest, message: &'static str) -> Error {
    Error::new(if request.request.is_some() { ErrorKind::Unknown } else { ErrorKind::Unavailable }, message)
}

/// Finds out in a background task what became of a claim that carried a start record, and frees its key.
/// Otherwise work that never started would be in doubt. A claim without a start record only holds its key for
/// one lease.
#[expect(clippy::disallowed_methods, reason = "the permit bounds and drains this task")]
pub(super) fn withdraw(
    store: Arc<dyn KeyStore>,
    mut request: ClaimRequest,
    options: Options,
    permit: Permit,
) {
    // The repeat carries no start record: if it begins the operation, no call will follow.
    let Some(requested) = request.start_record.take() else { return };
    let withdrawing = async move {
        let policy = &options.policy;
        let last = Instant::now() + policy.max_execution;
        let (claim, sent) = loop {
            let next = Instant::now() + policy.settle_within;
            match claim_until_known(&*store, &request, policy.settle_within, true).await {
                Ok((ClaimOutcome::Claimed(claim), sent)) => break (claim, sent),
                Err(error) if error.kind() == StoreErrorKind::Unknown && next < last => {
                    sleep_until(next).await;
                }
                Ok(_) | Err(_) => return,
            }
        };
        let (claimed, found) = Claimed::read(claim, sent, permit, Some(requested));
        // No work runs, so the rules for the runs of a worker or a relay do not apply.
        let run = Run::new(store, request, Options { started_by: StartedBy::Client, ..options }, claimed);
        let mut progress = run.lock().await;
        let end = found
            .map_or(End::ReleaseLease, |_| end_of_late_claim(&run.claim_facts(), progress.journal.reached()));
        let _ = run.end(&mut progress, end, None).await;
    };
    drop(tokio::spawn(withdrawing.in_current_span()));
}
