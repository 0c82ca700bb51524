//! The rules of a server: how it reads keys, how long it keeps them, and what its answers mean.

use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Response, StatusCode};
use idem_core::store::Key;

use super::signs::Document;

/// The time before the end of a server's memory in which a key is no longer sent: a request may be under way, or wait in a queue,
/// for some time.
const MARGIN: Duration = Duration::from_mins(5);

/// The rules of a server: how it reads keys, how long it keeps them, and what its responses mean.
///
/// Choose the most similar one, and change the differences:
///
/// | | key | 409 | 422 | marks its responses |
/// |---|---|---|---|---|
/// | [`Host::idem`], the default | quoted | in progress if it says so or has a `Retry-After` | final, unless it says otherwise | yes |
/// | [`Host::draft`] | quoted | in progress | the key stands for another request | no |
/// | [`Host::stripe`] | bare | in progress | final | no |
/// | [`Host::adyen`] | bare | in progress | in progress with the code 704, else final | no |
/// | [`Host::done_on_conflict`] | bare | done before: look the operation up | final | no |
///
/// A server *marks its responses* if each response that ends an operation has the header
/// `Idempotent-Replayed`. After an attempt that may have been carried out, the client accepts a refusal as
/// final only with [proof](Self::final_if) that it comes from the operation.
///
/// The client knows only the attempts in its journal, so it takes a 400 to its first attempt as final. The
/// operation may have happened all the same, if a proxy forwarded the request before refusing it, or if a key
/// from `Draft::key` was sent before this journal had it.
///
/// Presets other than `Host::idem` also assume that the server has done no work for an attempt that gets 401,
/// 407, 425 or 429.
#[derive(Clone, Debug)]
pub struct Host {
    pub(crate) name: HeaderName,
    pub(crate) key_format: KeyFormat,
    pub(crate) retention: Duration,
    pub(crate) margin: Option<Duration>,
    pub(crate) replayed: HeaderName,
    pub(crate) marks_answers: bool,
    pub(crate) is_final: fn(&Response<Bytes>) -> bool,
    pub(crate) should_retry: Option<HeaderName>,
    pub(crate) conflict: Conflict,
    pub(crate) reuse: Option<StatusCode>,
    pub(crate) attempt_header: bool,
}

/// How a key is written in its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum KeyFormat {
    /// `"key"`, a string as in the specification.
    Quoted,
    /// `key`, as in most APIs.
    Bare,
}

/// The meaning of a 409 that does not explain itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Conflict {
    /// In progress if there is a `Retry-After`. Else it is final, a conflict in the application itself.
    RetryAfter,
    /// In progress.
    InProgress,
    /// The operation was done before, and this server does not repeat its responses. Look it up.
    Done,
}

impl Default for Host {
    /// [`Host::idem`].
    fn default() -> Self {
        Self::idem()
    }
}

impl Host {
    /// A server that uses this library, or marks and explains its responses as clearly.
    pub fn idem() -> Self {
        Self {
            name: HeaderName::from_static("idempotency-key"),
            key_format: KeyFormat::Quoted,
            retention: Duration::from_hours(24),
            margin: None,
            replayed: HeaderName::from_static("idempotent-replayed"),
            marks_answers: true,
            is_final: |_| false,
            should_retry: None,
            conflict: Conflict::RetryAfter,
            reuse: None,
            attempt_header: false,
        }
    }

    /// A server that follows the IETF draft exactly: 409 means "in progress", 422 means "the key stands for another request".
    ///
    /// **Source:** draft-ietf-httpapi-idempotency-key-header, section 2.7.
    pub fn draft() -> Self {
        Self {
            marks_answers: false,
            conflict: Conflict::InProgress,
            reuse: Some(StatusCode::UNPROCESSABLE_ENTITY),
            ..Self::idem()
        }
    }

    /// Stripe: keys are sent without quotes, and the header `Stripe-Should-Retry` decides whether to try
    /// again.
    ///
    /// If Stripe has saved a 500 for the key, you have to look the operation up. A replay, or a 402 with a
    /// `card_error`, is [proof](Self::final_if) that a refusal comes from the operation.
    ///
    /// **Source:** Stripe's API reference, "Idempotent requests" and "Advanced error handling";
    /// stripe-ruby, `should_retry?`.
    pub fn stripe() -> Self {
        Self {
            key_format: KeyFormat::Bare,
            marks_answers: false,
            is_final: |answer| {
                answer.status() == 402 && Document::of(answer).stripe_type() == Some("card_error")
            },
            should_retry: Some(HeaderName::from_static("stripe-should-retry")),
            conflict: Conflict::InProgress,
            ..Self::idem()
        }
    }

    /// Adyen: keys are sent without quotes, and kept for 7 days.
    ///
    /// The header `Transient-Error` decides whether to try again, and the error code 704 means "in progress".
    /// The header `Idempotency-Key` in a 400 or 422 is [proof](Self::final_if) that the refusal comes from
    /// the operation.
    ///
    /// A declined payment has the status 200: read its `resultCode`. A key has at most 64 characters. Regions
    /// do not share keys, so do not use [`Client::moved`](crate::Client::moved) between them.
    ///
    /// **Source:** Adyen's documentation, "API idempotency".
    pub fn adyen() -> Self {
        Self {
            key_format: KeyFormat::Bare,
            retention: Duration::from_hours(7 * 24),
            marks_answers: false,
            // Errors about credentials and conflicts are no results, even if they repeat the header.
            is_final: |answer| {
                matches!(answer.status().as_u16(), 400 | 422 | 500)
                    && answer.headers().contains_key("idempotency-key")
            },
            should_retry: Some(HeaderName::from_static("transient-error")),
            conflict: Conflict::InProgress,
            ..Self::idem()
        }
    }

    /// `GoCardless`, `Increase`, `Mangopay` and others: a repeated key gets 409, which means "this was done already, look it up"
    /// or "this was another request".
    pub fn done_on_conflict() -> Self {
        Self { key_format: KeyFormat::Bare, marks_answers: false, conflict: Conflict::Done, ..Self::idem() }
    }

    /// The header that carries the key; default `Idempotency-Key`.
    #[must_use]
    pub fn key_header(self, name: HeaderName) -> Self {
        Self { name, ..self }
    }

    /// How the key is written in its header.
    #[must_use]
    pub fn key_format(self, key_format: KeyFormat) -> Self {
        Self { key_format, ..self }
    }

    /// How long the server remembers a key, as its documentation says; default 24 hours.
    ///
    /// The client stops sending a key 5 minutes before the retention is over. If the retention is shorter
    /// than 50 minutes, that margin is a tenth of the retention. For a server that never forgets, use
    /// `Duration::MAX`, which counts as ten years.
    #[must_use]
    pub fn retention(self, retention: Duration) -> Self {
        Self { retention: super::bounded(retention), ..self }
    }

    /// How long before the end of the retention a key is no longer sent.
    #[must_use]
    pub fn margin(self, margin: Duration) -> Self {
        Self { margin: Some(margin), ..self }
    }

    /// The header that marks a response as a replay; default `Idempotent-Replayed`.
    #[must_use]
    pub fn replayed_header(self, name: HeaderName) -> Self {
        Self { replayed: name, ..self }
    }

    /// Whether the server puts the [`replayed_header`](Self::replayed_header), as `true` or `false`, into
    /// every response that ends an operation. Servers that use idem do so.
    ///
    /// If this is `true`, the client does not believe a success without that header, which may come from a
    /// login page or a proxy. It reports `Sent::Unknown` instead.
    #[must_use]
    pub fn marks_answers(self, marks_answers: bool) -> Self {
        Self { marks_answers, ..self }
    }

    /// Recognises responses that the server gives only after it has looked the key up, such as a declined
    /// card. It replaces the rule of the preset; only `stripe` and `adyen` have one.
    ///
    /// Suppose that the first attempt charges the card, and its response is lost. The client tries again, and
    /// a proxy responds with 400 without asking the server. If the client believed that 400, you would report
    /// a paid order as refused. So once an earlier attempt may have arrived, the client accepts a 4xx only
    /// with proof that it comes from the operation, and otherwise reports `Sent::Unknown`.
    ///
    /// The proof is that `rule` returns `true`, or that the response has the
    /// [`replayed_header`](Self::replayed_header), which is `Idempotent-Replayed` by default. If your server
    /// gives no proof, let `rule` accept the refusals that only the operation can give. Do not accept what a
    /// gateway or a validation can return.
    ///
    /// A server that uses idem gives no proof for a refusal that it does not store. Suppose that its handler
    /// refuses a request with 400 and `Problem::leave_key_free`, and that this response is lost. Each retry
    /// gets the same 400, but the client cannot tell it from a proxy's. So each `send` of that intent (the
    /// request that you have recorded) returns `Sent::Unknown`, and `Intent::doubt` gives
    /// `Doubt::Intercepted` as the reason.
    ///
    /// End such an intent with [`Client::cancel`](crate::Client::cancel), which asks the server to cancel the
    /// key if nothing was done for it. The server needs a route for that: `Idempotency::cancel` under
    /// `DELETE`, at a path such as `/keys`.
    ///
    /// ```
    /// let host = idem_client::Host::draft().final_if(|answer| answer.status() == 402);
    /// ```
    #[must_use]
    pub fn final_if(self, rule: fn(&Response<Bytes>) -> bool) -> Self {
        Self { is_final: rule, ..self }
    }

    /// A header whose value, `true` or `false`, decides whether to try again.
    #[must_use]
    pub fn should_retry_header(self, name: HeaderName) -> Self {
        Self { should_retry: Some(name), ..self }
    }

    /// The meaning of a 409 that does not explain itself.
    #[must_use]
    pub fn conflict(self, conflict: Conflict) -> Self {
        Self { conflict, ..self }
    }

    /// Tells the server the number of each attempt, in the header `Idempotency-Attempt`. Off by default.
    ///
    /// Use it for a server that can lose its records of keys, as in a failover. If that server sets
    /// `Idempotency::doubt_unseen`, it does not run a retry whose key it has no record of, since the first
    /// attempt may have charged the card.
    #[must_use]
    pub fn attempt_header(self, attempt_header: bool) -> Self {
        Self { attempt_header, ..self }
    }

    /// How long after its first attempt a key may be sent.
    pub fn horizon(&self) -> Duration {
        self.retention.saturating_sub(self.margin.unwrap_or_else(|| MARGIN.min(self.retention / 10)))
    }

    /// The header with the key, as this server expects it.
    pub(crate) fn written(&self, key: &Key) -> (HeaderName, HeaderValue) {
        let text = match self.key_format {
            KeyFormat::Bare => key.as_str().to_owned(),
            // RFC 9651, section 4.1.6.
            KeyFormat::Quoted => format!("\"{}\"", key.as_str().replace('\\', r"\\").replace('"', "\\\"")),
        };
        #[expect(clippy::expect_used, reason = "a key has only visible characters")]
        let mut value = HeaderValue::try_from(text).expect("a header value");
        // Keeps the key out of printed requests.
        value.set_sensitive(true);
        (self.name.clone(), value)
    }
}
