//! Names the headers that a resumable handler reads.
//!
//! The method has two forms, since only known arguments can be checked. The compiler takes the first one if it
//! fits, and otherwise finds the second one through `Deref`.

use std::ops::Deref;

use super::{
    arguments::KnownArguments,
    erased::ReadsHeaders,
    handler::{OperationHandler, Resumable},
};

impl<H: OperationHandler<T, S>, T: KnownArguments + 'static, S: Send + Sync + 'static> Resumable<H, T, S> {
    /// Names the headers that the handler reads, beside those that are
    /// [always stored](crate::Idempotency::store_requests). They are stored, so that the worker's run gets them
    /// too. **A name that you forget is missing only for the worker.** Call it after the wrapper's other
    /// methods.
    ///
    /// A worker takes a handler only after this call, unless each argument is
    /// [`FromStoredRequest`](crate::FromStoredRequest). Pass `[]` for an extractor of another crate that reads
    /// no header.
    ///
    /// A request gets 500 if the handler takes an `Extension` that [`restore`](crate::Idempotency::restore) does not
    /// add. idem cannot check that if the handler also takes `ConnectInfo`, or an extractor of yours or of another
    /// crate that is not `FromStoredRequest`. Nor does it see what you read from the whole request. Check those
    /// extensions with a crash test.
    ///
    /// ```
    /// use axum::{Router, http::HeaderMap};
    /// use idem_core::{Operation, service::Service};
    ///
    /// async fn pay(op: Operation, headers: HeaderMap) {}
    ///
    /// fn routes(service: &mut Service<()>, idem: &idem_http::Idempotency) -> Router {
    ///     service.route("POST /payments", idem.resumable(pay).reads_headers(["x-currency"]))
    /// }
    /// ```
    ///
    /// ```compile_fail,E0277
    /// # use {axum::{Router, http::HeaderMap}, idem_core::{Operation, service::Service}};
    /// # async fn pay(op: Operation, headers: HeaderMap) {}
    /// # fn routes(service: &mut Service<()>, idem: &idem_http::Idempotency) -> Router {
    /// service.route("POST /payments", idem.resumable(pay))
    /// # }
    /// ```
    ///
    /// # Panics
    /// For `Host`, a credential or a name like a secret, since those are never stored.
    #[track_caller]
    pub fn reads_headers<const N: usize>(self, names: [&str; N]) -> ReadsHeaders<S> {
        ReadsHeaders::new(self.erased(), &names, Some(T::unrestored))
    }
}

/// A resumable handler with an argument that idem does not know.
pub trait UnknownArguments<S> {
    fn unchecked(&self, names: &[&str]) -> ReadsHeaders<S>;
}

impl<H: OperationHandler<T, S>, T: 'static, S: Send + Sync + 'static> UnknownArguments<S>
    for Resumable<H, T, S>
{
    #[track_caller]
    fn unchecked(&self, names: &[&str]) -> ReadsHeaders<S> {
        ReadsHeaders::new(self.clone().erased(), names, None)
    }
}

#[doc(hidden)]
impl<H: OperationHandler<T, S>, T: 'static, S: Send + Sync + 'static> Deref for Resumable<H, T, S> {
    type Target = dyn UnknownArguments<S>;

    fn deref(&self) -> &Self::Target {
        self
    }
}

impl<S: 'static> dyn UnknownArguments<S> {
    /// Like [`Resumable::reads_headers`], without the check of the handler's extensions.
    #[track_caller]
    pub fn reads_headers<const N: usize>(&self, names: [&str; N]) -> ReadsHeaders<S> {
        self.unchecked(&names)
    }
}
