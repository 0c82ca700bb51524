//! Grows and shrinks the store's set of connections, and replaces those that are broken or old.
//!
//! The *base size* is the number of connections while no call waits long. An *additional* connection is one
//! above the base size.

use std::{mem, sync::Weak, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::{Connections, Shared, State, own::OwnConnection};
use crate::connection::Failure;

/// The base size of a store that sends batches. One connection sends a batch while the other waits for its
/// commit, and more would only make the batches smaller.
const BASE_SIZE: usize = 2;

/// After a call has waited for this long, the store opens an additional connection. While the application's
/// pool has no free slot, the store closes one additional connection in each such interval, and the slot goes
/// to the next caller that waits for that pool.
pub(super) const LONG_WAIT: Duration = Duration::from_millis(100);

/// After the last long wait, additional connections stay for this long, unless the application's pool needs
/// their slots. Otherwise each wave of calls would cause a new login.
const KEEP_ADDITIONAL_FOR: Duration = Duration::from_secs(5);

impl Connections {
    /// Opens a connection in a task. If there is an `old` connection, the new one takes its slot.
    pub(super) fn start_opening(&self, old: Option<OwnConnection>) {
        let opened = Err(Failure::unsent(sqlx::Error::PoolClosed));
        let mut opening = Opening { connections: self.clone(), arrivals: self.0.state().arrivals, opened };
        self.runtime().spawn(async move {
            opening.opened = opening.connections.0.opener.open(old).await;
            drop(opening);
        });
    }

    /// Keeps the slot of a connection whose commit may wait for a standby, until that wait is over.
    fn abandon(&self, mut own: OwnConnection) {
        let connections = self.clone();
        self.runtime().spawn(async move {
            connections.server().wait_out_standby(&mut own.slot, own.started).await;
            drop(own);
            connections.0.state().abandoned -= 1;
        });
    }

    /// Takes a connection back from a call, and keeps, replaces or closes it.
    pub(super) fn release(&self, own: OwnConnection) {
        let shared = &self.0;
        let mut state = shared.state();
        if !own.is_ready {
            state.last_broken = Some(Instant::now());
        }
        let is_additional =
            state.open - state.opening > shared.base_size() && !shared.keeps_additional(&state);
        let is_due = |since: Option<Instant>| since.is_none_or(|since| since.elapsed() >= LONG_WAIT);
        let is_spare = is_due(state.last_returned) && (state.waiting.is_empty() || self.server().is_busy());
        if own.may_be_running && self.server().standby.is_synchronous() {
            state.open -= 1;
            state.abandoned += 1;
            drop(state);
            self.abandon(own);
        } else if is_additional && (state.idle.len() >= shared.base_size() || is_spare) || state.is_closed {
            state.open -= 1;
            state.last_returned = Some(Instant::now());
        } else if own.is_ready && own.opened.elapsed() < shared.opener.lifetime() {
            state.idle.push(own);
            drop(state);
            self.serve(false);
        } else {
            state.opening += 1;
            drop(state);
            self.start_opening(Some(own));
        }
    }
}

impl Shared {
    pub(super) fn keeps_additional(&self, state: &State) -> bool {
        state.last_long_wait.is_some_and(|at| at.elapsed() < KEEP_ADDITIONAL_FOR)
            && !self.opener.server.is_busy()
    }

    pub(super) fn base_size(&self) -> usize {
        base_size(self.pool_size, self.has_batches())
    }
}

/// Closes the idle additional connections once they are no longer needed. Busy ones are closed when their
/// calls return them.
pub(super) async fn close_additional(shared: Weak<Shared>) {
    loop {
        sleep_until(Instant::now() + LONG_WAIT).await;
        let Some(shared) = shared.upgrade() else { return };
        let mut state = shared.state();
        if shared.keeps_additional(&state) {
            continue;
        }
        while state.open - state.opening > shared.base_size() && state.idle.pop().is_some() {
            state.open -= 1;
        }
        state.last_long_wait = None;
        return;
    }
}

/// The number of connections while no call waits long. Without batches, each call needs a connection for
/// itself.
pub(super) fn base_size(pool_size: usize, has_batches: bool) -> usize {
    if has_batches { BASE_SIZE.min(pool_size / 2) } else { pool_size / 2 }.max(1)
}

/// A connection that is being opened. If its task ends early, the connection does not count any more.
struct Opening {
    connections: Connections,
    /// The number of calls that had entered the queue when the opening began.
    arrivals: u64,
    opened: Result<OwnConnection, Failure>,
}

impl Drop for Opening {
    fn drop(&mut self) {
        let failure = Failure::unsent(sqlx::Error::PoolClosed);
        let mut state = self.connections.0.state();
        state.opening -= 1;
        match mem::replace(&mut self.opened, Err(failure)) {
            Ok(own)
                if !state.is_closed
                    && (state.open <= self.connections.0.base_size()
                        || !state.waiting.is_empty()
                        || self.connections.0.keeps_additional(&state)) =>
            {
                state.idle.push(own);
                drop(state);
                self.connections.serve(false);
            }
            Ok(_) => state.open -= 1,
            Err(failure) => {
                state.open -= 1;
                // No connection is left that could serve the calls. Calls that arrived during this attempt
                // get another attempt.
                if state.open == state.opening {
                    let earlier = state.waiting.extract_if(.., |(_, number), _| *number < self.arrivals);
                    for (_, waiting) in earlier {
                        drop(waiting.send(Err(failure.clone())));
                    }
                    drop(state);
                    self.connections.serve(false);
                }
            }
        }
    }
}
