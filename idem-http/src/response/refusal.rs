//! Handles responses that are given before the handler is reached, such as the refusal of an extractor.

use http::StatusCode;
use idem_core::{Operation, engine::is_try_again};
#[cfg(any(feature = "actix", feature = "axum"))]
use {
    crate::{ending_override::ending_with, problem::rejection::Style},
    bytes::Bytes,
    http::Response,
    idem_core::engine::Ending,
};

use crate::Rejection;

/// Blocks the operation and returns a 500 to send instead, if an earlier run has begun effects and a client
/// would wrongly conclude from `status` that nothing was done.
pub(crate) async fn overrule(operation: Operation, status: StatusCode) -> Option<Rejection> {
    if !operation.has_effects() || is_try_again(status.as_u16()) {
        return None;
    }
    // The text of the response may quote the request, so only the status is recorded.
    let cause = format!(
        "an extractor or a layer answered {} after an earlier run had begun effects; the route has to accept \
         the requests of open operations",
        status.as_u16()
    );
    // Blocking lists the operation for operators. The engine logs the cause.
    operation.block(&cause).await;
    Some(Rejection::Misconfigured(cause.into()))
}

/// Returns the response to a request that an extractor has refused.
#[cfg(any(feature = "actix", feature = "axum"))]
pub(crate) async fn refused<B: From<Bytes> + Send>(
    operation: Option<Operation>,
    refusal: Response<B>,
    ending: Ending,
) -> Response<B> {
    if let Some(operation) = operation
        && let Some(rejection) = overrule(operation, refusal.status()).await
    {
        return rejection.unlogged_response(&Style::default());
    }
    ending_with(ending, refusal)
}
