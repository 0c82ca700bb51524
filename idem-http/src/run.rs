//! Handles one request: checks it, and runs it or answers it from its record.

pub(crate) mod admit;
pub(crate) mod slot;
#[cfg(any(feature = "actix", feature = "axum"))]
pub(crate) mod status;
pub(crate) mod worker_request;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Request, Response, Version, header, request};
use http_body::Body;
use idem_core::{
    BoxError, KeyId, Operation,
    engine::{Answer, CurrentRun, RunError},
    error::Invalid,
    fingerprint::Fingerprints,
    store::StoredRequest,
};
use tokio::sync::oneshot;

use crate::{
    Idempotency, Rejection,
    ending_override::Meaning,
    idempotency::{IDEMPOTENCY_ATTEMPT, Settings},
    problem::rejection::pause_after_runs,
    request::{budget::Reservation, route::route, upload},
    response::{body::ResponseBody, judge::Judge, replay},
    run::{admit::Admitted, slot::Slot},
    stored::captured::{self, capture},
};

/// The reason why the work has no response.
pub(crate) enum Failed<E> {
    /// The service's own error.
    Service(E),
    /// The start of the handler could not be recorded, so the handler was not called.
    NotStarted(idem_core::Error),
    /// A response from in front of the handler must not be sent, and the operation is blocked.
    Blocked(Rejection),
}

/// Calls the handler, without an operation if the request has no key.
///
/// Boxed, because this module would otherwise be compiled again for every handler.
type Call<B, C, E> = Box<
    dyn FnOnce(Option<Operation>, Request<B>) -> BoxFuture<'static, Result<Response<C>, Failed<E>>> + Send,
>;

pub(crate) fn boxed<B, C, E, F, Fut>(call: F) -> Call<B, C, E>
where
    F: FnOnce(Option<Operation>, Request<B>) -> Fut + Send + 'static,
    Fut: Future<Output = Result<Response<C>, Failed<E>>> + Send + 'static,
{
    Box::new(|operation, request| Box::pin(call(operation, request)))
}

impl Idempotency {
    /// Answers a request from its record, or with the response of `call`.
    ///
    /// # Errors
    /// The service's own error.
    ///
    /// # Cancel safety
    /// The same as for `Engine::run`: after the claim is sent, the work goes on even if the future is dropped.
    pub(crate) async fn respond<B, C, E>(
        &self,
        request: Request<B>,
        call: Call<B, C, E>,
    ) -> Result<Response<ResponseBody<C>>, E>
    where
        E: Send + 'static,
        B: Body + From<Bytes> + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError> + Send,
        C: Body<Data = Bytes> + Send + Unpin + 'static,
        C::Error: Into<BoxError> + Send,
    {
        // Whether a layer further out decides how the response ends the operation.
        let mut is_inner = false;
        let answering = async {
            let style = &self.settings.style;
            let (mut parts, mut body) = request.into_parts();
            let closes = upload::grows_buffer(&parts, &body);
            let is_http_1 = parts.version < Version::HTTP_2;
            let refuse = |rejection: Rejection| {
                let mut response = rejection.response(style);
                if closes {
                    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                }
                response
            };
            // The bytes of a body that is searched for its key.
            let mut searched = None;
            let id = match self.settings.admit(&parts, &mut body, &mut searched).await {
                Ok(Admitted::Keyed(id)) => id,
                Ok(Admitted::FromWorker(visit)) => {
                    // The handler may send another request with these extensions.
                    parts.extensions.remove::<Slot>();
                    return Box::pin(self.receive(visit, parts, call)).await;
                }
                Ok(Admitted::Unkeyed(operation)) => {
                    if operation.is_some() {
                        is_inner = true;
                        // The handler may send another request with these extensions.
                        parts.extensions.remove::<Slot>();
                    }
                    return match call(operation, Request::from_parts(parts, body)).await {
                        Ok(response) => Ok(response.map(ResponseBody::untouched)),
                        Err(Failed::Service(error)) => Err(error),
                        Err(Failed::NotStarted(error)) => Ok(Rejection::of(&error).response(style)),
                        Err(Failed::Blocked(rejection)) => Ok(rejection.unlogged(style)),
                    };
                }
                Err(rejection) => {
                    upload::drain(&parts, body, &rejection).await;
                    return Ok(refuse(rejection));
                }
            };
            drop(searched);
            let mut reservation = self.settings.budget.reservation(Some(id.scope().clone()));
            let answer = match upload::read(&parts, body, self.settings.max_request, &mut reservation).await {
                Ok(body) => self.run(id, parts, body, reservation, call).await?,
                Err(rejection) => Ok(refuse(rejection)),
            };
            let mut response = answer.unwrap_or_else(|rejection| rejection.response(style));
            // Otherwise each retry would come back to the server that refuses it.
            if is_http_1 && self.engine.is_draining() && response.extensions().get::<Rejection>().is_some() {
                response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            Ok::<_, E>(response)
        };
        let mut response = answering.await?;
        if !is_inner {
            // A handler may return this response as its own response.
            response.extensions_mut().remove::<Meaning>();
        }
        Ok(response)
    }

    async fn run<B, C, E>(
        &self,
        id: KeyId,
        parts: request::Parts,
        body: Bytes,
        reservation: Reservation,
        call: Call<B, C, E>,
    ) -> Result<Result<Response<ResponseBody<C>>, Rejection>, E>
    where
        E: Send + 'static,
        B: From<Bytes> + Send + 'static,
        C: Body<Data = Bytes> + Send + Unpin + 'static,
        C::Error: Into<BoxError> + Send,
    {
        let settings = &self.settings;
        let fingerprints = settings.fingerprint.of(&parts, &body);
        let route = route(&parts);
        let captured = match settings
            .stores_requests
            .then(|| settings.stored_request(&id, &parts, &body, route.as_deref(), &fingerprints))
            .transpose()
        {
            Ok(captured) => captured.flatten(),
            Err(invalid) => return Ok(Err(Rejection::of(&invalid.into()))),
        };
        let (hand_over, mut handed_over) = oneshot::channel();
        let judge = Judge::of(self, &parts.method);
        let is_resent = settings.doubt_unseen && is_retry(&parts.headers);
        let is_compressed = crate::request::header::is_compressed(&parts.headers);
        let work = move |operation: Operation| async move {
            // The run keeps the body after its client has hung up.
            let _reservation = reservation;
            let response = call(Some(operation), Request::from_parts(parts, B::from(body))).await?;
            let (reported, response) = judge.ending(response).await;
            // If the client has disconnected, there is no receiver.
            let _ = hand_over.send((response, CurrentRun::get()));
            Ok(reported)
        };
        let prepared = settings
            .first_mark
            .announce(self.engine.prepare(id, fingerprints, &settings.policy))
            .route(route)
            .replay_tombstones();
        let answer = prepared.store_request(captured).resent(is_resent).wait(settings.wait).run(work).await;
        // A run that waits for its store goes on, and has no response yet.
        let (inner, run) = handed_over.try_recv().ok().unzip();
        let mut response = match answer {
            Ok(Answer::Executed(stored)) => {
                let inner = inner.map(|response| response.into_parts().0);
                replay::executed(&stored, inner, settings)
            }
            Ok(Answer::Replayed(stored)) => replay::replayed(&stored),
            Ok(Answer::NotKept) => {
                inner.ok_or(Rejection::OutcomeUnknown).map(|it| replay::marked(it, "false"))
            }
            Ok(Answer::Unfinished) => inner.ok_or(Rejection::OutcomeUnknown),
            Ok(Answer::InProgress { retry_after }) => Err(Rejection::InProgress { retry_after }),
            Ok(Answer::InDoubt { since }) => Err(Rejection::InDoubt { since }),
            Ok(Answer::Mismatch) if is_compressed => Ok(Rejection::compressed_mismatch(&settings.style)),
            Ok(Answer::Mismatch) => Err(Rejection::Mismatch),
            Err(RunError::Work(Failed::Service(error))) => return Err(error),
            Err(RunError::Work(Failed::NotStarted(error)) | RunError::Engine(error)) => {
                Ok(Rejection::of(&error).unlogged(&settings.style))
            }
            Err(RunError::Work(Failed::Blocked(rejection))) => Ok(rejection.unlogged(&settings.style)),
            Err(RunError::Panicked) => Err(Rejection::HandlerPanicked),
        };
        if let Some(pause) = run.and_then(|run| run.runs_without_finding()).map(pause_after_runs)
            && let Ok(response) = &mut response
            && let Some(wait) = response.headers_mut().get_mut(header::RETRY_AFTER)
            && wait.to_str().is_ok_and(|wait| wait.parse().is_ok_and(|wait: u64| wait < pause.as_secs()))
        {
            *wait = pause.as_secs().into();
        }
        Ok(response)
    }
}

impl Settings {
    /// Returns the request as the worker will get it, or `None` if it is too large to be stored.
    fn stored_request(
        &self,
        id: &KeyId,
        parts: &request::Parts,
        body: &Bytes,
        route: Option<&str>,
        fingerprints: &Fingerprints,
    ) -> Result<Option<StoredRequest>, Invalid> {
        let route = route.unwrap_or(parts.method.as_str());
        let route = route.split_at(route.floor_char_boundary(StoredRequest::MAX_ROUTE)).0;
        let name = self.completable.as_deref().unwrap_or(route);
        let headers =
            captured::headers(&parts.headers, id.scope(), &self.fingerprint, fingerprints.current());
        let mut headers = captured::with_uncompared(headers, parts, id.key(), self);
        if let Some(request) = capture(name, parts, body, &headers)? {
            return Ok(Some(request));
        }
        // The worker can do without it.
        headers.remove(crate::IDEMPOTENCY_KEY);
        capture(name, parts, body, &headers)
    }
}

/// Returns whether the client says that an earlier attempt may have arrived. A missing or invalid header says nothing.
fn is_retry(headers: &HeaderMap) -> bool {
    let attempt = headers.get(IDEMPOTENCY_ATTEMPT).and_then(|value| value.to_str().ok()?.parse().ok());
    attempt.is_some_and(|attempt: u64| attempt > 1)
}
