//! Errors that mean something else when a coordinator stands between the store and its rows.

use idem_core::error::StoreErrorKind::{Invalid, Unavailable, Unknown};

use crate::connection::Failure;

/// The function in Citus that reports a worker's COMMIT without a good answer. The worker may have committed.
pub(crate) const LOST_COMMIT: &str = "ErrorIfPostCommitFailedShardPlacements";

/// Citus' answer on a connection that forces generic plans. It is not translated.
const GENERIC_PLAN: &str = "could not create distributed plan";

/// Judges the failure of a statement that was its own transaction.
pub(crate) fn judged(failure: Failure, was_distributed: bool, is_new: bool) -> Failure {
    let is_unsupported = failure.has_code("0A000") || failure.has_code("22P04");
    let has_given_up = failure.has_code("57014") || failure.has_code("XX000");
    match failure {
        // The tables may have been distributed since this connection asked.
        Failure::Is(Invalid, error)
            if is_unsupported
                && (!was_distributed && !is_new || error.to_string().contains(GENERIC_PLAN)) =>
        {
            Failure::Outdated(error)
        }
        // The worker commits by itself, also if the coordinator has stopped waiting for it.
        Failure::Is(Unavailable, error) if was_distributed && has_given_up => Failure::Is(Unknown, error),
        Failure::Again(_) | Failure::Outdated(_) | Failure::Locked(_) | Failure::Is(..) => failure,
    }
}
