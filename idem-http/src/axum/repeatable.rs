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
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_http::Idempotency}; }
    /// use axum::{Router, routing::post};
    ///
    /// fn routes(idem: &idem::Idempotency) -> Router {
    ///     Router::new().route("/payments", post(idem.repeatable(async || "paid")))
    /// }
    /// ```
    ///
    /// A 2xx is stored if it is the whole outcome, and every retry then gets it. After any other response, the
    /// retry runs the handler again:
    ///
    /// * A redirect is not kept, and neither is a success that has extensions or `Cache-Control: no-store`, is too
    ///   large, or whose body is not complete when the handler returns. Another request with the key gets 422, and
    ///   the key cannot be cancelled. Its status is `needs_retry`, but no operator's list counts it as that.
    /// * After a crash, a panic or a 408, 425, 429 or 5xx response, the key stays bound to its request in the
    ///   same way.
    /// * A 308 or any other 4xx of the first run says that nothing was done, and leaves the key free. If that is not
    ///   true of a status, name it in [`unfinished_if`](Self::unfinished_if).
    ///
    /// The handler runs in the request's task. If the request's future is dropped, as by a timeout layer, the
    /// handler stops, as it does without this wrapper. That run counts like one that has returned a 5xx. Once
    /// the handler has returned, its caller gets its response, even if the store fails.
    ///
    /// No request is stored, and no worker runs the handler, so give the result to your router and not to a
    /// `Service`. **A request that is never retried can stay paid and unbooked.** Start a service all the
    /// same, since its worker lets the keys expire.
    ///
    /// The lease, for which a crashed run keeps its key, is five seconds, unless the [policy](Self::policy)
    /// sets another. [`doubt_unseen`](Self::doubt_unseen) does not apply.
    ///
    /// A request without a key gets 400 if a key is [`required`](Self::required). If keys are
    /// [`optional`](Self::optional), it runs without protection.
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
    /// If duplicates were waiting for the failed run, one of them runs next, and others can get 503. A crash
    /// delays the retry until the lease has ended. No retry ever waits for an operator. If no retry comes,
    /// the service logs one warning about a minute later, and the key expires like any other.
    ///
    /// # Extractors and layers
    ///
    /// The handler's extractors also run before a replay. If one of them rejects the request, as with 403 for
    /// a user who has lost a permission, the client gets that response instead of the replay.
    ///
    /// A layer inside the wrapper, as in `idem.repeatable(pay.layer(timeout))`, does not run before a replay.
    /// So check permissions and decompress requests outside the wrapper. An extractor of such a handler may
    /// then lack an extension that the inner layer adds, so the extractor's 500 or panic does not prevent the
    /// replay.
    ///
    /// # If you change a route's wrapper
    ///
    /// Suppose a request fails with 500, you deploy the route with another wrapper, and the client retries. A
    /// stored response is replayed under each wrapper. Without a stored response, this happens:
    ///
    /// | first wrapper | wrapper of the retry | the retry |
    /// |---|---|---|
    /// | `repeatable` | [`at_most_once`](Self::at_most_once) | runs the handler again |
    /// | `repeatable` | [`resumable`](Self::resumable) | puts the operation in doubt |
    /// | `at_most_once` | `repeatable` | finds the operation still in doubt |
    /// | `resumable`, which has recorded something | `repeatable`, as after a rollback | gets 500, and nothing runs |
    ///
    /// In the first row, an extractor may reject the retry, or the handler may return
    /// [`Problem::not_done`](crate::Problem::not_done). That frees the key, even if the first run has charged
    /// the card.
    ///
    /// # If a request is listed as abandoned
    ///
    /// A request to a repeatable handler can be listed as abandoned if the process dies just after it has
    /// claimed the key. Postgres and SQLite usually mark a record as repeatable with the claim itself. Other
    /// stores, and a claim that replaces an expired record, need a second write for that. If the process dies
    /// and that write is lost, the record counts as abandoned until a retry comes or its retention is over.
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
