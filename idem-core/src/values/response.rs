//! The stored form of a response.

mod sealed;

use std::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Error,
    error::{ErrorKind, Invalid},
    values::keyring::OVERHEAD,
};

/// A response that every retry gets byte for byte.
///
/// With actix-web or without a framework, give one to `complete`. An axum handler can pass its usual response
/// instead.
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// use idem::StoredResponse;
///
/// let response = StoredResponse::json(201, &serde_json::json!({ "id": "ch_1" }))?;
/// let response = response.header("location", "/charges/ch_1");
/// assert_eq!(response.status(), 201);
/// # Ok::<_, idem::Error>(())
/// ```
///
/// A response has a status from 200 to 599, the header lines in their order, and the bytes of the body. The
/// store returns exactly these bytes. A 200 without a body, a 200 with the body `null` and a 204 are three
/// different responses.
#[derive(Clone, PartialEq, Eq)]
pub struct StoredResponse {
    status: u16,
    headers: Vec<(String, Bytes)>,
    body: Bytes,
}

/// The version byte in the output of [`StoredResponse::encode_headers`].
const HEADERS_V1: u8 = 1;
/// The version byte that precedes a sealed response.
const HEADERS_SEALED: u8 = 2;

/// The headers that are never stored, even if they are configured. In this order: connection and framing (RFC
/// 9110, section 7.6.1; the length is counted again), time and path of one exchange, credentials and
/// challenges, ids and traces of one request.
const DENIED: &str = "connection content-length keep-alive proxy-connection te trailer transfer-encoding upgrade \
    age date retry-after server via \
    authentication-info authorization proxy-authenticate proxy-authentication-info proxy-authorization \
    set-cookie set-cookie2 www-authenticate \
    idempotent-replayed correlation-id request-id x-correlation-id x-request-id \
    b3 sentry-trace server-timing traceparent traceresponse tracestate x-amzn-trace-id x-trace-id";

/// Families of headers that are never stored: CORS permissions for one origin, rate limits at one moment, and
/// the trace of one request.
const DENIED_PREFIXES: [&str; 5] = ["access-control-", "ratelimit", "x-ratelimit", "x-rate-limit", "x-b3-"];

impl StoredResponse {
    /// Returns whether a header is never stored, because it belongs to one exchange or one caller, such as
    /// `Set-Cookie` or `Date`.
    ///
    /// The exception is a header that its status needs: the challenge of a 401, 403 or 407, `Upgrade` in a
    /// 426, and `Retry-After` in a 202 or a redirect.
    pub fn never_stores(name: &str) -> bool {
        DENIED.split(' ').any(|denied| denied == name)
            || DENIED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    }

    /// Returns whether a client cannot act on this status without this header.
    pub(crate) fn needs(status: u16, name: &str) -> bool {
        matches!(
            (status, name),
            (401 | 403, "www-authenticate")
                | (407, "proxy-authenticate")
                | (426, "upgrade")
                | (202 | 300..=399, "retry-after")
        )
    }

    /// Creates a response with a status and a body.
    ///
    /// # Errors
    /// [`Invalid`] if `status` is not between 200 and 599.
    pub fn new(status: u16, body: impl Into<Bytes>) -> Result<Self, Invalid> {
        if !(200..=599).contains(&status) {
            return Err(Invalid::new("status", "200 to 599").seen(status));
        }
        Ok(Self { status, headers: Vec::new(), body: body.into() })
    }

    /// Creates a response with `value` as its JSON body. The value is serialised only once, here.
    ///
    /// # Errors
    /// [`ErrorKind::Invalid`] if the status is not between 200 and 599, or if the value does not serialise.
    pub fn json<T: Serialize + ?Sized>(status: u16, value: &T) -> Result<Self, Error> {
        let body = serde_json::to_vec(value).map_err(|error| {
            Error::new(ErrorKind::Invalid, "the response does not serialise as JSON").with_source(error)
        })?;
        Ok(Self::new(status, body)?.header("content-type", "application/json"))
    }

    /// Adds a header line. The name is stored in lower case. Lines with the same name keep their order.
    ///
    /// The response cannot complete an operation if HTTP does not allow one of its header lines.
    #[must_use]
    pub fn header(mut self, name: impl AsRef<str>, value: impl Into<Bytes>) -> Self {
        self.headers.push((name.as_ref().to_ascii_lowercase(), value.into()));
        self
    }

    /// Removes the header lines whose name `keep` does not accept.
    #[must_use]
    pub fn retain_headers(mut self, mut keep: impl FnMut(&str) -> bool) -> Self {
        self.headers.retain(|(name, _)| keep(name));
        self
    }

    /// Checks that HTTP allows each header line: the name is a token, and the value has no control characters
    /// except tab.
    ///
    /// **Source:** RFC 9110, sections 5.5 and 5.6.2.
    pub(crate) fn check_headers(&self) -> Result<(), Invalid> {
        for (name, value) in &self.headers {
            if name.is_empty() || !name.bytes().all(is_token) {
                return Err(Invalid::new("header name", "1 or more characters of a token").seen(name.len()));
            }
            if value.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t') {
                return Err(Invalid::new("header value", "without control characters").seen(value.len()));
            }
        }
        Ok(())
    }

    /// The response that is stored in place of a response that is too large, endless or incomplete.
    ///
    /// The response is a problem document with the status 409 and the type `response-not-kept`. The member
    /// `original_status` has the original status. A retry learns that the operation has ended without a
    /// stored result.
    pub fn not_kept(status: u16) -> Self {
        let body = format!(
            r#"{{"type":"urn:idem:problem:response-not-kept","title":"The response was not kept","status":409,"detail":"The request was carried out once; its response was too large or could not be recorded.","original_status":{status},"error":{{"type":"api_error","message":"The request was carried out once; its response was not kept."}}}}"#
        );
        Self::problem(409, body)
    }

    /// The response to each request whose key was [cancelled](crate::Engine::cancel): nothing was done.
    ///
    /// It is a problem document with the status 410 and the type `cancelled`.
    pub fn cancelled() -> Self {
        Self::problem(
            410,
            r#"{"type":"urn:idem:problem:cancelled","title":"The request was cancelled","status":410,"error":{"type":"invalid_request_error","message":"This key was cancelled, and nothing was done."}}"#,
        )
    }

    /// The response to a retry whose stored response was dropped or erased. It is no refusal: the request may
    /// have been carried out.
    ///
    /// It is a problem document with the status 409 and the type `expired`.
    pub fn expired() -> Self {
        Self::problem(
            409,
            r#"{"type":"urn:idem:problem:expired","title":"The response is no longer stored","status":409,"error":{"type":"api_error","message":"The request may have been carried out. Look it up before you use a new key."}}"#,
        )
    }

    /// The response of a tombstone whose operation had failed after a repeatable call.
    pub fn expired_unfinished() -> Self {
        Self::expired().header("idem-unfinished", "true")
    }

    fn problem(status: u16, body: impl Into<Bytes>) -> Self {
        Self { status, headers: Vec::new(), body: body.into() }
            .header("content-type", "application/problem+json")
            .header("cache-control", "no-store")
    }

    /// Returns the status code, 200 to 599.
    pub fn status(&self) -> u16 {
        self.status
    }

    /// Returns the header lines, with the names in lower case.
    pub fn headers(&self) -> &[(String, Bytes)] {
        &self.headers
    }

    /// Returns the body.
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Parses the body as JSON.
    ///
    /// # Errors
    /// [`ErrorKind::Corrupt`] if the body is not JSON of this type.
    pub fn decode<T: DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.body).map_err(|error| {
            // The text of serde's error may quote the body.
            let position =
                format!("{:?} error at line {}, column {}", error.classify(), error.line(), error.column());
            Error::new(ErrorKind::Corrupt, "the stored response does not decode").with_source(position)
        })
    }

    /// Returns the size that limits apply to, in bytes: the body, the header names and the header values.
    pub fn size(&self) -> usize {
        self.headers.iter().fold(self.body.len(), |sum, (name, value)| sum + name.len() + value.len())
    }

    /// Encodes the header lines for one column of a store: a version byte, then names and values with a
    /// length prefix.
    ///
    /// An [encrypted](crate::encryption) response has another version, and all of it is in this column.
    pub fn encode_headers(&self) -> Bytes {
        if let Some(envelope) = self.envelope() {
            return [&[HEADERS_SEALED][..], envelope].concat().into();
        }
        Self::encode_header_lines(&self.headers)
    }

    /// Encodes plain header lines. Messages store theirs in this form too.
    pub(crate) fn encode_header_lines(lines: &[(String, Bytes)]) -> Bytes {
        let size: usize = lines.iter().map(|(name, value)| 8 + name.len() + value.len()).sum();
        let mut out = BytesMut::with_capacity(1 + size);
        out.put_u8(HEADERS_V1);
        for (name, value) in lines {
            for part in [name.as_bytes(), value] {
                // Every HTTP implementation limits headers to far less than 4 GiB.
                out.put_u32(u32::try_from(part.len()).unwrap_or(u32::MAX));
                out.put_slice(part);
            }
        }
        out.freeze()
    }

    /// Builds a response from the columns of a store, as the reverse of [`StoredResponse::encode_headers`].
    ///
    /// # Errors
    /// [`Invalid`] if the status is out of range, or if the headers are incomplete or of an unknown version.
    /// A store returns `Corrupt` then.
    pub fn from_columns(
        status: u16,
        headers: impl Into<Bytes>,
        body: impl Into<Bytes>,
    ) -> Result<Self, Invalid> {
        let mut response = Self::new(status, body)?;
        let mut block = headers.into();
        if block.first() == Some(&HEADERS_SEALED) && block.len() > OVERHEAD {
            return Ok(Self::of_envelope(block.split_off(1)));
        }
        let bad =
            |block: &Bytes| Invalid::new("stored headers", "a complete block of version 1").seen(block.len());
        if block.is_empty() || block.get_u8() != HEADERS_V1 {
            return Err(bad(&block));
        }
        let part = |block: &mut Bytes| {
            let size = block.try_get_u32().ok()? as usize;
            (size <= block.len()).then(|| block.split_to(size))
        };
        while block.has_remaining() {
            let (Some(name), Some(value)) = (part(&mut block), part(&mut block)) else {
                return Err(bad(&block));
            };
            let name = String::from_utf8(name.to_vec()).map_err(|_| bad(&block))?;
            response.headers.push((name, value));
        }
        Ok(response)
    }
}

fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

/// Shows only sizes, because the content may be confidential.
impl fmt::Debug for StoredResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredResponse")
            .field("status", &self.status)
            .field("headers", &self.headers.len())
            .field("body_bytes", &self.body.len())
            .finish()
    }
}

#[cfg(test)]
#[cfg(not(idem_schedules))]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_stored_header_block_of_version_1_still_decodes() {
        let golden = [&[1, 0, 0, 0, 4][..], b"link", &[0, 0, 0, 2], b"<a"].concat();
        let response = StoredResponse::from_columns(201, golden.clone(), "x").expect("golden row");
        assert_eq!(response.headers(), [("link".to_owned(), Bytes::from("<a"))]);
        assert_eq!(response.encode_headers(), golden);
    }

    #[test]
    fn an_unknown_version_or_a_cut_block_is_an_error() {
        for block in [&[][..], &[2], &[1, 0, 0, 0, 9, b'a'], &[1, 0], &[1, 0, 0, 0, 1, b'a']] {
            assert!(StoredResponse::from_columns(200, block.to_vec(), "").is_err(), "{block:?}");
        }
    }

    #[test]
    fn no_body_empty_body_and_null_differ() {
        let responses = [(204, ""), (200, ""), (200, "null")]
            .map(|(status, body)| StoredResponse::new(status, body).expect("valid"));
        assert!(responses[0] != responses[1] && responses[1] != responses[2] && responses[0] != responses[2]);
    }

    #[test]
    fn debug_shows_no_content() {
        let response = StoredResponse::new(200, "body-secret").expect("valid").header("x-a", "header-secret");
        assert!(!format!("{response:?}").contains("secret"));
    }

    #[test]
    fn a_response_that_does_not_decode_is_not_quoted() {
        let error = StoredResponse::json(200, "secret").expect("valid").decode::<u8>().expect_err("a text");
        let shown = format!("{error:?}");
        assert!(!shown.contains("secret") && shown.contains("column 8"), "{shown}");
    }

    #[test]
    fn status_is_200_to_599() {
        for status in [0, 100, 199, 600, u16::MAX] {
            assert!(StoredResponse::new(status, "").is_err(), "{status}");
        }
    }

    proptest! {
        #[test]
        fn headers_keep_order_count_and_bytes(
            status in 200_u16..=599,
            headers in prop::collection::vec(("[a-z-]{0,12}", prop::collection::vec(any::<u8>(), 0..20)), 0..6),
            body in prop::collection::vec(any::<u8>(), 0..64),
        ) {
            let response = headers.into_iter().fold(StoredResponse::new(status, body).expect("valid"), |r, (n, v)| r.header(n, v));
            let again = StoredResponse::from_columns(status, response.encode_headers(), response.body().clone());
            prop_assert_eq!(again.expect("decodes"), response);
        }
    }

    #[cfg(feature = "__test")]
    #[test]
    fn fuzz_decoding_never_panics() {
        let one = StoredResponse::json(200, "").expect("valid");
        let three = one.clone().header("link", "</a>; rel=next").header("etag", "");
        idem_test_helpers::fuzz::run(
            "stored headers",
            &[&one.encode_headers(), &three.encode_headers()],
            |block| {
                let Ok(response) = StoredResponse::from_columns(200, block.to_vec(), "") else {
                    return false;
                };
                assert_eq!(response.encode_headers(), block);
                true
            },
        );
    }
}
