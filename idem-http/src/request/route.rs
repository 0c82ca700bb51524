//! Names the route of a request, for operators and the worker.

use http::request::Parts;

/// The extension with the pattern of the path, from a router other than axum's.
#[derive(Clone)]
pub(crate) struct Pattern(pub(crate) String);

/// Returns the method and the pattern of the path, which unlike the path has no ids of customers. Returns
/// `None` outside a router, because only a router knows the pattern.
pub(crate) fn route(parts: &Parts) -> Option<String> {
    Some(format!("{} {}", parts.method, pattern(parts)?))
}

/// Returns the pattern of the path, with the prefixes of all routers around it.
pub(crate) fn pattern(parts: &Parts) -> Option<&str> {
    let path = parts.extensions.get::<Pattern>().map(|pattern| pattern.0.as_str());
    #[cfg(feature = "axum")]
    let path = path.or_else(|| parts.extensions.get().map(axum::extract::MatchedPath::as_str));
    path
}
