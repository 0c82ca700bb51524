//! The handlers with which a client asks what has become of its key, or cancels it.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http::{HeaderValue, Response, StatusCode, header, request::Parts};
use idem_core::{KeyId, KeyStatus, StoredResponse, engine::report_failure};
use serde_json::{Value, json};

use crate::{Idempotency, Problem, Rejection, run::slot::Slot};

const COVERED: &str =
    "an idempotency layer has claimed the key that this request asks about; take its route out of the layer";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyAction {
    Status,
    Cancel,
}

#[cfg(feature = "axum")]
type ResponseFuture = futures_util::future::BoxFuture<'static, axum::response::Response>;

#[cfg(feature = "axum")]
impl Idempotency {
    /// Returns an axum handler that says what has become of the key in the request's header. It writes
    /// nothing.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_http::Idempotency}; }
    /// use axum::{Router, routing::get};
    /// use idem::Idempotency;
    ///
    /// fn routes(idem: &Idempotency) -> Router {
    ///     Router::new().route("/keys", get(idem.status()).delete(idem.cancel()))
    /// }
    /// ```
    ///
    /// The response is a 200 with a JSON object. Its `state` is the [name](KeyStatus::name) of the status,
    /// and for `done` its `response` has the stored response. [`KeyStatus::NeedsRetry`] adds
    /// `"needs_retry": true`. Put the route behind your authentication. The scope closure has to give it the
    /// same scope as the request that has used the key. If your scope contains the path, make this handler
    /// and [`cancel`](Self::cancel) from an `Idempotency` that builds the scope of the original path.
    ///
    /// A stored body that is not UTF-8 is in `body_base64` instead of `body`.
    ///
    /// When the retention of a key's record has passed, the key's state is first `expired` and later
    /// `unknown`, and a request with that key starts a new operation.
    ///
    /// If your service does not [store its requests](Self::store_requests), a client that keeps getting
    /// `running` has to retry, even without `needs_retry`.
    pub fn status(&self) -> impl Fn(Parts) -> ResponseFuture + Clone + Send + Sync + use<> {
        self.handler_of(KeyAction::Status)
    }

    /// Returns an axum handler that [cancels](idem_core::Engine::cancel) the key in the request's header, for
    /// the retention of this policy.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_http::Idempotency}; }
    /// use axum::{Router, routing::get};
    /// use idem::Idempotency;
    ///
    /// fn routes(idem: &Idempotency) -> Router {
    ///     Router::new().route("/keys", get(idem.status()).delete(idem.cancel()))
    /// }
    /// ```
    ///
    /// It responds like [`status`](Self::status): with 200 if the key is cancelled, and else with 409.
    ///
    /// A cancellation succeeds only if the key is unused, or if all its runs have failed before any effect or
    /// step. So a key cannot be cancelled once its request has reserved an order. If a cancellation and a request
    /// arrive together, exactly one of them wins.
    pub fn cancel(&self) -> impl Fn(Parts) -> ResponseFuture + Clone + Send + Sync + use<> {
        self.handler_of(KeyAction::Cancel)
    }

    fn handler_of(
        &self,
        action: KeyAction,
    ) -> impl Fn(Parts) -> ResponseFuture + Clone + Send + Sync + use<> {
        let idem = self.clone();
        move |parts| {
            let idem = idem.clone();
            Box::pin(async move { idem.respond_with_status(action, &parts).await.map(Into::into) })
        }
    }
}

impl Idempotency {
    pub(crate) async fn respond_with_status(&self, action: KeyAction, parts: &Parts) -> Response<Bytes> {
        if parts.extensions.get::<Slot>().is_some() {
            report_failure(&Rejection::Misconfigured(COVERED.into()));
            // Any other response would use up the key that the layer has claimed.
            return Problem::not_done().response();
        }
        let status = match self.status_of(action, parts).await {
            Ok(status) => status,
            Err(rejection) => return rejection.response(&self.settings.style),
        };
        let mut document = json!({ "type": "urn:idem:key-status", "state": status.name() });
        match (&status, document.as_object_mut()) {
            (KeyStatus::Done(stored), Some(members)) => {
                members.insert("response".to_owned(), described(stored))
            }
            // This is a flag and not a new `state`, because released clients would refuse an unknown state.
            (KeyStatus::NeedsRetry, Some(members)) => members.insert("needs_retry".to_owned(), true.into()),
            _ => None,
        };
        let mut response = Response::new(Bytes::from(document.to_string()));
        if action == KeyAction::Cancel && status != KeyStatus::Cancelled {
            *response.status_mut() = StatusCode::CONFLICT;
        }
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        // Every key has the same URL, so a cache would mix up their states.
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    async fn status_of(&self, action: KeyAction, parts: &Parts) -> Result<KeyStatus, Rejection> {
        let settings = &self.settings;
        let key = settings.key.read(&parts.headers).map_err(Rejection::MalformedKey)?;
        let key = key.ok_or(Rejection::MissingKey)?;
        let id = KeyId::new(settings.scope_of(parts)?, key);
        let status = match action {
            KeyAction::Status => self.engine.status(&id).await,
            KeyAction::Cancel => self.engine.cancel(&id, &settings.policy).await,
        };
        status.map_err(|error| {
            let rejection = Rejection::of(&error);
            // A configuration error is logged when its rejection becomes a response.
            if !matches!(rejection, Rejection::Misconfigured(_)) {
                report_failure(&error);
            }
            rejection
        })
    }
}

fn described(stored: &StoredResponse) -> Value {
    let headers = stored.headers().iter().map(|(name, value)| json!([name, String::from_utf8_lossy(value)]));
    let (member, body) = match str::from_utf8(stored.body()) {
        Ok(text) => ("body", text.to_owned()),
        Err(_) => ("body_base64", BASE64_STANDARD.encode(stored.body())),
    };
    json!({ "status": stored.status(), "headers": headers.collect::<Value>(), member: body })
}
