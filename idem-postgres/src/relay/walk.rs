//! The rules of a *walk*, which lets a relay get past a backlog that one statement cannot read in time.
//!
//! After a claim has timed out, each search of the store is a walk. In each call it claims from one *window*
//! of the due messages, and moves to the next window when that one has nothing left to claim. Searches are
//! single statements again once all due messages fit into one window.
//!
//! Nothing here reads the store or a clock. [`windows`](super::windows) does that, and acts on each [`Next`].

use std::time::Duration;

use idem_core::store::__private::Walked;
use tokio::time::Instant;
use uuid::Uuid;

use crate::store::window_size::MAX_WINDOW;

/// The smallest number of messages in a window.
const MIN_WINDOW: u32 = 100;
/// An older walk ends with its next claimed message, so that a new walk finds what this one has skipped.
const MAX_AGE: Duration = Duration::from_mins(1);

/// A place in the order in which claims read messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// In microseconds since 1970.
    pub(super) due_at: i64,
    pub(super) seq: i64,
    pub(super) id: Uuid,
}

impl Position {
    /// Before all messages with this due time.
    fn start_of(due_at: i64) -> Self {
        Self { due_at, seq: i64::MIN, id: Uuid::nil() }
    }

    /// After all messages with this due time.
    fn end_of(due_at: i64) -> Self {
        Self { due_at, seq: i64::MAX, id: Uuid::max() }
    }
}

/// The messages after one position, up to and including another. A window lies within one due time, or ends
/// between two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) after: Position,
    pub(super) until: Position,
    /// The window reaches the present.
    is_last: bool,
}

impl Window {
    /// A window with as many messages as it may have, or a few less. `last` is the last one that fits.
    pub(super) fn up_to_message(after: Position, last: Position) -> Self {
        let until = if last.due_at == after.due_at { last } else { Position::end_of(last.due_at - 1) };
        Self { after, until, is_last: false }
    }

    /// The window of all remaining messages that are due at the store's time `now`.
    pub(super) fn up_to_now(after: Position, now: i64) -> Self {
        Self { after, until: Position::end_of(now), is_last: true }
    }

    pub(super) fn is_one_instant(self) -> bool {
        self.after.due_at == self.until.due_at
    }

    /// Returns the position after which the next window begins.
    fn start_of_next(self) -> Position {
        let due_at = self.until.due_at;
        if self.until == Position::end_of(due_at) { Position::start_of(due_at + 1) } else { self.until }
    }
}

/// What a claim in one window has found.
#[derive(Clone, Copy)]
pub(super) struct Claimed {
    pub(super) window: Window,
    /// The earliest due time of its messages. `None` if the window has nothing left to claim.
    pub(super) first_due_at: Option<i64>,
    /// The claim took so little time that the next window may be twice as large.
    pub(super) was_quick: bool,
    pub(super) ended: Instant,
}

/// What follows a claim.
#[derive(Clone, Copy, Debug)]
pub(super) enum Next {
    /// The next call continues this walk.
    Continue(Walk),
    /// The next search begins a new walk. The value says which messages that walk may skip.
    End(Option<Walked>),
    /// All due messages fit into one window, so the store needs no more walks.
    EndWithoutBacklog(Option<Walked>),
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Walk {
    began: Instant,
    /// `began_at` is the end of time until the store's clock has been read.
    walked: Walked,
    /// The present window begins after this position.
    pub(super) after: Position,
    /// The end of the present window, once a claim has found messages in it.
    until: Option<Position>,
    /// The number of messages in a new window.
    pub(super) size: u32,
    /// A claim has left order keys out, which may be free again.
    has_left_out_keys: bool,
}

impl Walk {
    pub(super) fn new(watermark: Option<i64>, size: u32, began: Instant) -> Self {
        Self {
            began,
            walked: Walked { watermark, began_at: i64::MAX, first: None, passed: 0 },
            after: Position::start_of(watermark.unwrap_or_default()),
            until: None,
            size,
            has_left_out_keys: false,
        }
    }

    /// Returns the rest of the present window, if its end is known.
    pub(super) fn known_window(&self) -> Option<Window> {
        self.until.map(|until| Window { after: self.after, until, is_last: false })
    }

    /// Notes a reading of the store's clock, in microseconds since 1970.
    pub(super) fn note_store_time(&mut self, now: i64) {
        self.walked.began_at = self.walked.began_at.min(now);
    }

    pub(super) fn note_left_out_keys(&mut self) {
        self.has_left_out_keys = true;
    }

    /// Decides what follows a claim.
    pub(super) fn step(mut self, claimed: Claimed) -> Next {
        let window = claimed.window;
        self.walked.first = self.walked.first.or(claimed.first_due_at);
        let has_skipped_messages = self.walked.watermark.is_some() || self.walked.passed > 0;
        match claimed.first_due_at {
            _ if window.is_last && !has_skipped_messages => Next::EndWithoutBacklog(self.findings()),
            // Among new messages, a transaction may still commit one at a position that the walk has passed.
            Some(first) if first >= self.walked.began_at => Next::End(self.findings()),
            Some(_) if claimed.ended.duration_since(self.began) >= MAX_AGE => Next::End(self.findings()),
            Some(first) => Next::Continue(self.in_same_window(window, first)),
            None if window.is_last => Next::End(self.findings()),
            None => Next::Continue(self.in_next_window(window, claimed.was_quick)),
        }
    }

    /// Returns the walk that follows a timeout: it is at the same position, with a smaller window.
    pub(super) fn with_smaller_window(self) -> Self {
        Self { size: (self.size / 4).max(MIN_WINDOW), until: None, ..self }
    }

    pub(super) fn has_smallest_window(&self) -> bool {
        self.size == MIN_WINDOW
    }

    fn in_same_window(mut self, window: Window, first_due_at: i64) -> Self {
        self.after = self.after.max(Position::start_of(first_due_at));
        // The last window grows with the clock, so its end is read again.
        self.until = (!window.is_last).then_some(window.until);
        self
    }

    fn in_next_window(mut self, window: Window, was_quick: bool) -> Self {
        self.after = window.start_of_next();
        self.until = None;
        self.walked.passed = self.walked.passed.saturating_add(self.size);
        if was_quick {
            self.size = (2 * self.size).min(MAX_WINDOW);
        }
        self
    }

    /// Returns what the walk has found out about the backlog, unless it has left a part of it out.
    fn findings(&self) -> Option<Walked> {
        (!self.has_left_out_keys).then_some(self.walked)
    }
}

#[cfg(test)]
mod tests;
