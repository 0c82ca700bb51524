//! Notices commits of the handler's own, so that the process can be killed after each of them.
//!
//! The tables are read before each poll of the handler, and a poll may do only one step of I/O.

use std::{
    future::poll_fn,
    sync::Mutex,
    task::{Poll, ready},
};

use tokio::task::coop;

use crate::{harness::Tables, panics::lock};

pub(super) struct Writes {
    tables: Tables,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last: Option<Vec<(String, String)>>,
    /// The commits of steps and of the response that have begun, and those that have ended.
    begun: usize,
    ended: usize,
    polls: usize,
}

impl Writes {
    pub(super) fn new(tables: Tables) -> Self {
        Self { tables, state: Mutex::default() }
    }

    /// Returns a table that has changed since the last call, unless a commit of the operation may be the cause.
    pub(super) async fn changed(&self) -> Option<String> {
        let ended = lock(&self.state).ended;
        if lock(&self.state).begun != ended {
            return None;
        }
        let now = (self.tables)().await?;
        let mut state = lock(&self.state);
        if state.begun != ended {
            return None;
        }
        let last = state.last.replace(now.clone())?;
        now.into_iter().find(|table| !last.contains(table)).map(|(name, _)| name)
    }

    /// Like [`changed`](Self::changed), from inside the handler's poll. It counts as a commit meanwhile, because
    /// the look before the next poll would otherwise wait for its connection.
    pub(super) async fn changed_before_commit(&self) -> Option<String> {
        let begun = {
            let mut state = lock(&self.state);
            (state.begun == state.ended).then(|| state.begun += 1)?;
            state.begun
        };
        let now = (self.tables)().await;
        let mut state = lock(&self.state);
        state.ended += 1;
        let now = now.filter(|_| state.begun == begun)?;
        let last = state.last.replace(now.clone())?;
        now.into_iter().find(|table| !last.contains(table)).map(|(name, _)| name)
    }

    /// Leaves one unit of tokio's budget for the next poll. A quick server could otherwise answer several
    /// statements within it.
    pub(super) async fn throttle(&self) {
        // A future that needs two units in one poll must not starve.
        if lock(&self.state).polls == 2_000 {
            return;
        }
        lock(&self.state).polls += 1;
        poll_fn(|context| {
            // Bounded, because a task may have no budget at all.
            for _ in 0..1_024 {
                let unit = ready!(coop::poll_proceed(context));
                if !coop::has_budget_remaining() {
                    break; // dropping the unit gives it back
                }
                unit.made_progress();
            }
            Poll::Ready(())
        })
        .await;
    }

    /// Runs a commit of the operation, whose rows do not count. Also returns the tables that it has changed.
    pub(super) async fn without<T>(&self, commit: impl Future<Output = T>) -> (T, Vec<String>) {
        lock(&self.state).begun += 1;
        let committed = commit.await;
        let now = (self.tables)().await;
        let mut state = lock(&self.state);
        let is_changed =
            |table: &&(String, String)| state.last.as_ref().is_some_and(|last| !last.contains(table));
        let changed = now.iter().flatten().filter(is_changed).map(|(name, _)| name.clone()).collect();
        (state.last, state.ended) = (now, state.ended + 1);
        (committed, changed)
    }
}
