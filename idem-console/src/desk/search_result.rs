//! The result of a search, together with what the search has not seen.

use tracing::warn;

/// What a search or a list has found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Found<T> {
    /// The matches.
    pub items: Vec<T>,
    /// A sentence, without its full stop, for each reason why a match may be missing. A complete search has
    /// none. No sentence quotes the searched text, so they may be logged.
    pub warnings: Vec<String>,
}

impl<T> Default for Found<T> {
    fn default() -> Self {
        Self { items: Vec::new(), warnings: Vec::new() }
    }
}

impl<T> Found<T> {
    /// Logs the warnings, for a caller whose result has no place for them.
    pub(crate) fn logged(self) -> Vec<T> {
        for warning in &self.warnings {
            warn!("{warning}");
        }
        self.items
    }
}
