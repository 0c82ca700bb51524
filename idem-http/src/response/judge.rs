//! Decides how a response ends its operation, and what is stored of it.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Response, StatusCode, header, response::Parts};
use http_body::Body;
use idem_core::{
    BoxError, StoredResponse,
    engine::{Ending, Reported, is_try_again},
    error::{ErrorKind, Invalid},
};

use crate::{
    IDEMPOTENT_REPLAYED, Idempotency, Rejection,
    ending_override::Meaning,
    idempotency::Settings,
    request::header::media_type,
    response::{
        body::{ResponseBody, Rest},
        buffer::{Buffered, buffer_response},
        headers::{explains_status, is_stored},
    },
};

/// How long the body of a response is awaited. A slower response is sent to its caller, and is not stored.
const BUFFER_WITHIN: Duration = Duration::from_secs(30);

pub(crate) struct Judge {
    settings: Arc<Settings>,
    is_head: bool,
}

impl Judge {
    pub(crate) fn of(idem: &Idempotency, method: &Method) -> Self {
        Self { settings: Arc::clone(&idem.settings), is_head: *method == Method::HEAD }
    }

    /// Returns how the response ends the operation, and the response with its whole body.
    pub(crate) async fn ending<C>(&self, response: Response<C>) -> (Reported, Response<ResponseBody<C>>)
    where
        C: Body<Data = Bytes> + Unpin,
        C::Error: Into<BoxError>,
    {
        let (mut parts, body) = response.into_parts();
        // Only this library may set the marker.
        parts.headers.remove(IDEMPOTENT_REPLAYED);
        let meaning = parts.extensions.remove::<Meaning>().unwrap_or_default();
        // The handler may return the rejection of another route.
        let tells_to_wait =
            matches!(parts.extensions.get(), Some(Rejection::InProgress { .. } | Rejection::InDoubt { .. }));
        let ending = match meaning.take_ending() {
            Some(ending @ (Ending::Completed(_) | Ending::NotStarted)) => Some(ending),
            // If the handler turned an error into a success of its own, that counts like any other response.
            _ if parts.status.is_success() => None,
            Some(Ending::NotDone) => Some(Ending::NotDone),
            _ if meaning.is_final => None,
            Some(ending) => Some(ending),
            None => (is_try_again(parts.status.as_u16()) || tells_to_wait).then_some(Ending::Unfinished),
        };
        let (ending, body) = match ending {
            Some(ending) => (ending, ResponseBody::untouched(body)),
            None => self.kept(&parts, body).await,
        };
        let mut reported = Reported::from(ending);
        reported.leaves_key_free = meaning.leaves_key_free && parts.status.is_client_error();
        reported.error = match parts.extensions.get() {
            Some(Rejection::StoreUnavailable) => Some(ErrorKind::Unavailable),
            Some(Rejection::NotDone | Rejection::EffectNotDone) => Some(ErrorKind::EffectNotDone),
            _ => None,
        };
        (reported, Response::from_parts(parts, body))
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

/// Returns the response with all its headers.
pub(crate) fn stored(parts: &Parts, body: Bytes) -> Result<StoredResponse, Invalid> {
    let answer = StoredResponse::new(parts.status.as_u16(), body)?;
    Ok(parts
        .headers
        .iter()
        .fold(answer, |answer, (name, value)| answer.header(name, Bytes::copy_from_slice(value.as_bytes()))))
}
