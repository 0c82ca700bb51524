//! Turns a stored response into an HTTP response, for the first client and for replays.

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, header, response::Parts};
use idem_core::{StoredResponse, engine::is_try_again};
use serde_json::{Map, Value};

use crate::{
    Rejection,
    idempotency::Settings,
    response::headers::{FRAMING, describes_result, is_stored},
};

/// The response headers that scripts in a browser need. List them as exposed headers in a CORS layer.
pub const EXPOSED_HEADERS: [HeaderName; 2] = [IDEMPOTENT_REPLAYED, header::RETRY_AFTER];

/// The header of every response that ended an operation: `false` on the first response, `true` on a replay. A
/// response without this header has not ended the operation. Each success of a repeatable handler has it, even one
/// that is not kept.
pub const IDEMPOTENT_REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// Returns the stored status, headers and bytes, with the header that marks a replay.
///
/// # Errors
/// [`Rejection::Corrupt`] if the stored response is not a valid HTTP message.
pub(crate) fn replayed<B: From<Bytes>>(stored: &StoredResponse) -> Result<Response<B>, Rejection> {
    let mut response = with_replay_header(response_of(stored).ok_or(Rejection::Corrupt)?, "true");
    // With `Idempotent-Replayed`, a client that does not know the problem `expired` would conclude that the
    // operation was refused.
    if stored.status() == 409 && *stored == StoredResponse::expired() {
        response.headers_mut().remove(IDEMPOTENT_REPLAYED);
    }
    Ok(response)
}

/// Adds `Idempotent-Replayed`, which tells the client that this response has ended its operation.
pub(crate) fn with_replay_header<B>(mut response: Response<B>, replayed: &'static str) -> Response<B> {
    response.headers_mut().insert(IDEMPOTENT_REPLAYED, HeaderValue::from_static(replayed));
    // Stripe's SDKs would ask again for a response that cannot change.
    if response.status() == StatusCode::CONFLICT || is_try_again(response.status().as_u16()) {
        response.headers_mut().insert("stripe-should-retry", HeaderValue::from_static("false"));
    }
    response
}

/// Returns the response for the client whose request ran the handler: the stored status, headers and bytes,
/// plus the further headers of the handler's response, `inner`, unless they describe another result.
///
/// # Errors
/// As [`replayed`].
pub(crate) fn executed<B: From<Bytes>>(
    stored: &StoredResponse,
    inner: Option<Parts>,
    settings: &Settings,
) -> Result<Response<B>, Rejection> {
    let mut response = response_of(stored).ok_or(Rejection::Corrupt)?;
    // If the handler returned another response than the committed one, nothing of it is sent.
    let inner = inner.filter(|inner| inner.status.is_success() || inner.status == response.status());
    if let Some(inner) = inner {
        if inner.headers.contains_key(header::ACCESS_CONTROL_ALLOW_ORIGIN) {
            settings.cors_warning.call_once(|| {
                tracing::warn!(
                    "CORS headers are not replayed: put the CORS layer outside the idempotency layer"
                );
            });
        }
        for (name, value) in inner.headers.iter().filter(|(name, _)| !FRAMING.contains(&name.as_str())) {
            if value.is_sensitive() && !is_committed(stored, name, Some(value)) {
                response.headers_mut().append(name, value.clone());
                continue;
            }
            if is_committed(stored, name, None) {
                continue; // The committed value takes precedence.
            }
            if is_stored(name.as_str(), &settings.replayed_headers) {
                if describes_result(name.as_str()) {
                    tracing::warn!(%name, "header not sent: put it into the response that completes the operation");
                    continue;
                }
                settings.header_warning.call_once(|| {
                    tracing::warn!(%name, "a replay lacks this header: put it into the response that completes the operation, or set it outside idem");
                });
            }
            response.headers_mut().append(name, value.clone());
        }
        *response.extensions_mut() = inner.extensions;
    }
    Ok(with_replay_header(response, "false"))
}

/// Returns whether the stored response has this header, with this value or with any.
fn is_committed(stored: &StoredResponse, name: &HeaderName, value: Option<&HeaderValue>) -> bool {
    let mut lines = stored.headers().iter();
    lines.any(|line| name == line.0.as_str() && value.is_none_or(|value| value.as_bytes() == line.1))
}

/// Returns the body of one of idem's stored problems, with the member `message` that each of its problems has.
/// Records are recognised by the bytes without it.
fn with_message(stored: &StoredResponse) -> Option<Bytes> {
    if !stored.body().starts_with(br#"{"type":"urn:idem:problem:"#) {
        return None;
    }
    let mut document: Map<String, Value> = serde_json::from_slice(stored.body()).ok()?;
    let kind = document.get("type")?.as_str()?.strip_prefix("urn:idem:problem:")?;
    let is_stored = ["cancelled", "expired", "response-not-kept"].contains(&kind);
    let message = document.get("error")?.get("message").filter(|_| is_stored)?.clone();
    document.insert("message".to_owned(), message);
    Some(Value::from(document).to_string().into())
}

fn response_of<B: From<Bytes>>(stored: &StoredResponse) -> Option<Response<B>> {
    let mut response = Response::new(B::from(with_message(stored).unwrap_or_else(|| stored.body().clone())));
    *response.status_mut() = StatusCode::from_u16(stored.status()).ok()?;
    let mut headers = HeaderMap::try_with_capacity(stored.headers().len() + 2).ok()?;
    for (name, value) in stored.headers() {
        let name = HeaderName::from_bytes(name.as_bytes()).ok()?;
        headers.append(name, HeaderValue::from_maybe_shared(value.clone()).ok()?);
    }
    *response.headers_mut() = headers;
    Some(response)
}
