//! Decides which headers of a response are stored and replayed.

use http::HeaderName;
use idem_core::StoredResponse;

/// The headers that are stored by default: the address of the result, and rules for caches and browsers. A
/// replayed 201 without its `Location` would be a different response.
const ALLOWED: &str = "location link etag last-modified cache-control expires pragma vary \
    strict-transport-security x-permitted-cross-domain-policies x-robots-tag x-xss-protection";

/// Families of headers that are stored too, such as `Content-Type`, `Content-Disposition`,
/// `Content-Security-Policy`, `X-Content-Type-Options`, `Referrer-Policy` and `Cross-Origin-Resource-Policy`.
const ALLOWED_PREFIX: &str = "content-";
const ALLOWED_ENDS: [&str; 2] = ["-options", "-policy"];

/// Headers that describe one body, and must not be copied to a message with another body or none.
pub(crate) const FRAMING: [&str; 3] = ["content-length", "transfer-encoding", "trailer"];

/// Returns whether a response header is stored. `more` has the names that the route adds with `keep_header`.
pub(crate) fn is_stored(name: &str, more: &[HeaderName]) -> bool {
    let is_allowed = ALLOWED.split(' ').any(|allowed| allowed == name)
        || name.starts_with(ALLOWED_PREFIX)
        || ALLOWED_ENDS.iter().any(|end| name.ends_with(end))
        || more.iter().any(|more| more == name);
    is_allowed && !StoredResponse::never_stores(name)
}

/// Returns whether a client may need the header to act on the status. The engine keeps challenges, `Upgrade`
/// and `Retry-After` only with their statuses.
pub(crate) fn explains_status(name: &str) -> bool {
    matches!(name, "allow" | "accept" | "accept-encoding" | "accept-patch" | "accept-post")
        || matches!(name, "www-authenticate" | "proxy-authenticate" | "upgrade" | "retry-after")
}
