//! W3C trace context. `idem-keys` offers it as `idem::trace`.

use std::sync::OnceLock;

use tracing::Span;

use crate::error::Invalid;

static PROPAGATOR: OnceLock<Box<dyn Propagator>> = OnceLock::new();

/// The bytes of a `tracestate` that are passed on.
const MAX_STATE: usize = 512;
const MAX_ENTRIES: usize = 32;
const LONG_ENTRY: usize = 128;

/// Connects spans of `tracing` with your tracer, such as `tracing-opentelemetry`.
pub trait Propagator: Send + Sync + 'static {
    /// Returns the context of a span, or `None` if it is in no trace.
    fn context(&self, span: &Span) -> Option<TraceContext>;

    /// Makes a span that has not been entered a child of `parent`.
    fn set_parent(&self, span: &Span, parent: &TraceContext);
}

/// Turns trace context on for this process. From now on, messages that are added to an outbox, and the stored
/// requests of HTTP routes, carry the context of the current span.
///
/// # Errors
/// [`Invalid`] if a propagator is set already. That one stays.
pub fn set_propagator(propagator: impl Propagator) -> Result<(), Invalid> {
    PROPAGATOR.set(Box::new(propagator)).map_err(|_| Invalid::new("the propagator", "set only once"))
}

/// A position in a trace: the values of the headers `traceparent` and `tracestate`.
///
/// The context is left out if it would make a message or stored request exceed its size limit. A `tracestate`
/// above 512 bytes is shortened, and baggage is not carried.
///
/// If you call `Prepared::store_request` yourself, put the `headers()` of `TraceContext::current()` into your
/// data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceContext {
    parent: String,
    state: String,
}

impl TraceContext {
    /// Returns `None` if `traceparent` is malformed. `tracestate` may be empty. It is left out unless its
    /// entries are printable ASCII. Above 512 bytes it loses its entries of more than 128 bytes, and then the
    /// last ones.
    pub fn parse(traceparent: &str, tracestate: &str) -> Option<Self> {
        let mut fields = traceparent.split('-');
        let is_hex = |field: &str| field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        let mut next = |length| fields.next().filter(|field| field.len() == length && is_hex(field));
        let (version, trace, span, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
        let has_zero = [trace, span].iter().any(|id| id.bytes().all(|digit| digit == b'0'));
        // A later version may have more fields.
        if has_zero || version == "ff" || version == "00" && fields.next().is_some() {
            return None;
        }
        // Only the flags "sampled" and "random" are defined.
        let flags = u8::from_str_radix(flags, 16).ok()? & 3;
        Some(Self { parent: format!("00-{trace}-{span}-{flags:02x}"), state: trimmed_state(tracestate) })
    }

    /// Returns the context of the current span, or `None` without a [propagator](set_propagator) or a trace.
    pub fn current() -> Option<Self> {
        PROPAGATOR.get()?.context(&Span::current())
    }

    /// Makes a span that has not been entered a child of this context. Without a propagator it does nothing.
    pub fn adopt(&self, span: &Span) {
        if let Some(propagator) = PROPAGATOR.get() {
            propagator.set_parent(span, self);
        }
    }

    /// Returns the header lines: `traceparent`, and then `tracestate` unless it is empty.
    pub fn headers(&self) -> impl Iterator<Item = (&'static str, &str)> {
        [("traceparent", &*self.parent), ("tracestate", &*self.state)]
            .into_iter()
            .filter(|it| !it.1.is_empty())
    }
}

fn trimmed_state(header: &str) -> String {
    let entries = header.split(',').map(|entry| entry.trim_matches([' ', '\t']));
    let mut entries: Vec<_> = entries.filter(|entry| !entry.is_empty()).collect();
    if !entries.iter().flat_map(|entry| entry.bytes()).all(|byte| matches!(byte, b' '..=b'~')) {
        return String::new();
    }
    entries.truncate(MAX_ENTRIES);
    while entries.iter().map(|entry| entry.len() + 1).sum::<usize>() > MAX_STATE + 1 {
        entries
            .remove(entries.iter().rposition(|entry| entry.len() > LONG_ENTRY).unwrap_or(entries.len() - 1));
    }
    entries.join(",")
}
