//! OpenTelemetry, with an exporter that prints. A real service sends its spans to a collector.

use opentelemetry::trace::TracerProvider as _;
use opentelemetry_sdk::{
    error::OTelSdkResult,
    trace::{SdkTracerProvider, SpanData, SpanExporter},
};
use tracing_subscriber::{filter::LevelFilter, fmt, prelude::*};

#[derive(Debug)]
struct Printer;

impl SpanExporter for Printer {
    async fn export(&self, spans: Vec<SpanData>) -> OTelSdkResult {
        for span in spans {
            println!("span {} in trace {}", span.name, span.span_context.trace_id());
        }
        Ok(())
    }
}

pub fn init() -> Result<(), idem::BoxError> {
    let tracer = SdkTracerProvider::builder().with_simple_exporter(Printer).build().tracer("shop");
    tracing_subscriber::registry()
        .with(LevelFilter::INFO)
        .with(tracing_opentelemetry::layer().with_tracer(tracer))
        .with(fmt::layer().with_writer(std::io::stderr).with_filter(LevelFilter::WARN))
        .try_init()?;
    Ok(idem::trace::set_propagator(stacks::otel::Otel)?)
}
