//! A complete request, which is the same in every attempt.

use std::fmt;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Uri};
use idem_core::{error::Invalid, store::Key};
use uuid::Uuid;

use crate::Host;

/// Parts of the names of headers and query parameters that stand for credentials.
const SECRET: [&str; 10] = [
    "access-key",
    "api-key",
    "apikey",
    "auth",
    "credential",
    "passw",
    "secret",
    "session",
    "signature",
    "token",
];

/// Headers that may differ between two drafts of the same request.
const VOLATILE: [&str; 25] = [
    "b3",
    "baggage",
    "content-length",
    "correlation-context",
    "correlation-id",
    "date",
    "elastic-apm-traceparent",
    "grpc-trace-bin",
    "newrelic",
    "request-context",
    "request-id",
    "sentry-trace",
    "sw8",
    "traceparent",
    "tracestate",
    "uber-trace-id",
    "user-agent",
    "x-amzn-trace-id",
    "x-cloud-trace-context",
    "x-correlation-id",
    "x-dynatrace",
    "x-honeycomb-trace",
    "x-ot-span-context",
    "x-request-id",
    "x-trace-id",
];

/// The same for the families of headers that tracers add.
const VOLATILE_PREFIXES: [&str; 8] =
    ["ot-baggage-", "ot-tracer-", "sw8-", "uberctx-", "x-b3-", "x-datadog-", "x-instana-", "x-newrelic-"];

/// A request with its whole body, which is not sent yet.
///
/// Its address is absolute. It holds no credentials, because it is written to disk and may be sent days later. Add credentials to
/// each attempt, with [`Client::each_attempt`](crate::Client::each_attempt).
///
/// Every `http::Request` becomes a draft by itself. Create one only to choose the key:
///
/// ```
/// use idem_client::{Draft, Key};
///
/// let charge = http::Request::post("https://api.shop.example/charges").body(r#"{"amount":1000}"#)?;
/// let draft = Draft::new(charge).key(Key::digest("production: charge order 42"));
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Draft {
    /// The method.
    pub method: Method,
    /// The address, with scheme and host.
    pub uri: Uri,
    /// The headers that matter to the server.
    pub headers: HeaderMap,
    /// The body, byte for byte.
    pub body: Bytes,
    pub(crate) key: Option<Key>,
}

impl Draft {
    /// A request that gets a random key when it is recorded, unless its headers have a key already.
    pub fn new(request: Request<impl Into<Bytes>>) -> Self {
        let (parts, body) = request.into_parts();
        Self { method: parts.method, uri: parts.uri, headers: parts.headers, body: body.into(), key: None }
    }

    /// Chooses the key, in place of a random one.
    ///
    /// Pass the [digest](Key::digest) of a text that names the operation for ever. Such a key survives even
    /// the loss of the journal. Build the text from the ids of your business, and never from a time or a
    /// token, because the next attempt would then have another key. Name the environment too if a test system
    /// sends to the same server.
    ///
    /// You can also pass a key that another program has sent, such as your earlier client. The client stops
    /// sending a key before the server forgets it, but counts that time from its own first attempt. Suppose the
    /// server keeps keys for 30 days, and the other program sent this key 29 days ago. The client would go on
    /// for 30 more days, and an attempt on its second day could charge again. So give `Host::retention` only the time
    /// that the key has left when this client first sends it, or look the operation up instead.
    #[must_use]
    pub fn key(self, key: Key) -> Self {
        Self { key: Some(key), ..self }
    }

    /// Takes the key out of the headers, because the journal adds it to each attempt.
    pub(crate) fn take_key(&mut self, host: &Host) -> Result<(), Invalid> {
        let values: Vec<_> = self.headers.get_all(&host.name).iter().cloned().collect();
        let [value] = &values[..] else {
            let no_key = values.is_empty().then_some(());
            return no_key.ok_or(Invalid::new("draft headers", "with one key at most").seen(values.len()));
        };
        let text = value.to_str().unwrap_or_default();
        let key: Key = text.trim_matches('"').parse()?;
        // Other servers may take the key in another form for another key.
        if host.written(&key).1 != *value {
            return Err(Invalid::new(
                "draft headers",
                "with the key in the form of `Host::key_format`, or use Draft::key",
            ));
        }
        if self.key.as_ref().is_some_and(|other| *other != key) {
            return Err(Invalid::new("draft headers", "without a key that differs from Draft::key"));
        }
        self.headers.remove(&host.name);
        self.key = Some(key);
        Ok(())
    }

    /// Refuses a request that cannot be sent or must not be stored.
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        let scheme = self.uri.scheme_str().unwrap_or_default();
        let host = self.uri.authority().map_or_default(http::uri::Authority::as_str);
        if !matches!(scheme, "http" | "https") || host.is_empty() {
            return Err(Invalid::new("draft uri", "absolute, with http or https and a host"));
        }
        if host.contains('@') {
            return Err(Invalid::new("draft uri", "without a user and password: add them to each attempt"));
        }
        let query = self.uri.query().unwrap_or_default().split('&');
        if query.filter_map(|pair| pair.split('=').next()).any(|name| is_secret(&name.to_ascii_lowercase())) {
            return Err(Invalid::new("draft uri", "without credentials: add them to each attempt"));
        }
        if self.headers.keys().any(|name| is_secret(name.as_str())) {
            return Err(Invalid::new(
                "draft headers",
                "without credentials, because they are written to disk: add them to each attempt",
            ));
        }
        Ok(())
    }

    /// Names a part in which the requests differ, apart from headers such as trace ids.
    pub(crate) fn difference(&self, other: &Self) -> Option<String> {
        let parts = [
            ("method", self.method != other.method),
            ("address", self.uri != other.uri),
            ("body", self.body != other.body),
        ];
        if let Some((part, _)) = parts.into_iter().find(|(_, differs)| *differs) {
            return Some(part.to_owned());
        }
        let mut names =
            self.headers.keys().chain(other.headers.keys()).filter(|name| !is_volatile(name.as_str()));
        let name = names.find(|name| self.headers.get_all(*name) != other.headers.get_all(*name))?;
        Some(format!("header {name}"))
    }
}

fn is_volatile(name: &str) -> bool {
    VOLATILE.contains(&name) || VOLATILE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// A random key: a UUID of version 7. Its random bits come from the system's generator.
///
/// **Source:** RFC 9562, section 5.7.
#[expect(clippy::expect_used, reason = "a UUID is visible and short")]
pub(crate) fn random_key() -> Key {
    Uuid::now_v7().to_string().parse().expect("a key")
}

fn is_secret(name: &str) -> bool {
    name == "cookie" || SECRET.iter().any(|part| name.replace('_', "-").contains(part))
}

impl<B: Into<Bytes>> From<Request<B>> for Draft {
    fn from(request: Request<B>) -> Self {
        Self::new(request)
    }
}

impl PartialEq for Draft {
    fn eq(&self, other: &Self) -> bool {
        self.method == other.method
            && self.uri == other.uri
            && self.headers == other.headers
            && self.body == other.body
    }
}

/// Shows the method, the host and sizes, but no contents.
impl fmt::Debug for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Draft")
            .field("method", &self.method)
            .field("host", &self.uri.host().unwrap_or_default())
            .field("headers", &self.headers.len())
            .field("body_bytes", &self.body.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draft(uri: &str, headers: &[(&'static str, &str)]) -> Draft {
        let request =
            headers.iter().fold(Request::post(uri), |request, (name, value)| request.header(*name, *value));
        Draft::new(request.body("4242").expect("a request"))
    }

    #[test]
    fn invalid_addresses_and_secrets_are_refused_by_name() {
        assert_eq!(draft("https://a.example/b", &[("x-tenant", "7")]).check(), Ok(()));
        for (uri, headers, said) in [
            ("/charges", &[][..], "draft uri must be absolute"),
            ("ftp://a.example/", &[], "draft uri must be absolute"),
            ("https://me:hidden@a.example/", &[], "draft uri must be without a user"),
            ("https://a.example/", &[("authorization", "hidden")], "without credentials"),
            ("https://a.example/", &[("x-api-key", "hidden")], "without credentials"),
            ("https://a.example/?a=b&API_KEY=hidden", &[], "without credentials"),
        ] {
            let error = draft(uri, headers).check().expect_err(said).to_string();
            assert!(error.contains(said) && !error.contains("hidden"), "{error}");
        }
    }

    #[test]
    fn a_key_in_the_headers_is_the_key_of_the_operation() {
        let (quoted, bare) = (Host::idem(), Host::stripe());
        let draft = |value| draft("https://a.example/", &[("idempotency-key", value)]);
        for (host, value, is_taken) in [
            (&quoted, "\"order-42\"", true),
            (&bare, "order-42", true),
            (&quoted, "order-42", false),
            (&bare, "", false),
        ] {
            let mut draft = draft(value);
            assert_eq!(draft.take_key(host).is_ok(), is_taken, "{value}");
            assert_eq!(draft.key.as_ref().map(Key::as_str), is_taken.then_some("order-42"));
        }
        let mut two = draft("order-42");
        two.headers.append("idempotency-key", "another".parse().expect("a value"));
        assert!(two.take_key(&bare).is_err());
        assert!(draft("order-42").key("another".parse().expect("a key")).take_key(&bare).is_err());
    }

    #[test]
    fn a_trace_id_does_not_make_another_request() {
        let (uri, one) = ("https://a.example/b", [("traceparent", "1"), ("accept", "a/b")]);
        let difference = |other| draft(uri, &one).difference(&other);
        assert_eq!(difference(draft(uri, &[("traceparent", "2"), ("accept", "a/b")])), None);
        assert_eq!(difference(draft(uri, &[("accept", "c/d")])).as_deref(), Some("header accept"));
        assert_eq!(difference(draft("https://a.example/c", &one)).as_deref(), Some("address"));
    }

    #[test]
    fn debug_shows_sizes() {
        let shown = format!("{:?}", draft("https://a.example/hidden?hidden", &[("x", "hidden")]));
        assert_eq!(shown, r#"Draft { method: POST, host: "a.example", headers: 1, body_bytes: 4, .. }"#);
    }
}
