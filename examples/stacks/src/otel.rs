//! idem's trace context on tracing-opentelemetry: `idem::trace::set_propagator(Otel)`.

use std::collections::HashMap;

use idem::trace::{Propagator, TraceContext};
use opentelemetry::{Context, propagation::TextMapPropagator as _};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

pub struct Otel;

impl Propagator for Otel {
    fn context(&self, span: &Span) -> Option<TraceContext> {
        let mut headers = HashMap::new();
        TraceContextPropagator::new().inject_context(&span.context(), &mut headers);
        TraceContext::parse(headers.get("traceparent")?, headers.get("tracestate").map_or("", String::as_str))
    }

    fn set_parent(&self, span: &Span, parent: &TraceContext) {
        let headers: HashMap<_, _> =
            parent.headers().map(|(name, it)| (name.to_owned(), it.to_owned())).collect();
        // It fails for a span that the subscriber has filtered out.
        let _ =
            span.set_parent(TraceContextPropagator::new().extract_with_context(&Context::new(), &headers));
    }
}
