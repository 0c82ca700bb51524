//! Backpressure: measures how long transactions have waited to begin, so that new claims can be held back.
//!
//! A slow queue stops only those operations that would wait in the same queue after their effect.

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use idem_core::Scope;
use tokio::time::Instant;

/// A set of transactions that wait for the same thing.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Queue {
    /// All transactions that wait for a connection of the application's pool.
    Pool,
    /// The transactions of a scope that wait for the bulkhead, or that could not begin and try again.
    Scope(Scope),
    /// The transactions that one route's handler begins on another driver's pool.
    Route(u64),
}

/// For each queue, the moments at which its transactions began to wait, in the order of arrival.
type Queues = HashMap<Queue, BTreeMap<u64, Instant>>;

pub(crate) struct Backpressure {
    /// A queue has backpressure while its oldest transaction has waited for this long.
    threshold: Duration,
    queues: Mutex<Queues>,
}

impl Backpressure {
    pub(super) fn new(threshold: Duration) -> Self {
        Self { threshold, queues: Mutex::default() }
    }

    /// Counts a transaction as waiting in this queue until the returned value is dropped.
    pub(crate) fn enqueue(&self, queue: Queue) -> Waiter<'_> {
        let mut queues = self.queues();
        let waiting = queues.entry(queue.clone()).or_default();
        let number = waiting.last_key_value().map_or(0, |(last, _)| last + 1);
        waiting.insert(number, Instant::now());
        Waiter { backpressure: self, queue, number }
    }

    /// Whether the oldest transaction of this queue has waited so long that new claims have to be held back.
    pub(crate) fn is_on(&self, queue: &Queue) -> bool {
        let queues = self.queues();
        let oldest = queues.get(queue).and_then(BTreeMap::first_key_value);
        oldest.is_some_and(|(_, since)| since.elapsed() >= self.threshold)
    }

    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A transaction that waits in a queue.
pub(crate) struct Waiter<'b> {
    backpressure: &'b Backpressure,
    queue: Queue,
    number: u64,
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let mut queues = self.backpressure.queues();
        if let Some(waiting) = queues.get_mut(&self.queue) {
            waiting.remove(&self.number);
            if waiting.is_empty() {
                queues.remove(&self.queue);
            }
        }
    }
}
