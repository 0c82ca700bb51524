//! The priority queue in which calls wait for one of the store's own connections.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::{
    Sessions,
    checkout::Session,
    size::{STRAIN, close_additional},
};
use crate::connection::{Failure, Queue, Turn};

impl Sessions {
    /// How long a call may wait for its turn. After this time nothing was sent. An end and a mark keep their place.
    pub(crate) fn patience(&self, turn: Turn) -> Duration {
        match turn {
            Turn::End | Turn::Mark => Duration::MAX,
            Turn::Other => self.call_timeout() * 2,
            // By default the engine drops a claim after twice the timeout. It has to be answered by then.
            Turn::Ungrouped | Turn::Claim => self.call_timeout() * 3 / 2,
        }
    }

    /// Waits for a connection. `since` is the moment at which the call began to wait.
    pub(crate) async fn enter(&self, turn: Turn, since: Instant) -> Result<Session, Failure> {
        loop {
            let mut session = self.next(turn, since).await?;
            if session.is_alive().await {
                return Ok(session);
            }
            if since.elapsed() >= self.patience(turn) {
                return Err(Failure::unsent(sqlx::Error::PoolTimedOut));
            }
        }
    }

    async fn next(&self, turn: Turn, since: Instant) -> Result<Session, Failure> {
        let (tell, mut told) = oneshot::channel();
        {
            let mut state = self.0.state();
            if state.is_closed {
                return Err(Failure::unsent(sqlx::Error::PoolClosed));
            }
            // During an outage, no connection comes to take away the calls that have given up.
            if state.arrivals.is_multiple_of(1024) {
                state.waiting.retain(|_, waiting| !waiting.is_closed());
            }
            let number = state.arrivals;
            state.arrivals += 1;
            state.waiting.insert((turn, number), tell);
        }
        loop {
            self.serve(since.elapsed() >= STRAIN);
            match timeout(STRAIN, &mut told).await {
                Ok(Ok(answer)) => return answer,
                Ok(Err(_)) => return Err(Failure::unsent(sqlx::Error::PoolClosed)),
                Err(_) if since.elapsed() >= self.patience(turn) => {
                    return Err(Failure::unsent(sqlx::Error::PoolTimedOut));
                }
                Err(_) => {}
            }
        }
    }

    /// Gives idle connections to the calls that wait, and opens another one if there are too few.
    pub(super) fn serve(&self, is_strained: bool) {
        let last = if self.0.overload.backpressure.is_on(&Queue::Pool) { Turn::Other } else { Turn::Claim };
        let mut state = self.0.state();
        while let Some(own) = state.idle.pop() {
            let Some(waiting) = state.waiting.first_entry().filter(|first| first.key().0 <= last) else {
                state.idle.push(own);
                return;
            };
            // A caller that has gone away does not take the connection.
            if let Err(Ok(mut session)) =
                waiting.remove().send(Ok(Session { sessions: self.clone(), own: Some(own) }))
            {
                state.idle.extend(session.own.take());
            }
        }
        let is_short = state.open < self.0.usual() || is_strained && state.opening == 0;
        // A quarter of the pool stays for transactions.
        let has_room = state.open + state.abandoned < self.0.most - self.0.most / 4;
        if is_short && has_room && state.waiting.first_key_value().is_some_and(|((turn, _), _)| *turn <= last)
        {
            state.open += 1;
            state.opening += 1;
            let is_first = state.open > self.0.usual() && state.strained.replace(Instant::now()).is_none();
            drop(state);
            if is_first {
                self.runtime().spawn(close_additional(Arc::downgrade(&self.0)));
            }
            self.opened(None);
        }
    }
}
