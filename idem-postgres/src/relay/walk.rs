//! Lets a relay get past a backlog that one statement cannot read in time.
//!
//! After a claim has timed out, each search of the store is a *walk*. In each call it claims from one
//! *window* of the due messages, and moves on when that has nothing left to claim. One call does not walk on,
//! since its lease counts from its start. Searches are single statements again once all due messages fit into
//! one window.

use std::time::Duration;

use idem_core::{
    error::{StoreError, StoreErrorKind},
    outbox::{BatchRequest, DueTimes as _, Walked, Watermarks},
};
use tokio::time::Instant;
use uuid::Uuid;

use super::{RELAY, due_times::StoreDueTimes};
use crate::{
    PostgresStore,
    connection::{Bound, Columns, Kind},
    sql::Statement,
    store::window_size::MAX_WINDOW,
};

/// The smallest number of messages in a window.
const MIN_WINDOW: u32 = 100;
/// An older walk ends with its next claimed message, so that a new one finds what it has left behind.
const MAX_AGE: Duration = Duration::from_mins(1);

/// A place in the order in which claims read messages.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// In microseconds since 1970.
    pub(super) due_at: i64,
    pub(super) seq: i64,
    pub(super) id: Uuid,
}

impl Position {
    fn before(due_at: i64) -> Self {
        Self { due_at, seq: i64::MIN, id: Uuid::nil() }
    }

    fn behind(due_at: i64) -> Self {
        Self { due_at, seq: i64::MAX, id: Uuid::max() }
    }
}

/// The messages after one position, up to and including another. A window lies within one due time, or ends
/// between two.
#[derive(Clone, Copy)]
pub(super) struct Window {
    pub(super) after: Position,
    pub(super) until: Position,
    /// It reaches the present.
    is_last: bool,
}

impl Window {
    pub(super) fn is_one_instant(self) -> bool {
        self.after.due_at == self.until.due_at
    }
}

#[derive(Clone, Copy)]
pub(super) struct Walk {
    began: Instant,
    /// `began_at` is the end of time until the store's clock has been read.
    walked: Walked,
    after: Position,
    /// The end of the present window, once a claim has found messages in it.
    until: Option<Position>,
    size: u32,
    /// A claim has left order keys out, which may be free again.
    has_left_out_keys: bool,
}

impl Walk {
    pub(super) fn new(store: &PostgresStore, watermark: Option<i64>) -> Self {
        Self {
            began: Instant::now(),
            walked: Walked { watermark, began_at: i64::MAX, first: None, passed: 0 },
            after: Position::before(watermark.unwrap_or_default()),
            until: None,
            size: store.window_size.get().unwrap_or(MAX_WINDOW),
            has_left_out_keys: false,
        }
    }

    /// Returns the window of the next claim.
    pub(super) async fn window(&mut self, store: &PostgresStore) -> Result<Window, StoreError> {
        let after = self.after;
        if let Some(until) = self.until {
            return Ok(Window { after, until, is_last: false });
        }
        let (now, _) = StoreDueTimes(store).count_before(i64::MAX, Duration::ZERO, 0).await?;
        self.walked.began_at = self.walked.began_at.min(now);
        let size = i64::from(self.size);
        let bind = |query: Bound<'static>| {
            query.bind(after.due_at).bind(after.seq).bind(after.id).bind(now).bind(size)
        };
        let rows = store.call(Kind::OutboxDepth).fetch(Statement::OutboxWindowEnd, bind).await?;
        let Some(row) = rows.first().map(|row| Columns::of(row, RELAY)) else {
            return Ok(Window { after, until: Position::behind(now), is_last: true });
        };
        let last = Position { due_at: row.value("micros")?, seq: row.value("seq")?, id: row.value("id")? };
        let until = if last.due_at == after.due_at { last } else { Position::behind(last.due_at - 1) };
        Ok(Window { after, until, is_last: false })
    }

    pub(super) fn note_left_out_keys(&mut self) {
        self.has_left_out_keys = true;
    }

    /// Notes a claim in this window, whose first message was due at `first`. Returns whether the walk goes
    /// on.
    pub(super) fn advance(
        &mut self,
        store: &PostgresStore,
        window: Window,
        first: Option<i64>,
        took: Duration,
    ) -> bool {
        self.walked.first = self.walked.first.or(first);
        if window.is_last && self.walked.watermark.is_none() && self.walked.passed == 0 {
            store.window_size.clear();
            return false;
        }
        if let Some(first) = first {
            self.after = self.after.max(Position::before(first));
            self.until = Some(window.until).filter(|_| !window.is_last);
            // Among new messages, a transaction may still commit one behind the walk.
            return first < self.walked.began_at && self.began.elapsed() < MAX_AGE;
        }
        if window.is_last {
            return false;
        }
        let due_at = window.until.due_at;
        let is_behind_time = window.until == Position::behind(due_at);
        self.after = if is_behind_time { Position::before(due_at + 1) } else { window.until };
        self.until = None;
        self.walked.passed = self.walked.passed.saturating_add(self.size);
        if took < store.connections.call_timeout() / 8 {
            self.size = (2 * self.size).min(MAX_WINDOW);
        }
        true
    }

    /// Returns what the walk has found out about the backlog, unless it has left a part of it out.
    pub(super) fn walked(&self) -> Option<Walked> {
        (!self.has_left_out_keys).then_some(self.walked)
    }
}

/// Makes the next search with these topics read less.
///
/// # Errors
/// Returns the error if the search cannot read less, or if its claim may have happened.
pub(super) fn after_timeout(
    store: &PostgresStore,
    request: &BatchRequest,
    watermarks: &Watermarks,
    error: StoreError,
) -> Result<(), StoreError> {
    let old = watermarks.walk::<Walk>(request);
    let smaller = |old: Walk| Walk { size: (old.size / 4).max(MIN_WINDOW), until: None, ..old };
    let walk = old.map_or_else(|| Walk::new(store, None), smaller);
    watermarks.keep_walk(request, walk);
    store.window_size.set_after_timeout(walk.size, store.connections.call_timeout());
    if error.kind() != StoreErrorKind::Unavailable {
        return Err(error);
    }
    if old.is_some_and(|old| old.size == MIN_WINDOW) {
        return Err(error.because(format!(
            "a claim took longer than call_timeout even for {MIN_WINDOW} messages of the backlog, or was cancelled \
             (SQLSTATE 57014); a lock on the outbox, as of a migration, can be the cause"
        )));
    }
    Ok(())
}
