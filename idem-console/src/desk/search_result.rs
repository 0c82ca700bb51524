//! The result of a search, together with what the search has not seen.

use std::fmt::Display;

use tracing::warn;

/// What a search or a list has found.
#[derive(Debug)]
#[non_exhaustive]
pub struct Found<T, W = String> {
    /// The matches.
    pub items: Vec<T>,
    /// A sentence, without its full stop, for each reason why a match may be missing. A complete search has
    /// none. No sentence quotes the searched text, so they may be logged.
    pub warnings: Vec<W>,
}

impl<T, W> Default for Found<T, W> {
    fn default() -> Self {
        Self { items: Vec::new(), warnings: Vec::new() }
    }
}

impl<T, W: Display> Found<T, W> {
    /// Returns the same with each warning as text.
    pub fn worded(self) -> Found<T> {
        Found { items: self.items, warnings: self.warnings.iter().map(ToString::to_string).collect() }
    }

    /// Logs the warnings, for a caller whose result has no place for them.
    pub(crate) fn logged(self) -> Vec<T> {
        for warning in &self.warnings {
            warn!("{warning}");
        }
        self.items
    }
}
