//! Names the headers that a resumable handler reads.

use super::{
    arguments::KnownArguments,
    erased::ReadsHeaders,
    handler::{OperationHandler, Resumable},
};

impl<H: OperationHandler<T, S>, T: 'static, S: Send + Sync + 'static> Resumable<H, T, S> {
    /// Names the headers that the handler reads, beside those that are [always
    /// stored](crate::Idempotency::store_requests). They are stored, so that the worker's run gets them too.
    /// **If you forget a header, clients' requests still have it, and only the worker's run lacks it.** Call
    /// this method after the wrapper's other methods.
    ///
    /// You have to call this method before you give the handler to a worker, unless each of the handler's
    /// arguments is [`FromStoredRequest`](crate::FromStoredRequest).
    ///
    /// A request gets 500 if the handler takes an `Extension` that the worker would lack. If the handler
    /// takes the whole request instead, idem cannot see which extensions it reads, so check those with a
    /// crash test.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_http::Idempotency}; }
    /// use axum::{Router, http::HeaderMap};
    /// use idem::{Operation, service::Service};
    ///
    /// async fn pay(op: Operation, headers: HeaderMap) {}
    ///
    /// fn routes(service: &mut Service<()>, idem: &idem::Idempotency) -> Router {
    ///     service.route("POST /payments", idem.resumable(pay).reads_headers(["x-currency"]))
    /// }
    /// ```
    ///
    /// ```compile_fail,E0277
    /// # mod idem { pub use {idem_core::*, idem_http::Idempotency}; }
    /// # use {axum::{Router, http::HeaderMap}, idem::{Operation, service::Service}};
    /// # async fn pay(op: Operation, headers: HeaderMap) {}
    /// # fn routes(service: &mut Service<()>, idem: &idem::Idempotency) -> Router {
    /// service.route("POST /payments", idem.resumable(pay))
    /// # }
    /// ```
    ///
    /// # Panics
    /// For `Host`, a credential or a name like a secret, since those are never stored.
    #[track_caller]
    pub fn reads_headers<const N: usize>(self, names: [&str; N]) -> ReadsHeaders<S>
    where
        T: KnownArguments,
    {
        ReadsHeaders::new(self.erased(), &names, Some(T::unrestored))
    }

    /// Like [`reads_headers`](Self::reads_headers), for a handler with an extractor that idem does not know. idem
    /// then checks none of the handler's extensions, so check the route with a crash test.
    ///
    /// **The worker's request has no credentials. An extractor that reads them therefore rejects that
    /// request, and the charge stays unbooked.** Call such an extractor in a middleware, and pass the id of
    /// the signed-in user on with [`store_extension`](crate::Idempotency::store_extension).
    ///
    /// # Panics
    /// As for `reads_headers`.
    #[track_caller]
    pub fn reads_headers_unchecked<const N: usize>(self, names: [&str; N]) -> ReadsHeaders<S> {
        ReadsHeaders::new(self.erased(), &names, None)
    }
}
