//! The extractor for handlers under a resumable layer.

use std::fmt;

use axum::extract::FromRequestParts;
use http::request::Parts;
use idem_core::Operation;

use crate::{
    Rejection,
    run::slot::{NOT_LAYERED, Slot},
};

/// An axum extractor that holds the [`Operation`] under a
/// [resumable layer](crate::IdempotencyLayer::resumable).
///
/// A handler with it is an ordinary one, so `#[axum::debug_handler]` and `utoipa_axum::routes!` accept it.
/// `Service::route` takes no layer, so give the handler to the worker with
/// [`finisher`](crate::Idempotency::finisher). Otherwise nothing finishes a request whose client has left.
///
/// ```
/// # mod idem { pub use {idem_core::*, idem_http::{self as http, Idempotency, Problem, Reply}}; }
/// use axum::{Json, Router, http::StatusCode, routing::post};
/// use idem::{Idempotency, Problem, Reply, StoredResponse, http::OperationSlot};
///
/// async fn note(op: OperationSlot, text: String) -> Result<Reply, Problem> {
///     let op = op.take()?;
///     Ok(op.complete((StatusCode::CREATED, Json(text))).await?)
/// }
///
/// fn routes(idem: &Idempotency) -> Router {
///     Router::new().route("/notes", post(note).layer(idem.layer().resumable()))
/// }
/// ```
pub struct OperationSlot(Slot);

impl OperationSlot {
    /// Takes the operation. Call it first in the handler.
    ///
    /// This tells the layer that the handler has started. Until this call, the layer assumes that any
    /// response comes from an extractor that has rejected the request. Such a response cannot end an
    /// operation in which an earlier run has begun effects.
    ///
    /// # Errors
    /// [`Rejection::MissingKey`] if the request has no key. [`Rejection::Misconfigured`] if the layer is not
    /// resumable, or the operation is taken already.
    pub fn take(self) -> Result<Operation, Rejection> {
        self.0.take()?.ok_or(Rejection::MissingKey)
    }
}

impl<S: Sync> FromRequestParts<S> for OperationSlot {
    type Rejection = Rejection;

    fn from_request_parts(parts: &mut Parts, _: &S) -> impl Future<Output = Result<Self, Rejection>> + Send {
        let slot = parts.extensions.get().cloned().map(Self);
        std::future::ready(slot.ok_or(Rejection::Misconfigured(NOT_LAYERED.into())))
    }
}

impl fmt::Debug for OperationSlot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OperationSlot").finish_non_exhaustive()
    }
}
