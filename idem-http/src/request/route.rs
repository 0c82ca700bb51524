//! Names the route of a request, for operators and the worker.

use http::{Method, request::Parts};

/// The extension with the pattern of the path, from a router other than axum's.
#[derive(Clone)]
pub(crate) struct Pattern(pub(crate) String);

/// Returns the method and the pattern of the path, which unlike the path has no ids of customers. Returns
/// `None` outside a router, because only a router knows the pattern.
pub(crate) fn route(parts: &Parts) -> Option<String> {
    Some(format!("{} {}", parts.method, pattern(parts)?))
}

/// Returns the route as the label of a metric, or only the method outside a router. A client can make up
/// methods, so those that HTTP does not define share one label.
pub(crate) fn label(parts: &Parts) -> String {
    let method = &parts.method;
    let is_defined = method.is_idempotent() || matches!(*method, Method::POST | Method::PATCH);
    let method = if is_defined { method.as_str() } else { "OTHER" };
    pattern(parts).map_or_else(|| method.to_owned(), |pattern| format!("{method} {pattern}"))
}

/// Returns the pattern of the path, with the prefixes of all routers around it.
pub(crate) fn pattern(parts: &Parts) -> Option<&str> {
    let path = parts.extensions.get::<Pattern>().map(|pattern| pattern.0.as_str());
    #[cfg(feature = "axum")]
    let path = path.or_else(|| parts.extensions.get().map(axum::extract::MatchedPath::as_str));
    path
}
