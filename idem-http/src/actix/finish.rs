//! Finishes stored requests without their client, by a call of the application.

use std::{future::poll_fn, panic::AssertUnwindSafe, pin::pin, sync::Arc};

use actix_web::{
    App, FromRequest, HttpMessage as _, HttpRequest, HttpResponse, Responder,
    body::MessageBody,
    dev::{Extensions, Service as _, ServiceFactory, ServiceRequest, ServiceResponse},
    test::{TestRequest, init_service},
    web::{self, Payload, ServiceConfig},
};
use bytes::Bytes;
use futures_util::{FutureExt as _, future::BoxFuture};
use http::{Request, Response};
use idem_core::{
    BoxError, Scope,
    engine::CurrentRun,
    worker::{Handler, Wrapped},
};
use tokio::{
    runtime::Handle,
    sync::oneshot,
    task::{LocalSet, spawn_blocking},
};
use tracing::{Instrument as _, Span};

use super::{AtMostOnce, Idempotency, OperationHandler, Restore, Resumable, convert, pipe::Pipe};
use crate::{idempotency::wiring::watch, run::slot::Slot};

type Answer = Result<Response<Pipe>, BoxError>;

impl Idempotency {
    /// Sets how a worker rebuilds the extensions that middleware adds to a request, such as the account of the
    /// caller. Only the scope is known, because credentials are never stored.
    #[must_use]
    pub fn restore(self, extensions: impl Fn(&Scope, &mut Extensions) + Send + Sync + 'static) -> Self {
        Self { restore: Some(Arc::new(extensions)), ..self }
    }

    /// Returns the handler with which a [`Worker`](idem_core::worker::Worker) finishes the abandoned requests of
    /// all routes that [store their requests](crate::Idempotency::store_requests).
    ///
    /// `app` is a closure like that of `HttpServer::new`. It is called for each try, on a thread of
    /// tokio's blocking pool. A stored request has no credentials, so leave out the middleware that
    /// authenticates, and add what it would with [`restore`](Self::restore). The rules of
    /// [the finisher for axum](crate::Idempotency::finisher_of) apply, but actix-web does not show which routes are
    /// wrapped. So prefer [`Worker::route`](idem_core::worker::Worker::route).
    pub fn finisher_of<T, B>(&self, app: impl Fn() -> App<T> + Send + Sync + 'static) -> Handler
    where
        T: ServiceFactory<
                ServiceRequest,
                Config = (),
                Response = ServiceResponse<B>,
                Error = actix_web::Error,
                InitError = (),
            > + 'static,
        B: MessageBody + 'static,
    {
        let (app, restore) = (Arc::new(app), self.restore.clone());
        let call = move |request| -> BoxFuture<'static, Answer> {
            let (app, restore) = (Arc::clone(&app), restore.clone());
            Box::pin(on_thread(async move || call(&*app, request, restore).await))
        };
        let rules = self.rules.clone().restore(|scope, extensions| drop(extensions.insert(scope.clone())));
        rules.finisher(tower::service_fn(call))
    }

    fn for_worker(
        &self,
        path: &str,
        handler: impl actix_web::Handler<(HttpRequest, Payload), Output = HttpResponse> + Send + Sync,
        data: impl Fn(&mut ServiceConfig) + Send + Sync + 'static,
    ) -> (Option<String>, Handler) {
        let path = path.to_owned();
        let app = move || App::new().route(&path, web::to(handler.clone())).configure(&data);
        (self.rules.settings.completable.clone(), self.finisher_of(app))
    }
}

impl<H, Args, S> Wrapped<S> for AtMostOnce<H, Args>
where
    H: actix_web::Handler<Args, Output: Responder> + Send + Sync,
    Args: FromRequest + 'static,
    S: Fn(&mut ServiceConfig) + Send + Sync + 'static,
{
    fn for_worker(&self, path: &str, data: S) -> (Option<String>, Handler) {
        self.idem.for_worker(path, self.clone(), data)
    }

    fn stores_requests(&self) -> bool {
        self.idem.rules.settings.stores_requests
    }
}

impl<H, Args, S> Wrapped<S> for Resumable<H, Args>
where
    H: OperationHandler<Args> + Send + Sync,
    Args: FromRequest + 'static,
    S: Fn(&mut ServiceConfig) + Send + Sync + 'static,
{
    fn for_worker(&self, path: &str, data: S) -> (Option<String>, Handler) {
        self.idem.for_worker(path, self.clone(), data)
    }

    fn stores_requests(&self) -> bool {
        self.idem.rules.settings.stores_requests
    }
}

/// Only the module `test` of actix-web can make a request and a service without a server.
async fn call<T, B>(app: &impl Fn() -> App<T>, request: Request<Bytes>, restore: Option<Restore>) -> Answer
where
    T: ServiceFactory<
            ServiceRequest,
            Config = (),
            Response = ServiceResponse<B>,
            Error = actix_web::Error,
            InitError = (),
        > + 'static,
    B: MessageBody + 'static,
{
    let (mut parts, body) = request.into_parts();
    let mut theirs = TestRequest::with_uri(&parts.uri.to_string()).method(parts.method.as_str().parse()?);
    for (name, value) in &parts.headers {
        theirs = theirs.append_header((name.as_str(), value.as_bytes()));
    }
    let theirs = theirs.set_payload(body).to_request();
    theirs.extensions_mut().insert(parts.extensions.remove::<Slot>().ok_or("the request is not a worker's")?);
    if let (Some(restore), Some(scope)) = (restore, parts.extensions.get()) {
        restore(scope, &mut theirs.extensions_mut());
    }
    let (mut starting, mut has_wrapper) = (pin!(async { init_service(app()).await }), false);
    let service = poll_fn(|context| {
        let (polled, seen) = watch(|| starting.as_mut().poll(context));
        has_wrapper |= !seen.is_empty();
        polled
    });
    let service = service.await;
    if !has_wrapper {
        return Ok(convert::from_actix(HttpResponse::NotFound().finish()).1);
    }
    // The handler runs on this thread, which has to outlive a middleware that panics.
    let response = match AssertUnwindSafe(async { service.call(theirs).await }).catch_unwind().await {
        Ok(Ok(response)) => response.map_into_boxed_body().into_parts().1,
        Ok(Err(error)) => HttpResponse::from_error(error),
        Err(_) => HttpResponse::InternalServerError().finish(),
    };
    Ok(convert::from_actix(response).1)
}

/// Runs work that is not `Send`. Its sockets belong to this runtime, so a pool can use them after its end.
async fn on_thread(work: impl AsyncFnOnce() -> Answer + Send + 'static) -> Answer {
    let (mut answer, answered) = oneshot::channel();
    let (runtime, run, span) = (Handle::current(), CurrentRun::get(), Span::current());
    drop(spawn_blocking(move || {
        let serving = async {
            let mut response = tokio::select! {
                response = run.scope(work().instrument(span)) => response,
                () = answer.closed() => return,
            };
            // A local task reads the body, for as long as the response lives.
            let (alive, dropped) = oneshot::channel::<()>();
            drop(
                response.as_mut().ok().and_then(|response| response.extensions_mut().insert(Arc::new(alive))),
            );
            drop(answer.send(response));
            drop(dropped.await);
        };
        runtime.block_on(LocalSet::new().run_until(serving));
    }));
    answered.await.unwrap_or_else(|_| Err("the application panicked".into()))
}
