//! Counts the requests that have failed after a repeatable call, and wait for their clients.

use std::{fmt, time::Duration};

use tokio::time::Instant;

use super::operations::Query;
use crate::{Desk, utc};

/// They have ended, so only a search finds them.
#[derive(Clone, Debug)]
pub struct Retries {
    /// How many were found.
    pub count: usize,
    /// The time that the search has reached, if it has stopped early.
    pub since: Option<String>,
}

impl Retries {
    /// Searches for up to a second. Returns `None` if the search fails, which must not hide anything else.
    ///
    /// After a search that was cut short, the desk keeps the result for a minute, since the first page refreshes itself.
    pub async fn of(desk: &Desk) -> Option<Self> {
        if let Some((_, count, since)) =
            desk.retries().clone().filter(|(at, ..)| at.elapsed() < Duration::from_mins(1))
        {
            return Some(Self { count, since: Some(since) });
        }
        let query = Query { state: "needs_retry".to_owned(), ..Query::default() };
        let (lines, next) = desk.list(&query, 1000, Duration::from_secs(1)).await.ok()?;
        let (count, since) = (lines.len(), next.map(|(_, time)| utc(&time)));
        *desk.retries() = since.clone().map(|since| (Instant::now(), count, since));
        Some(Self { count, since })
    }

    /// Whether it is certain that there are none.
    pub fn is_empty(&self) -> bool {
        self.count == 0 && self.since.is_none()
    }
}

impl fmt::Display for Retries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in need of a retry", self.count)?;
        self.since.iter().try_for_each(|since| write!(f, ", counted only back to {since}"))
    }
}
