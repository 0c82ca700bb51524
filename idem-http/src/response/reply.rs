//! `Reply`, the response of a handler that completes its operation itself, and conversions for axum.

use http::Response;
use idem_core::engine::Completed;

use crate::ending_override::ending_with;
#[cfg(feature = "axum")]
use {
    crate::response::judge,
    axum::response::IntoResponse,
    futures_util::FutureExt as _,
    http::StatusCode,
    http_body::Body as _,
    http_body_util::BodyExt as _,
    idem_core::{Error, StoredResponse, error::Invalid},
};

/// The response of a handler that has completed its operation.
///
/// A reply can only be made from [`Completed`], the proof of a committed response. So a handler that returns
/// `Result<Reply, Problem>` cannot respond with something that is not committed:
///
/// ```compile_fail,E0277
/// # use idem_core::Operation;
/// # use idem_http::{Problem, Reply};
/// async fn charge(op: Operation) -> Result<Reply, Problem> {
///     Ok("charged".into())
/// }
/// ```
///
/// Every client gets the committed response: its status, its bytes and its headers, except those that belong
/// to one exchange or one caller. Add such a header, for example a cookie, to the reply:
/// `([("set-cookie", …)], reply)`. Only the first client gets it. A header that
/// [`keep_header`](crate::Idempotency::keep_header) lists or adds must be in the committed response. If it is
/// only in the reply, it is not sent, and the log names it.
#[derive(Debug)]
#[must_use = "return the reply, because it is the answer"]
pub struct Reply(Completed);

impl Reply {
    pub(crate) fn response<B: Default>(self) -> Response<B> {
        ending_with(self.0.into(), Response::default())
    }
}

impl From<Completed> for Reply {
    fn from(completed: Completed) -> Self {
        Self(completed)
    }
}

#[cfg(feature = "axum")]
impl IntoResponse for Reply {
    fn into_response(self) -> axum::response::Response {
        self.response()
    }
}

/// Converts an axum response into one that can be stored:
/// `op.complete(stored((StatusCode::CREATED, Html(page)))?)`.
///
/// The body must already be in memory. For JSON, [`StoredResponse::json`] is shorter.
///
/// # Errors
/// `Invalid` if the body is a stream, or if the status is 500. Axum returns 500 if a value cannot be
/// serialised, and a stored 500 would be the response to every retry. To end with a 500 on purpose, create it
/// with [`StoredResponse::new`].
#[cfg(feature = "axum")]
pub fn stored(answer: impl IntoResponse) -> Result<StoredResponse, Error> {
    let (parts, body) = answer.into_response().into_parts();
    if parts.status == StatusCode::INTERNAL_SERVER_ERROR {
        return Err(Invalid::new("the status", "other than 500; axum uses it if serialisation fails").into());
    }
    let in_memory = || Invalid::new("the response's body", "in memory, not a stream");
    body.size_hint().exact().ok_or_else(in_memory)?;
    let body = body.collect().now_or_never().and_then(Result::ok).ok_or_else(in_memory)?.to_bytes();
    Ok(judge::stored(&parts, body)?)
}

/// Converts a stored response into the axum response that a retry gets, with `Idempotent-Replayed: true`.
///
/// ```
/// let response = idem_http::replay(&idem_core::StoredResponse::json(201, "ch_1")?);
/// assert_eq!(response.status(), 201);
/// assert_eq!(response.headers()["content-type"], "application/json");
/// # Ok::<_, idem_core::Error>(())
/// ```
#[cfg(feature = "axum")]
pub fn replay(stored: &StoredResponse) -> axum::response::Response {
    crate::response::replay::replayed(stored)
        .unwrap_or_else(|rejection| crate::Problem::from(rejection).into_response())
}
