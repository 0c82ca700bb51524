//! Grows and shrinks the store's set of connections, and replaces those that are broken or old.

use std::{mem, sync::Weak, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::{Sessions, Shared, State, own::Own};
use crate::connection::Failure;

/// One connection takes a group while the other waits for its commit. More connections would only make the groups smaller.
const USUAL: usize = 2;

/// After a call has waited for this long, the store opens another connection. While the pool has no free place, one of
/// them is closed in each of these spans, and its place goes to the next in the pool's queue.
pub(super) const STRAIN: Duration = Duration::from_millis(100);

/// After the last such wait, additional connections stay for this long, unless the pool needs their places. Otherwise calls that
/// come in waves would cause a login each.
const KEPT_FOR: Duration = Duration::from_secs(5);

impl Sessions {
    /// Opens a connection, in the place of an old one if there is one.
    pub(super) fn opened(&self, old: Option<Own>) {
        let opened = Err(Failure::unsent(sqlx::Error::PoolClosed));
        let mut opening = Opening { sessions: self.clone(), arrivals: self.0.state().arrivals, opened };
        self.runtime().spawn(async move {
            opening.opened = opening.sessions.0.opener.open(old.map(|own| own.place)).await;
            drop(opening);
        });
    }

    fn abandon(&self, mut own: Own) {
        let sessions = self.clone();
        self.runtime().spawn(async move {
            sessions.server().outwait(&mut own.place, own.started).await;
            drop(own);
            sessions.0.state().abandoned -= 1;
        });
    }

    /// Takes a connection back.
    pub(super) fn release(&self, own: Own) {
        let shared = &self.0;
        let mut state = shared.state();
        if !own.is_ready {
            state.broken = Some(Instant::now());
        }
        let is_additional = state.open - state.opening > shared.usual() && !shared.keeps_additional(&state);
        let is_due = |since: Option<Instant>| since.is_none_or(|since| since.elapsed() >= STRAIN);
        let is_spare = is_due(state.returned) && (state.waiting.is_empty() || self.server().is_busy());
        if own.is_awaited && self.server().standby.is_synchronous() {
            state.open -= 1;
            state.abandoned += 1;
            drop(state);
            self.abandon(own);
        } else if is_additional && (state.idle.len() >= shared.usual() || is_spare) || state.is_closed {
            state.open -= 1;
            state.returned = Some(Instant::now());
        } else if own.is_ready && own.opened.elapsed() < shared.opener.lifetime() {
            state.idle.push(own);
            drop(state);
            self.serve(false);
        } else {
            state.opening += 1;
            drop(state);
            self.opened(Some(own));
        }
    }
}

impl Shared {
    pub(super) fn keeps_additional(&self, state: &State) -> bool {
        state.strained.is_some_and(|at| at.elapsed() < KEPT_FOR) && !self.opener.server.is_busy()
    }

    pub(super) fn usual(&self) -> usize {
        usual(self.most, self.has_groups())
    }
}

/// Closes the additional connections that are idle, once they are no longer kept. The others are closed when they come back.
pub(super) async fn close_additional(shared: Weak<Shared>) {
    loop {
        sleep_until(Instant::now() + STRAIN).await;
        let Some(shared) = shared.upgrade() else { return };
        let mut state = shared.state();
        if shared.keeps_additional(&state) {
            continue;
        }
        while state.open - state.opening > shared.usual() && state.idle.pop().is_some() {
            state.open -= 1;
        }
        state.strained = None;
        return;
    }
}

/// The number of connections while no call waits long. Without groups, each call needs a connection for itself.
pub(super) fn usual(most: usize, has_groups: bool) -> usize {
    if has_groups { USUAL.min(most / 2) } else { most / 2 }.max(1)
}

/// A connection that is being opened. If its task ends early, the connection does not count any more.
struct Opening {
    sessions: Sessions,
    /// The number of calls that had arrived before.
    arrivals: u64,
    opened: Result<Own, Failure>,
}

impl Drop for Opening {
    fn drop(&mut self) {
        let failure = Failure::unsent(sqlx::Error::PoolClosed);
        let mut state = self.sessions.0.state();
        state.opening -= 1;
        match mem::replace(&mut self.opened, Err(failure)) {
            Ok(own)
                if !state.is_closed
                    && (state.open <= self.sessions.0.usual()
                        || !state.waiting.is_empty()
                        || self.sessions.0.keeps_additional(&state)) =>
            {
                state.idle.push(own);
                drop(state);
                self.sessions.serve(false);
            }
            Ok(_) => state.open -= 1,
            Err(failure) => {
                state.open -= 1;
                // No connection is left that could serve the calls. Those that came later have a try of their own.
                if state.open == state.opening {
                    let earlier = state.waiting.extract_if(.., |(_, number), _| *number < self.arrivals);
                    for (_, waiting) in earlier {
                        drop(waiting.send(Err(failure.clone())));
                    }
                    drop(state);
                    self.sessions.serve(false);
                }
            }
        }
    }
}
