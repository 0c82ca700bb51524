//! The order in which a lane tries its operations.
//!
//! A lane skips the rest of its list after a few failures, so in a long list the order decides how long an
//! operation waits. Three queues take turns. None has a fixed priority, because any of them may be full of
//! operations that fail. An operation may stand in several queues, and is tried once.

use std::{cmp::Reverse, collections::VecDeque, time::Duration};

use crate::{
    admin::Stuck,
    journal::{Point, PointName},
};

/// An operation whose pause is over.
pub(super) struct Due {
    pub(super) stuck: Stuck,
    /// The time since its last try.
    pub(super) waited: Duration,
    /// Whether a try of this process has failed.
    pub(super) has_failed: bool,
}

#[derive(Clone, Copy)]
pub(super) enum QueueName {
    /// The operations without an open call, which include all that a decision has just settled.
    Settled,
    /// All operations, the longest waiting first. This bounds the wait of each.
    Longest,
    /// The operations that have not failed in this process, the newest first.
    New,
}

pub(super) struct Turns {
    /// Each is taken out when its turn comes.
    untried: Vec<Option<Stuck>>,
    settled: Queue,
    longest: Queue,
    new: Queue,
}

struct Queue {
    /// Indices into `Turns::untried`.
    waiting: VecDeque<usize>,
    /// The tries that have failed or are under way.
    spent: usize,
}

impl Queue {
    fn of(indices: impl Iterator<Item = usize>) -> Self {
        Self { waiting: indices.collect(), spent: 0 }
    }
}

impl Turns {
    /// Operations that have waited equally long keep their order.
    pub(super) fn new(mut due: Vec<Due>) -> Self {
        due.sort_by_key(|it| Reverse(it.waited));
        let all = || due.iter().enumerate();
        let settled =
            all().filter(|(_, it)| it.stuck.name().and_then(PointName::unheld) == Some(Point::Settled));
        let mut new: Vec<_> = all().filter(|(_, it)| !it.has_failed).collect();
        // Each run writes to the record, so a low version also means that no other process has run it.
        new.sort_by_key(|(_, it)| (it.stuck.version, it.stuck.stuck_for));
        Self {
            settled: Queue::of(settled.map(|(index, _)| index)),
            longest: Queue::of(0..due.len()),
            new: Queue::of(new.into_iter().map(|(index, _)| index)),
            untried: due.into_iter().map(|it| Some(it.stuck)).collect(),
        }
    }

    /// Takes the next operation from the queue that has spent the fewest tries.
    pub(super) fn take(&mut self) -> Option<(QueueName, Stuck)> {
        loop {
            let queues = [
                (QueueName::Settled, &mut self.settled),
                (QueueName::Longest, &mut self.longest),
                (QueueName::New, &mut self.new),
            ];
            let waiting = queues.into_iter().filter(|(_, queue)| !queue.waiting.is_empty());
            let (name, queue) = waiting.min_by_key(|(_, queue)| queue.spent)?;
            let index = queue.waiting.pop_front()?;
            if let Some(stuck) = self.untried.get_mut(index).and_then(Option::take) {
                queue.spent += 1;
                return Some((name, stuck));
            }
        }
    }

    /// Gives a queue back a try that has not failed, so that a queue whose tries succeed goes on at full speed.
    pub(super) fn refund(&mut self, name: QueueName) {
        let queue = match name {
            QueueName::Settled => &mut self.settled,
            QueueName::Longest => &mut self.longest,
            QueueName::New => &mut self.new,
        };
        queue.spent -= 1;
    }
}
