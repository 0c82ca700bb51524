//! Turns errors into problem documents (RFC 9457).

pub(crate) mod rejection;
mod render;

use std::{borrow::Cow, error::Error as StdError, fmt, time::Duration};

use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header};
use idem_core::{
    BoxError,
    engine::{Ending, report_failure},
    error::{ErrorKind, StoreError},
};
use serde_json::json;

use crate::{
    Rejection,
    ending_override::{EndingOverride, ending_with},
};

/// The longest `Retry-After` that is sent. After a longer wait, many clients do not come back.
pub const MAX_RETRY_AFTER: Duration = Duration::from_mins(5);

/// The error of a handler, which is sent as `application/problem+json`.
///
/// ```
/// # #[cfg(feature = "axum")] {
/// # mod idem { pub use {idem_core::*, idem_http::{Problem, Reply}}; }
/// use axum::{Json, http::StatusCode};
/// use idem::{Operation, Problem, Reply};
///
/// async fn order(op: Operation, Json(count): Json<u32>) -> Result<Reply<Json<u32>>, Problem> {
///     if count > 9 {
///         return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "Order at most nine"));
///     }
///     Ok(op.complete((StatusCode::CREATED, Json(count))).await?)
/// }
/// # }
/// ```
///
/// Use [`Problem::new`] for an error that the client has to read. As for any other response, the status
/// decides what a retry gets:
///
/// | the handler returns | a retry |
/// |---|---|
/// | a 5xx, 408, 425 or 429 | finds the operation unfinished, so a resumable handler runs again |
/// | any other 4xx | gets the same response, since idem stores it as final |
/// | a 4xx with [`leave_key_free`](Self::leave_key_free), before the first step or effect | starts afresh |
///
/// Under `Idempotency::repeatable`, no 4xx is stored, so every retry after one runs the handler again.
///
/// **After the card has been charged, return a final 4xx only once you have refunded the charge,** or booked
/// that you owe the refund. Otherwise the customer has paid, and no later run books the payment. "Refunds" in
/// `docs/guides/handlers.md` has such a handler.
///
/// If the handler did nothing and the client is to try again later, return [`Problem::not_done`].
///
/// `?` turns every type that implements `Error` into a problem. The errors of idem keep their meaning, such
/// as "retry with the same key". Any other error is logged, and the client gets a 500 without details:
///
/// ```
/// # mod idem { pub use {idem_core::*, idem_http::Problem}; }
/// use idem::Problem;
///
/// let problem: Problem = std::io::Error::other("password=hunter2").into();
/// let response = problem.response::<bytes::Bytes>();
/// assert_eq!(response.status(), 500);
/// assert_eq!(response.headers()["content-type"], "application/problem+json");
/// assert!(!format!("{:?}", response.body()).contains("hunter2"));
/// ```
///
/// A problem is never cached.
///
/// # The problems of idem's errors
///
/// An error of the engine becomes a problem by its [`ErrorKind`]:
///
/// | kind | problem |
/// |---|---|
/// | `ClaimLost` | `in-progress` |
/// | `Unavailable` | `store-unavailable` |
/// | `Unknown`, `EffectUnknown` | `outcome-unknown` |
/// | `Corrupt` | `corrupt` |
/// | `Invalid` | `misconfigured` |
/// | `TooLate` | `outcome-unknown`, then `in-doubt` |
/// | `RolledBack` | `rolled-back` |
/// | `EffectNotDone` | `effect-not-done` |
///
/// A [`StoreError`] can have any kind except `RolledBack`, `EffectNotDone` and `EffectUnknown`.
///
/// Once an operation has an effect or a step, its run returns `outcome-unknown` instead of
/// `store-unavailable`. If the request is stored, `outcome-unknown` also replaces `effect-not-done` and
/// `not-done`, because the worker may still finish the request. A retry that cannot claim its key still gets
/// `store-unavailable`, which says nothing about earlier attempts.
///
/// # Members for other clients
///
/// The member `message` repeats the detail, or else the title, because many web clients show it. The member
/// `error` repeats the content in Stripe's format, without which Stripe's SDK for Node.js treats any status
/// as a success.
///
/// **Source:** RFC 9457.
#[derive(Clone)]
pub struct Problem {
    status: StatusCode,
    kind: Cow<'static, str>,
    title: Cow<'static, str>,
    detail: Option<Cow<'static, str>>,
    retry_after: Option<Duration>,
    /// Boxed, so that clippy does not call the error of each handler too large.
    rejection: Option<Box<Rejection>>,
    frees_key: bool,
}

impl Problem {
    /// Creates a 503 with `Retry-After`: the handler did nothing now, and a later request with the same key
    /// may run it.
    ///
    /// It frees the key if this is the operation's first run and no effect or step has begun. Otherwise the
    /// next request resumes the operation.
    pub fn not_done() -> Self {
        Rejection::NotDone.problem()
    }

    /// Converts an error as `?` does, also one that `?` cannot convert, such as a [`BoxError`] or an `anyhow::Error`.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_http::Problem}; }
    /// use idem::{BoxError, Problem};
    /// # async fn load_price(_: &str) -> Result<u64, BoxError> { Ok(5000) }
    ///
    /// async fn price(item: &str) -> Result<u64, Problem> {
    ///     load_price(item).await.map_err(Problem::from_error)
    /// }
    /// ```
    pub fn from_error(error: impl Into<BoxError>) -> Self {
        let any: BoxError = match error.into().downcast::<StoreError>() {
            Ok(error) => Box::new(idem_core::Error::from(*error)),
            Err(any) => any,
        };
        let ours = any.downcast_ref::<idem_core::Error>();
        // A problem inside the error is used only if the step or effect was certainly not done. Otherwise the
        // client would get a refusal for an effect that may have been done.
        let undone =
            ours.filter(|error| matches!(error.kind(), ErrorKind::RolledBack | ErrorKind::EffectNotDone));
        if let Some(Boxed(problem)) = undone.and_then(StdError::source).unwrap_or(&*any).downcast_ref() {
            return problem.clone();
        }
        if let Some(rejection) = any.downcast_ref::<Rejection>() {
            rejection.log();
            return rejection.problem();
        }
        report_failure(&*any);
        match ours {
            Some(error) => Rejection::of(error).problem(),
            None => Self::new(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error")
                .kind("urn:idem:problem:internal-error")
                .detail("The server has logged the reason."),
        }
    }

    /// Creates a problem with a status, and a title that the client gets to read. Its type is `about:blank`,
    /// unless you set a [`kind`](Self::kind).
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_http::Problem}; }
    /// use idem::Problem;
    /// # use http::StatusCode;
    ///
    /// let sold_out = Problem::new(StatusCode::GONE, "Sold out").kind("https://shop.example/problems/sold-out");
    /// assert_eq!(sold_out.status(), 410);
    /// ```
    pub fn new(status: StatusCode, title: impl Into<Cow<'static, str>>) -> Self {
        Self {
            status,
            kind: "about:blank".into(),
            title: title.into(),
            detail: None,
            retry_after: None,
            rejection: None,
            frees_key: false,
        }
    }

    /// Sets the URI that tells programs the kind of the problem; default `about:blank`.
    #[must_use]
    pub fn kind(mut self, uri: impl Into<Cow<'static, str>>) -> Self {
        self.kind = uri.into();
        self
    }

    /// Sets a text that says what the client can do. It is sent, so it must not contain a key, a body or a
    /// secret.
    #[must_use]
    pub fn detail(mut self, detail: impl Into<Cow<'static, str>>) -> Self {
        self.detail = Some(detail.into());
        self
    }

    /// Adds `Retry-After` in whole seconds, rounded up, at least 1 and at most [`MAX_RETRY_AFTER`].
    ///
    /// **Source:** RFC 9110, section 10.2.3.
    #[must_use]
    pub fn retry_after(mut self, wait: Duration) -> Self {
        self.retry_after = Some(wait);
        self
    }

    /// Does not store this 4xx, so that the client can correct its request and send it with the same key.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_http::Problem}; }
    /// # use {http::StatusCode, idem::Problem};
    /// let refusal = Problem::new(StatusCode::BAD_REQUEST, "The amount must be positive").leave_key_free();
    /// // The client sends the request again with a one-time code, which a stored challenge would ignore.
    /// let challenge = Problem::new(StatusCode::UNAUTHORIZED, "Confirm with your code").leave_key_free();
    /// ```
    ///
    /// Use it for a check that comes before all effects and steps; recorded values do not count. Once an
    /// effect or a step has begun, even inside the first step, this method changes nothing, and the problem
    /// is final like any 4xx. So if a step finds a temporary obstacle, such as an order that is busy, return
    /// a 503, after which the client retries with the same key.
    ///
    /// If an earlier attempt got a 5xx, the key stays bound to that attempt's request, so a corrected request
    /// gets 422. In a handler that runs at most once, this method is your promise that nothing was done.
    #[must_use]
    pub fn leave_key_free(self) -> Self {
        Self { frees_key: true, ..self }
    }

    /// Returns the status.
    pub fn status(&self) -> StatusCode {
        self.status
    }

    /// Returns the problem as a response.
    pub fn response<B: From<Bytes>>(&self) -> Response<B> {
        let kind = match self.rejection.as_deref() {
            Some(Rejection::Mismatch) => "idempotency_error",
            _ if self.status.is_server_error() => "api_error",
            _ => "invalid_request_error",
        };
        let message = self.detail.as_ref().unwrap_or(&self.title);
        let mut document = json!({
            "type": self.kind, "title": self.title, "status": self.status.as_u16(), "message": message,
            "error": { "type": kind, "code": self.kind, "message": message },
        });
        if let (Some(detail), Some(members)) = (&self.detail, document.as_object_mut()) {
            members.insert("detail".to_owned(), json!(detail));
        }
        let mut response = Response::new(B::from(document.to_string().into()));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Some(wait) = self.retry_after {
            headers.insert(header::RETRY_AFTER, delay_seconds(wait).into());
        }
        if self.frees_key {
            EndingOverride::of(&mut response).leaves_key_free = true;
        }
        if let Some(rejection) = self.rejection.as_deref() {
            // A rejection never ends the operation of the handler that returns it.
            let ending = if *rejection == Rejection::NotDone { Ending::NotDone } else { Ending::Unfinished };
            response.extensions_mut().insert(rejection.clone());
            return ending_with(ending, response);
        }
        response
    }
}

/// Hides title and detail, which are the body of a response and may quote the request.
impl fmt::Debug for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Problem")
            .field("status", &self.status)
            .field("kind", &self.kind)
            .field("rejection", &self.rejection)
            .finish_non_exhaustive()
    }
}

impl<E: StdError + Send + Sync + 'static> From<E> for Problem {
    fn from(error: E) -> Self {
        Self::from_error(error)
    }
}

/// Lets a step fail with a problem. The step is rolled back, and `?` on its error gives the problem back.
impl From<Problem> for BoxError {
    fn from(problem: Problem) -> Self {
        Box::new(Boxed(problem))
    }
}

/// Wraps a problem as an `Error`. `Problem` cannot implement `Error` itself, because every `Error` converts
/// into a `Problem`.
#[derive(Debug, thiserror::Error)]
#[error("the problem {} with status {}", .0.kind, .0.status.as_u16())]
pub(crate) struct Boxed(pub(crate) Problem);

#[cfg(feature = "axum")]
impl axum::response::IntoResponse for Problem {
    fn into_response(self) -> axum::response::Response {
        self.response()
    }
}

fn delay_seconds(wait: Duration) -> u64 {
    let rounded_up = wait.as_secs().saturating_add(u64::from(wait.subsec_nanos() > 0));
    rounded_up.clamp(1, MAX_RETRY_AFTER.as_secs())
}

#[cfg(test)]
mod tests {
    use idem_core::error::{StoreError, StoreErrorKind};

    use super::*;

    #[test]
    fn retry_after_is_whole_seconds_rounded_up_at_least_one_and_capped() {
        let table =
            [(0, 1), (1, 1), (200, 1), (1_000, 1), (1_001, 2), (89_999, 90), (300_000, 300), (u64::MAX, 300)];
        for (millis, seconds) in table {
            assert_eq!(delay_seconds(Duration::from_millis(millis)), seconds, "{millis} ms");
        }
        assert_eq!(delay_seconds(Duration::MAX), 300);
    }

    #[test]
    fn a_problem_is_a_document_with_its_status_and_is_never_cached() {
        let problem = Problem::new(StatusCode::GONE, "Gone").kind("urn:x:gone").detail("for good");
        let response: Response<Bytes> = problem.response();
        let document: serde_json::Value = serde_json::from_slice(response.body()).expect("json");
        assert_eq!(
            document,
            json!({
                "type": "urn:x:gone", "title": "Gone", "status": 410, "detail": "for good", "message": "for good",
                "error": { "type": "invalid_request_error", "code": "urn:x:gone", "message": "for good" },
            })
        );
        assert_eq!(response.status(), StatusCode::GONE);
        assert_eq!(response.headers()[header::CACHE_CONTROL], "no-store");
        assert!(!response.headers().contains_key(header::RETRY_AFTER));
    }

    #[test]
    fn a_foreign_error_is_a_bare_500() {
        let response: Response<Bytes> = Problem::from(std::io::Error::other("secret")).response();
        let body = std::str::from_utf8(response.body()).expect("text");
        assert_eq!(response.status(), StatusCode::INTERNAL_SERVER_ERROR);
        assert!(!body.contains("secret"), "{body}");
    }

    #[test]
    fn an_error_of_this_project_keeps_its_meaning() {
        let unavailable = StoreError::new(StoreErrorKind::Unavailable, "claim");
        let problem = Problem::from(idem_core::Error::from(unavailable));
        assert_eq!(problem.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(problem.response::<Bytes>().headers().contains_key(header::RETRY_AFTER));
        assert_eq!(Problem::from(Rejection::Mismatch).status(), StatusCode::UNPROCESSABLE_ENTITY);
    }
}
