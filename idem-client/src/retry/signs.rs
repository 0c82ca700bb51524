//! Reads what an answer says about itself, in its headers and its error document.

use bytes::Bytes;
use http::{HeaderName, Response, header};
use serde_json::Value;

/// The maximum length of a document that is read. Real error documents are short.
const LONGEST_DOCUMENT: usize = 1 << 16;

/// The JSON body of an error, or null.
pub(super) struct Document(Value);

impl Document {
    pub(super) fn of(answer: &Response<Bytes>) -> Self {
        let is_json = content_type(answer).windows(4).any(|part| part.eq_ignore_ascii_case(b"json"));
        if answer.status().as_u16() < 400 || !is_json || answer.body().len() > LONGEST_DOCUMENT {
            return Self(Value::Null);
        }
        Self(serde_json::from_slice(answer.body()).unwrap_or_default())
    }

    pub(super) fn exists(&self) -> bool {
        self.0.is_object()
    }

    /// The name of one of this library's problem types.
    pub(super) fn problem(&self) -> Option<&str> {
        self.text("/type")?.strip_prefix("urn:idem:problem:")
    }

    pub(super) fn stripe_type(&self) -> Option<&str> {
        self.text("/error/type")
    }

    pub(super) fn adyen_code(&self) -> Option<&str> {
        self.text("/errorType").and(self.text("/errorCode"))
    }

    fn text(&self, pointer: &str) -> Option<&str> {
        self.0.pointer(pointer)?.as_str()
    }
}

/// The value of a header that is `true` or `false`.
pub(super) fn says(answer: &Response<Bytes>, name: &HeaderName) -> Option<bool> {
    let value = answer.headers().get(name)?.to_str().ok()?;
    value.trim_ascii().to_ascii_lowercase().parse().ok()
}

pub(super) fn is_html(answer: &Response<Bytes>) -> bool {
    content_type(answer).get(..9).is_some_and(|start| start.eq_ignore_ascii_case(b"text/html"))
}

fn content_type(answer: &Response<Bytes>) -> &[u8] {
    answer.headers().get(header::CONTENT_TYPE).map_or(&[], |value| value.as_bytes())
}
