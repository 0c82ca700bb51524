//! What a worker has seen of operations, and their records do not say.

use std::{
    collections::{HashMap, HashSet},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    admin::Stuck,
    store::{Fence, OperationId},
};

/// How long an operation that is not listed is remembered: for longer than a lease takes to end.
const UNLISTED: Duration = Duration::from_mins(15);

#[derive(Default)]
pub(super) struct Memory(Mutex<HashMap<OperationId, Seen>>);

struct Seen {
    at: Instant,
    was_stopped: bool,
    /// The fencing token of its last run here that has returned, and the deaths before that run. While the store is
    /// away, a run cannot take its own count back.
    returned: Option<(u64, u32)>,
}

impl Memory {
    /// Notes the stopped operations of a list, and forgets those that have gone.
    pub(super) fn note_list(&self, stuck: &[Stuck]) {
        for stuck in stuck.iter().filter(|stuck| stuck.is_stopped()) {
            self.note_stop(stuck.operation);
        }
        let listed: HashSet<_> = stuck.iter().map(|stuck| stuck.operation).collect();
        self.all().retain(|operation, seen| listed.contains(operation) || seen.at.elapsed() < UNLISTED);
    }

    pub(super) fn note_stop(&self, operation: OperationId) {
        self.change(operation, |seen| seen.was_stopped = true);
    }

    /// Returns whether somebody has lifted its stop since the last try, so that it need not wait.
    pub(super) fn is_given_back(&self, stuck: &Stuck) -> bool {
        !stuck.in_doubt
            && !stuck.is_blocked()
            && self.all().get(&stuck.operation).is_some_and(|it| it.was_stopped)
    }

    pub(super) fn note_try(&self, operation: OperationId) {
        self.all().entry(operation).and_modify(|seen| seen.was_stopped = false);
    }

    pub(super) fn note_return(&self, fence: Fence, deaths: u32) {
        self.change(fence.operation, |seen| seen.returned = Some((fence.token, deaths)));
    }

    /// Returns the deaths before the run with this token, if that has returned.
    pub(super) fn returned(&self, operation: OperationId, token: u64) -> Option<u32> {
        self.all().get(&operation)?.returned.filter(|(last, _)| *last == token).map(|(_, deaths)| deaths)
    }

    fn change(&self, operation: OperationId, change: impl FnOnce(&mut Seen)) {
        let (at, mut all) = (Instant::now(), self.all());
        let seen = all.entry(operation).or_insert(Seen { at, was_stopped: false, returned: None });
        seen.at = at;
        change(seen);
    }

    fn all(&self) -> MutexGuard<'_, HashMap<OperationId, Seen>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
