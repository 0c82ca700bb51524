//! Reads the key of a request from its headers or its body, and checks it.

use std::collections::HashMap;

use http::{
    HeaderMap, HeaderName,
    header::{self, CONTENT_ENCODING},
    request::Parts,
};
use idem_core::{error::Invalid, store::Key};
use serde_json::value::RawValue;
use sfv::{BareItemFromInput, Parser, visitor::Ignored};

/// The default header for the key.
pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

const GZIP: &[u8] = b"\x1f\x8b";

/// The settings that say where a request has its key, and in which format.
#[derive(Clone, Debug)]
pub(crate) struct KeyHeader {
    pub(crate) names: Vec<HeaderName>,
    /// The member of the body that has the key if no header has one.
    pub(crate) member: Option<String>,
    /// Whether the whole value of the header is the key, with its quotes.
    pub(crate) is_raw: bool,
}

impl Default for KeyHeader {
    fn default() -> Self {
        Self { names: vec![IDEMPOTENCY_KEY], member: None, is_raw: false }
    }
}

impl KeyHeader {
    /// Returns the key, or `None` if no header has one.
    ///
    /// # Errors
    /// [`Invalid`] if there are several header lines with a key, under any of the names, if the value is not
    /// a key, or if the key is in a header that is not configured.
    ///
    /// **Source:** draft-ietf-httpapi-idempotency-key-header, section 2.1; RFC 9651, section 4.2.5.
    pub(crate) fn read(&self, headers: &HeaderMap) -> Result<Option<Key>, Invalid> {
        let mut lines = headers.iter().filter(|(name, _)| self.names.contains(name));
        let Some((_, line)) = lines.next() else {
            if headers.keys().any(|name| is_meant_as_key(name.as_str())) {
                return Err(Invalid::new("key", format!("sent in the header {IDEMPOTENCY_KEY}")));
            }
            return Ok(None);
        };
        if lines.next().is_some() {
            return Err(Invalid::new("key", "sent in one header line").seen(2 + lines.count()));
        }
        let text = String::from_utf8_lossy(line.as_bytes());
        let text = text.trim_matches(' ');
        if self.is_raw {
            return check(text).map(Some);
        }
        parse_key(text).map(Some)
    }

    /// Checks that the body has no other key than a header. A library may add a header with a new key to each
    /// attempt.
    pub(crate) fn check_same(&self, key: &Key, headers: &HeaderMap, body: &[u8]) -> Result<(), Invalid> {
        let is_in_header = self.names.iter().any(|name| headers.contains_key(name));
        if is_in_header && self.read_body(headers, body).is_ok_and(|it| it.is_some_and(|it| it != *key)) {
            return Err(Invalid::new("key", "the same in the header and in the body"));
        }
        Ok(())
    }

    /// Returns the key from a JSON object or a form. Returns `None` if no member is configured or the body
    /// does not have it.
    ///
    /// # Errors
    /// [`Invalid`] if the member is not a key, or if the body may have a key that cannot be read.
    pub(crate) fn read_body(&self, headers: &HeaderMap, body: &[u8]) -> Result<Option<Key>, Invalid> {
        let Some(name) = &self.member else { return Ok(None) };
        let body = body.trim_prefix("\u{feff}".as_bytes());
        let form = || form_urlencoded::parse(body).map(|(name, text)| (name.into(), Some(text.into())));
        let text = String::from_utf8_lossy(body);
        // The handler may accept values in other members that `serde_json` cannot decode, so only texts are
        // decoded.
        let json = serde_json::from_str::<HashMap<String, &RawValue>>(&text).map(|members| {
            members.into_iter().map(|(name, value)| (name, serde_json::from_str(value.get()).ok())).collect()
        });
        let members: HashMap<String, Option<String>> = json.unwrap_or_else(|_| form().collect());
        match members.get(name) {
            Some(Some(text)) => check(text).map(Some),
            Some(None) => Err(Invalid::new("key", "a string")),
            None if is_compressed(headers) || body.starts_with(GZIP) => Err(Invalid::new(
                "key",
                format!("sent in the header {IDEMPOTENCY_KEY} if the body is compressed"),
            )),
            None if members.keys().any(|name| is_meant_as_key(name))
                || names_a_key(body, name)
                || text.contains(&format!("; name=\"{name}\"")) =>
            {
                let expected = format!(
                    "sent as the top-level member {name} of a valid JSON object or a URL-encoded form, in UTF-8"
                );
                Err(Invalid::new("key", expected))
            }
            None => Ok(None),
        }
    }
}

/// Reads a key from the text of an `Idempotency-Key` header, with or without quotes, as a wrapped handler
/// does.
///
/// ```
/// # mod idem { pub use {idem_core::*, idem_http as http}; }
/// assert_eq!(idem::http::parse_key(r#""order-42""#)?, idem::http::parse_key("order-42")?);
/// assert!(idem::http::parse_key("undefined").is_err());
/// # Ok::<_, idem::error::Invalid>(())
/// ```
///
/// # Errors
/// [`Invalid`] if the text is no key of 1 to 255 characters, has broken quotes, or is a placeholder.
pub fn parse_key(header: &str) -> Result<Key, Invalid> {
    let text = header.trim_matches(' ');
    let text = if text.starts_with('"') {
        let mut string = None;
        let parsed = Parser::new(text).parse_item_with_visitor(|item: BareItemFromInput<'_>| {
            string = item.as_string().map(|text| text.as_str().to_owned());
            Ignored
        });
        parsed.ok().and(string)
    } else {
        // These characters suggest that the quoting is broken.
        let is_bare = !text.starts_with('?') && !text.contains(['"', '\\', '\'', ',', ';']);
        is_bare.then(|| text.to_owned())
    };
    let allowed = "a quoted string of RFC 9651, or bare without quotes, backslashes, commas and semicolons";
    check(&text.ok_or_else(|| Invalid::new("key", allowed).seen(header.len()))?)
}

/// Refuses a write whose only key is in its query.
pub(crate) fn check_query(parts: &Parts) -> Result<(), Invalid> {
    if !parts.method.is_idempotent() && has_key_in_query(parts) {
        return Err(Invalid::new("key", format!("sent in the header {IDEMPOTENCY_KEY}, not in the query")));
    }
    Ok(())
}

pub(crate) fn has_key_in_query(parts: &Parts) -> bool {
    let mut pairs = form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes());
    pairs.any(|(name, _)| folded(&name) == "idempotencykey")
}

pub(crate) fn is_compressed(headers: &HeaderMap) -> bool {
    let mut codings = headers.get_all(CONTENT_ENCODING).iter();
    codings.any(|coding| !coding.is_empty() && !coding.as_bytes().eq_ignore_ascii_case(b"identity"))
}

/// Returns whether the name of a key stands before a value, at any depth and in any format.
fn names_a_key(body: &[u8], member: &str) -> bool {
    // Without zeros, ASCII is the same in UTF-8, UTF-16 and UTF-32.
    let narrow: Vec<u8> = body.iter().copied().filter(|byte| *byte != 0).collect();
    let pairs = form_urlencoded::parse(&narrow);
    let text = pairs.map(|(name, value)| [name, value].join("=")).collect::<Vec<_>>().join("&");
    // Binary formats, such as CBOR, have no sign between a name and its value.
    if str::from_utf8(body).is_err() && is_meant_as_key(member) && text.contains(member) {
        return true;
    }
    let member = folded(member);
    text.trim_end_matches('=').rsplit([':', '=', '>']).skip(1).any(|before| {
        let before = before.trim_end_matches(|it: char| it.is_whitespace() || "\"'\\]".contains(it));
        let name = before.rsplit(|it: char| !it.is_alphanumeric() && !"-_".contains(it)).next();
        name.is_some_and(|name| folded(name) == member || is_meant_as_key(name))
    })
}

fn folded(name: &str) -> String {
    name.to_ascii_lowercase().replace(['-', '_'], "")
}

fn check(text: &str) -> Result<Key, Invalid> {
    if is_placeholder(text) {
        return Err(Invalid::new("key", "a new value for each operation, not a placeholder"));
    }
    text.parse()
}

/// Returns whether a header or a member with this name probably has an idempotency key.
fn is_meant_as_key(name: &str) -> bool {
    let name = folded(name);
    let is_named_so = name.contains("key") || name.contains("token") || name.ends_with("id");
    (name.contains("idempoten") && is_named_so)
        || ["idempotency", "xidempotency", "paypalrequestid", "repeatabilityrequestid"]
            .contains(&name.as_str())
}

/// Returns whether the text comes from a broken client: a variable without a value, or a template that was
/// not filled in. Different operations would have the same key.
fn is_placeholder(text: &str) -> bool {
    let text = text.trim_matches(['"', '\'', ' ']).to_ascii_lowercase();
    let digits = text.bytes().filter(u8::is_ascii_digit).count();
    let encloses = |(open, close)| text.split_once(open).is_some_and(|(_, rest)| rest.contains(close));
    // Such as the id of a mail, or `<urn:uuid:…>`.
    let is_id = !text.contains(' ') && (text.contains('@') || digits >= 8);
    ["null", "none", "nil", "nan", "true", "false", "string"].contains(&text.as_str())
        || ["undefined", "[object ", "[native code]"].iter().any(|part| text.contains(part))
        || [("{{", "}}"), ("${", "}"), ("$(", ")"), ("%!", "(")].into_iter().any(encloses)
        // The source of a function that was not called.
        || (text.contains("=>") && (digits == 0 || text.contains('(')))
        || (text.starts_with('<') && text.ends_with('>') && !is_id)
        // The nil UUID.
        || (text.len() >= 32 && text.bytes().all(|byte| b"0-{}".contains(&byte)))
}

pub(crate) fn media_type(headers: &HeaderMap) -> &str {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    content_type.and_then(|full| full.split(';').next()).unwrap_or_default().trim()
}

#[cfg(test)]
mod tests;
