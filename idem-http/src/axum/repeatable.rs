//! The wrapper for an axum handler that is safe to run again.

use std::sync::Arc;

use axum::{body::Body, extract::Request, handler::Handler};
use idem_core::Operation;

use super::{
    erased::AnyHandler,
    extractors::{Extractors, has_layer},
    handler::{Ready, respond},
};
use crate::{
    Idempotency,
    idempotency::wrapper::Wrapper,
    run::{
        boxed,
        repeatable::{Retry, begin, ended},
    },
};

impl Idempotency {
    /// Wraps an unchanged axum handler that is **safe to run again**. `docs/guides/first-step.md` shows how
    /// to test that.
    ///
    /// A 2xx is stored if it is the whole outcome, and every retry then gets it. After any other response, the
    /// retry runs the handler again:
    ///
    /// * A redirect is not kept, and neither is a success that has extensions or `Cache-Control: no-store`, is too
    ///   large, or whose body is not complete when the handler returns. Another request with the key gets 422, and
    ///   the key cannot be cancelled. Its status is `needs_retry`, but no operator's list counts it as that.
    /// * A crash, a panic or a 408, 425, 429 or 5xx response binds the key in the same way.
    /// * A 308 or any other 4xx of the first run says that nothing was done, and leaves the key free. If that is not
    ///   true of a status, name it in [`unfinished_if`](Self::unfinished_if).
    ///
    /// The handler runs in the request's task, and is dropped with it, as it is without this wrapper. That
    /// counts like a 5xx. Once the handler has returned, its caller gets its response, even if the store fails.
    ///
    /// No request is stored, and no worker runs the handler, so give the result to your router and not to a
    /// `Service`. **A request that is never retried can stay paid and unbooked.** Start a service all the
    /// same, since its worker lets the keys expire. The lease is five seconds, unless the
    /// [policy](Self::policy) sets one. [`doubt_unseen`](Self::doubt_unseen) does not apply.
    ///
    /// A request without a key gets 400 if a key is [`required`](Self::required). If keys are
    /// [`optional`](Self::optional), it runs without protection.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_http::Idempotency}; }
    /// use axum::{Router, routing::post};
    ///
    /// fn routes(idem: &idem::Idempotency) -> Router {
    ///     Router::new().route("/payments", post(idem.repeatable(async || "paid")))
    /// }
    /// ```
    ///
    /// # Responses that are not kept
    ///
    /// Such a response is sent at once. The log names the reason once for each route, and `idem_not_kept_total`
    /// counts them.
    ///
    /// | the response | why it is not kept |
    /// |---|---|
    /// | is a redirect, also by htmx's `HX-Redirect` or `HX-Location` | It may also report a failure. A client that follows a 307 with the same key gets 422, so move a route with 308. |
    /// | is a stream, breaks, or is larger than 1 MiB | A replay would lack a part of it. |
    /// | has `Cache-Control: no-store` | It may hold a secret. |
    /// | has extensions | A middleware may render them. actix-web cannot tell, so there the response is kept, and its replay lacks them. |
    ///
    /// If a layer only adds `no-store` or an extension for logging, put it outside the wrapper.
    ///
    /// # After a failed run
    ///
    /// One waiting duplicate runs next, and others can get 503. A crash delays the retry until the lease has ended.
    /// No retry ever waits for an operator. If none comes, the service logs one warning about a minute later, and
    /// the key expires like any other.
    ///
    /// # Extractors and layers
    ///
    /// The handler's extractors also run before a replay, and a refusal replaces it. A layer inside the wrapper, as
    /// in `idem.repeatable(pay.layer(timeout))`, does not run then. So check permissions and decompress requests
    /// outside. An extractor of such a handler may lack the extension that the layer adds, so its 500 or its panic
    /// does not count as a refusal.
    ///
    /// # A change of the wrapper while keys are open
    ///
    /// A stored response is replayed under each wrapper.
    ///
    /// * [`at_most_once`](Self::at_most_once) runs a request that has no stored response. A refusing extractor or
    ///   [`Problem::not_done`](crate::Problem::not_done) then frees the key, even if an earlier run of this wrapper
    ///   has done something. An operation that it has left in doubt stays in doubt.
    /// * A [resumable](Self::resumable) handler puts such a request in doubt. If it has recorded anything under the
    ///   key, as before a rollback, the request gets 500 here and nothing runs.
    ///
    /// # A crash just after the claim
    ///
    /// Postgres and SQLite mark a new record as repeatable with its claim. Other stores, and a claim that replaces
    /// an expired record, need a second write. If that write and the process are both lost, the record counts as
    /// abandoned until a retry comes or its retention is over.
    pub fn repeatable<H, T, S>(&self, handler: H) -> impl Handler<(), S> + use<H, T, S>
    where
        H: Handler<T, S>,
        T: Extractors<S>,
        S: Clone + Send + Sync + 'static,
    {
        let has_layer = has_layer::<H>();
        let call = move |idem, request, state: S| -> Ready {
            let (handler, its_state) = (handler.clone(), state.clone());
            let call = async move |operation: Option<Operation>, request: Request| {
                begin(operation).await?;
                let response = handler.call(request, its_state).await;
                let has_extensions = !response.extensions().is_empty();
                Ok(ended(response, has_extensions))
            };
            let responding = respond(idem, request, boxed(call));
            Box::pin(async move {
                let mut response = responding.await;
                let Some(Retry(request)) = response.extensions_mut().remove() else { return response };
                T::check(request.map(Body::from), &state, has_layer).await.err().unwrap_or(response)
            })
        };
        AnyHandler::new(self.clone().for_wrapper(Wrapper::Repeatable), Arc::new(call))
    }
}
