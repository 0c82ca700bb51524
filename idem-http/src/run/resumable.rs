//! Holds back a resumable handler for a reason that only the claim shows.

use idem_core::{
    Operation,
    engine::{Ending, report_failure},
    store::StoredRequest,
};

use super::Failed;
use crate::Rejection;

const CONVERTED: &str = "a repeatable handler has run under this key, and may have paid with a provider key of its \
    own, so the resumable handler does not run; look the payment up, and decide";

/// Returns the response and the ending of a run whose handler must not be called. `is_too_large` says that
/// the request should have been stored, and was not.
pub(super) async fn refusal<E>(
    operation: &mut Operation,
    is_too_large: bool,
) -> Result<Option<(Rejection, Ending)>, Failed<E>> {
    if operation.follows_repeatable() {
        // The start record of a whole handler puts the key in doubt.
        operation.at_most_once().await.map_err(Failed::NotStarted)?;
        report_failure(&Rejection::Misconfigured(CONVERTED.into()));
        return Ok(Some((Rejection::OutcomeUnknown, Ending::Unfinished)));
    }
    // An operation that has begun without its request has to end all the same.
    let is_refused = is_too_large && operation.fence().token == 1;
    Ok(is_refused
        .then_some((Rejection::BodyTooLarge { limit: Some(StoredRequest::MAX_DATA) }, Ending::NotDone)))
}
