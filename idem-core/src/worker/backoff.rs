//! The pauses of a lane's operations that have failed in this process.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use tokio::time::Instant;
use uuid::Uuid;

use super::turns::Due;
use crate::{KeyId, admin::Stuck, store::OperationId};

/// The shortest pause between two questions about a new doubt, since passes can follow each other at once.
const SHORTEST_PAUSE: Duration = Duration::from_secs(1);
/// The pause after the first failure of an operation, which doubles up to [`LONGEST_PAUSE`].
const FIRST_PAUSE: Duration = Duration::from_mins(1);
/// After this time, an operation only waits for [its turn](super::turns).
const LONGEST_PAUSE: Duration = Duration::from_mins(5);

#[derive(Default)]
pub(super) struct Backoff {
    failures: HashMap<Name, Failure>,
    /// The whole lane waits so long, after it has skipped the rest of a list without a success.
    pub(super) rests_until: Option<Instant>,
}

struct Failure {
    at: Instant,
    pause: Duration,
}

impl Backoff {
    pub(super) fn len(&self) -> usize {
        self.failures.len()
    }

    pub(super) fn forget(&mut self, stuck: &Stuck) {
        self.failures.remove(&name(stuck));
    }

    pub(super) fn postpone(&mut self, stuck: &Stuck, is_early: bool) {
        let last = self.failures.get(&name(stuck));
        let pause = if is_early && stuck.in_doubt {
            // A client waits, and the provider may show the call a moment later.
            (stuck.stuck_for / 2).max(SHORTEST_PAUSE)
        } else {
            last.map_or(FIRST_PAUSE, |failure| (failure.pause * 2).min(LONGEST_PAUSE))
        };
        self.failures.insert(name(stuck), Failure { at: Instant::now(), pause });
    }

    /// Returns the operations whose pause is over, from a random offset on, because other processes have the
    /// same list. `tries_write` says whether a failed try usually writes to its record.
    pub(super) fn due(&mut self, mut stuck: Vec<Stuck>, tries_write: bool) -> Vec<Due> {
        let listed: HashSet<_> = stuck.iter().map(|it| it.operation).collect();
        // An operation is not listed during a try and the grace period after it, so its backoff is kept for a
        // while.
        self.failures.retain(|(_, operation, _), failure| {
            failure.at.elapsed() < failure.pause * 3 || listed.contains(operation)
        });
        stuck.retain(|it| {
            self.failures.get(&name(it)).is_none_or(|failure| failure.at.elapsed() >= failure.pause)
        });
        let offset = Uuid::new_v4().as_u128() % (stuck.len().max(1) as u128);
        stuck.rotate_left(usize::try_from(offset).unwrap_or_default());

        // The store knows the tries of all processes, but only those that have written. A try that fails
        // without a write would stay at the head of each process's first list, which may be its only one.
        let trusts_store = tries_write && !self.failures.is_empty();
        let due = stuck.into_iter().map(|stuck| {
            let failure = self.failures.get(&name(&stuck));
            let by_process = failure.map_or(Duration::MAX, |failure| failure.at.elapsed());
            let waited = if trusts_store { by_process.min(stuck.stuck_for) } else { by_process };
            Due { stuck, waited, has_failed: failure.is_some() }
        });
        due.collect()
    }
}

/// An operation, and whether it is in doubt. The questions about a blocked one must not delay that about its doubt.
type Name = (KeyId, OperationId, bool);

fn name(stuck: &Stuck) -> Name {
    (stuck.id.clone(), stuck.operation, stuck.in_doubt)
}
