//! Finishes stored requests without their client, by a call of the service.

use std::{future::poll_fn, sync::Arc};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use idem_core::{
    BoxError, Operation,
    engine::{Ending, Reported},
    worker::Handler,
};
use tower::Service;
use tracing::Instrument as _;

use crate::{
    Idempotency, Rejection,
    response::{
        judge::Judge,
        refusal::{block, overrule},
    },
    run::slot::Slot,
    stored::{captured::decode, rebuilt::Rebuilt},
};

const UNAUTHENTICATED: &str = "a layer refused the worker's request, which has no credentials; give the \
    worker the application without its authentication, and add the account with `restore`";

impl Idempotency {
    /// Returns the handler with which a [`Worker`](idem_core::worker::Worker) finishes the abandoned requests of
    /// all routes of `app` that [store their requests](Self::store_requests).
    ///
    /// A stored request has no credentials. So pass the router before you add the layer that authenticates, and
    /// add what that layer would with [`restore`](Self::restore). The rules of [`finisher`](Self::finisher) apply.
    ///
    /// ```
    /// use axum::{Router, routing::post};
    /// use idem_core::{Engine, Operation, Scope, StoredResponse, admin::Admin, worker::Worker};
    /// use idem_http::{Idempotency, Problem, Reply};
    ///
    /// async fn note(op: Operation, text: String) -> Result<Reply, Problem> {
    ///     Ok(op.complete(StoredResponse::json(201, &text)?).await?.into())
    /// }
    ///
    /// fn start(store: impl Admin + Clone) -> Router {
    ///     let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok()).store_requests();
    ///     let app = Router::new().route("/notes", post(idem.resumable(note)));
    ///     Worker::new(&store).finish_all(idem.finisher_of(&app)).spawn();
    ///     app
    /// }
    /// ```
    #[cfg(feature = "axum")]
    pub fn finisher_of(&self, app: &axum::Router) -> Handler {
        self.finisher::<axum::body::Body, _>(app.clone())
    }

    /// Returns the handler with which a [`Worker`](idem_core::worker::Worker) finishes the abandoned requests of a
    /// [`completable`](Self::completable) route. `service` is a service with its [`layer`](Self::layer). For an axum handler, use
    /// [`Resumable::finisher`](crate::Resumable::finisher).
    ///
    /// The service gets a new request with the stored method, path, query, headers and body, and the extensions of
    /// [`restore`](Self::restore). Its key is already claimed. The answer is judged and stored as for a client, so a later retry gets
    /// it. Only a 401 or 403 does not end the operation, because the request has no credentials any more.
    pub fn finisher<B, C>(
        &self,
        service: impl Service<Request<B>, Response = Response<C>, Future: Send, Error: Into<BoxError> + Send>
        + Clone
        + Send
        + Sync
        + 'static,
    ) -> Handler
    where
        B: From<Bytes> + Send + 'static,
        C: Body<Data = Bytes> + Send + Unpin + 'static,
        C::Error: Into<BoxError> + Send,
    {
        let idem = self.clone();
        let work = move |operation: Operation, mut request: Request<Bytes>| {
            let judge = Judge::of(&idem, request.method());
            if let Some(restore) = &idem.settings.restore {
                restore(operation.id().scope(), request.extensions_mut());
            }
            let span = crate::stored::trace::resumed(request.headers_mut());
            work(service.clone(), judge, operation, request).instrument(span)
        };
        Handler::new(&self.engine, self.settings.policy.clone(), decode, work)
    }
}

async fn work<S, B, C>(
    mut service: S,
    judge: Judge,
    operation: Operation,
    mut request: Request<Bytes>,
) -> Result<Reported, BoxError>
where
    S: Service<Request<B>, Response = Response<C>>,
    S::Error: Into<BoxError>,
    B: From<Bytes>,
    C: Body<Data = Bytes> + Unpin,
    C::Error: Into<BoxError>,
{
    poll_fn(|cx| service.poll_ready(cx)).await.map_err(Into::into)?;
    let rebuilt = Rebuilt::take_from(&mut request);
    let route = Arc::clone(&rebuilt.route);
    let slot = Slot::of(Ok(Some(operation)), Some(rebuilt));
    request.extensions_mut().insert(slot.clone());
    let response = service.call(request.map(B::from)).await;
    let untaken = slot.close();
    let response = response.map_err(Into::into)?;
    if let Some(mut operation) = untaken {
        if operation.has_effects() && matches!(response.status().as_u16(), 401 | 403) {
            return Err(block(operation, UNAUTHENTICATED.to_owned()).await.into());
        }
        if operation.has_effects() {
            overrule(operation, response.status()).await;
        } else if !matches!(response.status().as_u16(), 401 | 403 | 404 | 405 | 429 | 503) {
            // A router or a layer gives these answers. After any other answer, a handler that is not wrapped may have run.
            operation.at_most_once().await?;
        }
        return Err(
            "the service did not take the operation; check that its path exists and that its handler is wrapped"
                .into(),
        );
    }
    // The rest of a body that is not stored is not read, because no client waits for it.
    let (mut reported, unsent) = judge.with(route.get()).ending(response).await;
    if matches!(reported.ending, Ending::NotDone | Ending::NotStarted)
        && unsent.extensions().get::<Rejection>().is_none()
    {
        let status = unsent.status().as_u16();
        return Err(format!(
            "an extractor answered {status} to the worker; if it reads an extension, add that with `restore`"
        )
        .into());
    }
    // The handler may have missed a credential, which is never stored.
    if matches!(&reported.ending, Ending::Answer(answer) if matches!(answer.status(), 401 | 403)) {
        reported.ending = Ending::Unfinished;
    }
    Ok(reported)
}
