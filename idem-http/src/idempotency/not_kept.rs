//! Why the success of a repeatable handler is not kept. Such a route gets no replays, so its owner has to hear of it.

use std::{
    collections::HashSet,
    sync::{Mutex, PoisonError},
};

use http::{HeaderMap, header, response::Parts};
use idem_core::engine::Ending;
use metrics::counter;

/// Why a replay would not be the whole outcome, or must not be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Reason {
    Body,
    Redirect,
    Extensions,
    NoStore,
}

impl Reason {
    /// `limit` is the largest response that may be stored, in bytes.
    pub(crate) fn of(ending: &Ending, parts: &Parts, has_extensions: bool, limit: usize) -> Option<Self> {
        let is_whole = matches!(ending, Ending::Answer(response) if response.size() <= limit);
        let reasons = [
            (!is_whole, Self::Body),
            (is_redirect(parts), Self::Redirect),
            (has_extensions, Self::Extensions),
            (forbids_storing(&parts.headers), Self::NoStore),
        ];
        reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
    }

    /// Returns the label of the metric, and the words of the log.
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Body => ("body", "its body is a stream, broken or too large"),
            Self::Redirect => ("redirect", "a redirect may also report a failure"),
            Self::Extensions => (
                "extensions",
                "a replay would lack its extensions; add those for logging outside the wrapper",
            ),
            Self::NoStore => (
                "no_store",
                "it has `Cache-Control: no-store`; if it has no secret, add that outside the wrapper",
            ),
        }
    }
}

/// htmx redirects with a header in a 2xx.
fn is_redirect(parts: &Parts) -> bool {
    parts.status.is_redirection()
        || ["hx-redirect", "hx-location"].iter().any(|it| parts.headers.contains_key(*it))
}

fn forbids_storing(headers: &HeaderMap) -> bool {
    let lines = headers.get_all(header::CACHE_CONTROL).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|directive| directive.trim().eq_ignore_ascii_case("no-store"))
}

/// The routes and reasons that have been logged.
#[derive(Debug, Default)]
pub(crate) struct NotKeptLog(Mutex<HashSet<(String, Reason)>>);

impl NotKeptLog {
    /// Counts the response, and logs the first one of its route and reason.
    pub(crate) fn report(&self, route: &str, reason: Reason) {
        let (label, cause) = reason.words();
        counter!("idem_not_kept_total", "route" => route.to_owned(), "reason" => label).increment(1);
        if self.0.lock().unwrap_or_else(PoisonError::into_inner).insert((route.to_owned(), reason)) {
            tracing::info!(route, cause, "a success is not kept, so its retry runs the handler again");
        }
    }
}
