//! Keeps the trace context of a request for the worker that finishes it.

use http::{HeaderMap, HeaderName};
use idem_core::trace_context::TraceContext;
use tracing::{Span, info_span};

/// The context is stored as headers, so that every reader of stored requests can decode it. The headers have
/// names of their own, because the client's trace headers may be in the fingerprint.
const STORED: [HeaderName; 2] =
    [HeaderName::from_static("idem-stored-traceparent"), HeaderName::from_static("idem-stored-tracestate")];

/// Returns the headers with the current context, if there is one.
pub(crate) fn added(headers: &HeaderMap) -> Option<HeaderMap> {
    let context = TraceContext::current()?;
    let mut headers = headers.clone();
    for (name, (_, value)) in STORED.into_iter().zip(context.headers()) {
        headers.insert(name, value.parse().ok()?);
    }
    Some(headers)
}

/// Takes the context out of a stored request, and returns a span in its trace.
pub(crate) fn resumed(headers: &mut HeaderMap) -> Span {
    let lines = STORED.map(|name| headers.remove(name));
    let [parent, state] =
        lines.each_ref().map(|line| line.as_ref().and_then(|it| it.to_str().ok()).unwrap_or(""));
    let Some(context) = TraceContext::parse(parent, state) else { return Span::none() };
    let span = info_span!("idem_finish");
    context.adopt(&span);
    span
}
