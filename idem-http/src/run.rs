//! Handles one request: checks it, and runs it or answers it from its record.

use std::{mem, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, header, request, response::Parts};
use http_body::Body;
use idem_core::{
    BoxError, KeyId, Operation, StoredResponse,
    engine::{Answer, Ending, RunError, is_try_again},
    error::Invalid,
};
use tokio::sync::oneshot;

use crate::{
    IDEMPOTENT_REPLAYED, Idempotency, Rejection,
    body::{ResponseBody, Rest},
    budget::Reservation,
    buffer::{Buffered, buffer_response},
    captured::{self, capture},
    idempotency::{IDEMPOTENCY_ATTEMPT, Settings},
    keep::{explains_status, is_stored},
    refusal, replay,
    route::route,
    slot::{Proof, Slot},
    upload,
};

const LAYERED_TWICE: &str = "two idempotency layers cover this request; remove one of them";
const NO_SCOPE: &str = "the request has no scope; put authentication outside the idempotency layer, and see what `Scope::new` accepts";

/// How long the body of an answer is awaited. A slower answer is sent to its caller, and is not stored.
const BUFFER_WITHIN: Duration = Duration::from_secs(30);

/// The reason why the work has no response.
pub(crate) enum Failed<E> {
    /// The service's own error.
    Service(E),
    /// The start of the handler could not be recorded, so the handler was not called.
    NotStarted(idem_core::Error),
    /// An answer from in front of the handler must not be sent, and the operation is blocked.
    Blocked(Rejection),
}

/// Boxed, because this module would otherwise be compiled again for every handler.
type Call<B, C, E> = Box<
    dyn FnOnce(Option<Operation>, Request<B>) -> BoxFuture<'static, Result<Response<C>, Failed<E>>> + Send,
>;

/// The extension of a response that says that 408, 425, 429 and 5xx end the operation too.
#[derive(Clone, Copy)]
pub(crate) struct IsFinal;

/// Decides how a response ends its operation.
pub(crate) struct Judge {
    settings: Arc<Settings>,
    is_head: bool,
}

impl Idempotency {
    /// Answers a request from its record, or with the response of `call`. `call` gets no operation if the request has no key.
    ///
    /// # Errors
    /// The service's own error.
    ///
    /// # Cancel safety
    /// The same as for `Engine::run`: after the claim is sent, the work goes on even if the future is dropped.
    pub(crate) async fn respond<B, C, E, F, Fut>(
        &self,
        request: Request<B>,
        call: F,
    ) -> Result<Response<ResponseBody<C>>, E>
    where
        F: FnOnce(Option<Operation>, Request<B>) -> Fut + Send + 'static,
        Fut: Future<Output = Result<Response<C>, Failed<E>>> + Send + 'static,
        E: Send + 'static,
        B: Body + From<Bytes> + Send + 'static,
        B::Data: Send,
        B::Error: Into<BoxError> + Send,
        C: Body<Data = Bytes> + Send + Unpin + 'static,
        C::Error: Into<BoxError> + Send,
    {
        self.respond_by(request, Box::new(|operation, request| Box::pin(call(operation, request)))).await
    }

    async fn respond_by<B, C, E>(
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
        // Whether a layer further out or a worker decides how the response ends the operation.
        let mut is_inner = false;
        let answering = async {
            let style = &self.settings.style;
            let (mut parts, mut body) = request.into_parts();
            let closes = upload::grows_buffer(&parts, &body);
            let refuse = |rejection: Rejection| {
                let mut response = rejection.response(style);
                if closes {
                    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
                }
                response
            };
            let mut searched = None;
            let id = match self.settings.admit(&parts, &mut body, &mut searched).await {
                Ok(Admitted::Keyed(id)) => id,
                Ok(Admitted::Blocked(rejection)) => return Ok(rejection.unlogged(style)),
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
                Ok(body) => self.run(id, (parts, body, reservation), call).await?,
                Err(rejection) => Ok(refuse(rejection)),
            };
            Ok::<_, E>(answer.unwrap_or_else(|rejection| rejection.response(style)))
        };
        let mut response = answering.await?;
        if !is_inner {
            // Remove the extensions about this operation, because a handler may return this response as its own answer.
            response.extensions_mut().remove::<Proof>();
            response.extensions_mut().remove::<IsFinal>();
        }
        Ok(response)
    }

    async fn run<B, C, E>(
        &self,
        id: KeyId,
        (parts, body, reservation): (request::Parts, Bytes, Reservation),
        call: Call<B, C, E>,
    ) -> Result<Result<Response<ResponseBody<C>>, Rejection>, E>
    where
        E: Send + 'static,
        B: From<Bytes> + Send + 'static,
        C: Body<Data = Bytes> + Send + Unpin + 'static,
        C::Error: Into<BoxError> + Send,
    {
        let settings = &self.settings;
        let same = settings.fingerprint.of(&parts, &body);
        let capture = |route: &String| {
            let headers =
                captured::headers(&parts.headers, id.scope(), &settings.fingerprint, same.current());
            capture(route, &parts, &body, &headers)
        };
        let captured = match settings.completable.as_ref().map(capture).transpose() {
            Ok(captured) => captured.flatten(),
            Err(invalid) => return Ok(Err(Rejection::of(&invalid.into()))),
        };
        let route = route(&parts);
        let (hand_over, handed_over) = oneshot::channel();
        let judge = Judge::of(self, &parts.method);
        let is_resent = settings.doubt_unseen && is_retry(&parts.headers);
        let is_compressed = crate::header::is_compressed(&parts.headers);
        let work = move |operation: Operation| async move {
            // The run keeps the body after its client has hung up.
            let _reservation = reservation;
            let response = call(Some(operation), Request::from_parts(parts, B::from(body))).await?;
            let (ending, response) = judge.ending(response).await;
            // If the client has disconnected, there is no receiver.
            let _ = hand_over.send(response);
            Ok(ending)
        };
        let prepared =
            settings.first_mark.announce(self.engine.prepare(id, same, &settings.policy)).route(route);
        let answer = prepared.store_request(captured).resent(is_resent).wait(settings.wait).run(work).await;
        let inner = handed_over.await.ok();
        Ok(match answer {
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
        })
    }
}

/// The decision about a request before anything is claimed.
enum Admitted {
    Keyed(KeyId),
    /// A worker's request may differ from its client's.
    Blocked(Rejection),
    /// The request has no key or is not covered, or a layer or a worker further out has claimed it.
    Unkeyed(Option<Operation>),
}

impl Settings {
    /// Returns whether the request is covered. On a completable route, a worker's request always is, because it was covered
    /// when its client sent it.
    pub(crate) fn covers(&self, parts: &request::Parts) -> bool {
        (self.completable.is_some()
            && parts.extensions.get::<Slot>().is_some_and(|slot| slot.from_worker.is_some()))
            || self.covered.as_ref().is_none_or(|covered| covered(parts))
    }

    /// Applies the rules in the documented order. The body is read only if it may have the key, and is whole afterwards.
    async fn admit<B>(
        &self,
        parts: &request::Parts,
        body: &mut B,
        reservation: &mut Option<Reservation>,
    ) -> Result<Admitted, Rejection>
    where
        B: Body<Data: Send> + From<Bytes> + Send + 'static,
        B::Error: Into<BoxError>,
    {
        if !self.covers(parts) {
            return Ok(Admitted::Unkeyed(None));
        }
        if let Some(slot) = parts.extensions.get::<Slot>() {
            let Ok(Some(operation)) = slot.take() else {
                return Err(Rejection::Misconfigured(LAYERED_TWICE.into()));
            };
            if let Some(rebuilt) = &slot.from_worker
                && let Some(cause) = rebuilt.difference(self, parts, operation.id().scope())
            {
                return Ok(Admitted::Blocked(refusal::block(operation, cause.to_owned()).await));
            }
            if self.doubt_unseen && slot.from_worker.is_some() {
                operation.doubt_unseen();
            }
            return Ok(Admitted::Unkeyed(Some(operation)));
        }
        if !parts.method.is_safe() && parts.headers.contains_key("early-data") {
            return Err(Rejection::EarlyData);
        }
        let mut key = self.key.read(&parts.headers).map_err(Rejection::MalformedKey)?;
        if key.is_none() && self.key.member.is_some() {
            // Where keys are optional, the closure need not expect the callers who send none.
            let scope = self.required.then(|| (self.scope)(parts)).flatten();
            let reservation = reservation.insert(self.budget.reservation(scope));
            let sent = mem::replace(body, Bytes::new().into());
            let whole = upload::read(parts, sent, self.max_request, reservation).await?;
            key = self.key.read_body(&parts.headers, &whole).map_err(Rejection::MalformedKey)?;
            *body = whole.into();
        }
        let Some(key) = key else {
            if self.required {
                return Err(Rejection::MissingKey);
            }
            crate::header::check_query(parts).map_err(Rejection::MalformedKey)?;
            return Ok(Admitted::Unkeyed(None));
        };
        self.policy.check().map_err(|invalid| Rejection::of(&invalid.into()))?;
        let scope = (self.scope)(parts).ok_or(Rejection::Misconfigured(NO_SCOPE.into()))?;
        if media_type(&parts.headers).to_ascii_lowercase().starts_with("application/grpc") {
            let remedy = "other than gRPC, because trailers are not stored; call `Engine::run` in the method";
            return Err(Rejection::of(&Invalid::new("a keyed request", remedy).into()));
        }
        Ok(Admitted::Keyed(KeyId::new(scope, key)))
    }
}

impl Judge {
    pub(crate) fn of(idem: &Idempotency, method: &Method) -> Self {
        Self { settings: Arc::clone(&idem.settings), is_head: *method == Method::HEAD }
    }

    /// Returns how the response ends the operation, and the response with its whole body.
    pub(crate) async fn ending<C>(&self, response: Response<C>) -> (Ending, Response<ResponseBody<C>>)
    where
        C: Body<Data = Bytes> + Unpin,
        C::Error: Into<BoxError>,
    {
        let (mut parts, body) = response.into_parts();
        // Only this library may set the marker.
        parts.headers.remove(IDEMPOTENT_REPLAYED);
        let said = parts.extensions.remove::<Proof>().and_then(|proof| proof.take());
        let is_final = parts.extensions.remove::<IsFinal>().is_some();
        // The handler may return the rejection of another route.
        let tells_to_wait =
            matches!(parts.extensions.get(), Some(Rejection::InProgress { .. } | Rejection::InDoubt { .. }));
        let ending = match said {
            Some(ending @ (Ending::Completed(_) | Ending::NotStarted)) => Some(ending),
            // If the handler turned an error into a success of its own, the success counts like any other answer.
            _ if parts.status.is_success() => None,
            Some(Ending::NotDone) => Some(Ending::NotDone),
            _ if is_final => None,
            Some(ending) => Some(ending),
            None => (is_try_again(parts.status.as_u16()) || tells_to_wait).then_some(Ending::Unfinished),
        };
        if let Some(ending) = ending {
            return (ending, Response::from_parts(parts, ResponseBody::untouched(body)));
        }
        let (ending, body) = self.kept(&parts, body).await;
        (ending, Response::from_parts(parts, body))
    }

    async fn kept<C>(&self, parts: &Parts, body: C) -> (Ending, ResponseBody<C>)
    where
        C: Body<Data = Bytes> + Unpin,
        C::Error: Into<BoxError>,
    {
        let settings = &self.settings;
        let not_kept = Ending::NotKept { status: parts.status.as_u16() };
        // An event stream may never end.
        if media_type(&parts.headers).eq_ignore_ascii_case("text/event-stream") {
            return (not_kept, ResponseBody::untouched(body));
        }
        // The engine checks the size with the headers. This limit bounds the memory.
        match buffer_response(body, settings.policy.max_response_bytes(), BUFFER_WITHIN).await {
            Buffered::Partial(body) => (not_kept, body),
            Buffered::Whole(bytes) if self.contradicts_its_length(parts, bytes.len()) => {
                let broken = Rest::Broken("the length of the body differs from its content-length".into());
                (not_kept, ResponseBody::of([bytes].into(), broken))
            }
            Buffered::Whole(bytes) => match stored(parts, bytes.clone()) {
                Ok(answer) if settings.unfinished.as_ref().is_some_and(|rule| rule(&answer)) => {
                    (Ending::Unfinished, bytes.into())
                }
                Ok(answer) => {
                    let answer = answer.retain_headers(|name| {
                        explains_status(name) || is_stored(name, &settings.kept_headers)
                    });
                    (Ending::Answer(answer), bytes.into())
                }
                // The status is not final, for example a switch of protocols.
                Err(_) => (not_kept, bytes.into()),
            },
        }
    }

    /// Returns whether the body is shorter or longer than its announced length. Then something has cut it without an error.
    fn contradicts_its_length(&self, parts: &Parts, length: usize) -> bool {
        let has_no_body = self.is_head
            || parts.status == StatusCode::NO_CONTENT
            || parts.status == StatusCode::NOT_MODIFIED;
        let announced = parts.headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok());
        !has_no_body && announced.is_some_and(|announced| announced.parse() != Ok(length))
    }
}

/// Returns the answer with all its headers.
pub(crate) fn stored(parts: &Parts, body: Bytes) -> Result<StoredResponse, Invalid> {
    let answer = StoredResponse::new(parts.status.as_u16(), body)?;
    Ok(parts
        .headers
        .iter()
        .fold(answer, |answer, (name, value)| answer.header(name, Bytes::copy_from_slice(value.as_bytes()))))
}

/// Returns whether the client says that an earlier attempt may have arrived. A missing or invalid header says nothing.
fn is_retry(headers: &HeaderMap) -> bool {
    let attempt = headers.get(IDEMPOTENCY_ATTEMPT).and_then(|value| value.to_str().ok()?.parse().ok());
    attempt.is_some_and(|attempt: u64| attempt > 1)
}

fn media_type(headers: &HeaderMap) -> &str {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    content_type.and_then(|full| full.split(';').next()).unwrap_or_default().trim()
}
