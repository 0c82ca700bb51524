//! Decides when a shared transaction starts, and which write sets it takes.
//!
//! A transaction pays one round trip for each statement of its members. So a near server is served best by few
//! large transactions, which save CPU, and a distant one by several small ones.

use std::{collections::VecDeque, time::Duration};

/// So many transactions start however few write sets wait. One sends while the other waits for its commit.
const USUAL: usize = 2;
/// So many start for statements that take [`MAX_WAIT`]. More would cost a busy service more CPU than they save
/// time.
const MOST_SMALL: usize = 8;
/// A transaction with so many round trips starts in any case.
pub(super) const FULL: usize = 32;
/// A write set that has waited for this long starts a transaction in any case.
pub(super) const MAX_WAIT: Duration = Duration::from_millis(5);

/// A write set, and the round trips that it counts as.
pub(super) struct Member<T> {
    pub(super) trips: usize,
    pub(super) value: T,
}

/// The write sets that wait, and the transactions that run.
pub(super) struct Queue<T> {
    waiting: VecDeque<Member<T>>,
    /// The number of write sets that have entered the queue so far.
    arrivals: usize,
    running: usize,
    /// Those of the running transactions that wait for their `BEGIN`, and will then take latecomers.
    opening: usize,
    /// The time of a statement. It follows the quickest ones, since the others have waited for a lock or the CPU.
    round_trip: Duration,
}

impl<T> Queue<T> {
    pub(super) fn new() -> Self {
        Self { waiting: VecDeque::new(), arrivals: 0, running: 0, opening: 0, round_trip: Duration::ZERO }
    }

    /// Returns the write set's number, for [`start_for`](Self::start_for).
    pub(super) fn push(&mut self, member: Member<T>) -> usize {
        self.waiting.push_back(member);
        self.arrivals = self.arrivals.wrapping_add(1);
        self.arrivals
    }

    /// Returns the members of a new transaction, if one is due.
    pub(super) fn start(&mut self) -> Option<Vec<Member<T>>> {
        let trips = trips(&self.waiting);
        let is_due = self.running < USUAL && self.opening == 0
            || self.running < MOST_SMALL && trips >= self.enough()
            || trips >= FULL;
        (is_due && !self.waiting.is_empty()).then(|| self.take_all())
    }

    /// Returns the members of a new transaction, if this write set still waits.
    pub(super) fn start_for(&mut self, number: usize) -> Option<Vec<Member<T>>> {
        (self.arrivals.wrapping_sub(number) < self.waiting.len()).then(|| self.take_all())
    }

    fn take_all(&mut self) -> Vec<Member<T>> {
        self.running += 1;
        self.opening += 1;
        self.waiting.drain(..).collect()
    }

    /// Notes that the transaction of these members has begun, and returns the latecomers that it has room for.
    pub(super) fn begun(&mut self, members: &[Member<T>]) -> Vec<Member<T>> {
        self.opening -= 1;
        let (mut room, mut late) = (self.enough().saturating_sub(trips(members)), Vec::new());
        while let Some(member) = self.waiting.pop_front_if(|member| member.trips <= room) {
            room -= member.trips;
            late.push(member);
        }
        late
    }

    pub(super) fn ended(&mut self, has_begun: bool) {
        self.running -= 1;
        self.opening -= usize::from(!has_begun);
    }

    /// Learns from the quickest statement of a transaction. The estimate falls at once, and rises slowly.
    pub(super) fn learn(&mut self, quickest: Duration) {
        self.round_trip = quickest.min(self.round_trip * 9 / 8 + Duration::from_micros(10));
    }

    /// Returns to few transactions, because more would only wait for each other: for a row, or for a connection.
    pub(super) fn back_off(&mut self) {
        self.round_trip = Duration::ZERO;
    }

    /// The round trips that take as long as a write set would wait for a transaction.
    fn enough(&self) -> usize {
        let fitting = MAX_WAIT.as_nanos() / self.round_trip.as_nanos().max(1);
        usize::try_from(fitting).unwrap_or(FULL).clamp(2, FULL)
    }
}

fn trips<'m, T: 'm>(members: impl IntoIterator<Item = &'m Member<T>>) -> usize {
    members.into_iter().map(|member| member.trips).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(round_trip_micros: u64) -> Queue<()> {
        let mut queue = Queue::new();
        for _ in 0..100 {
            queue.learn(Duration::from_micros(round_trip_micros));
        }
        queue
    }

    fn push(queue: &mut Queue<()>) -> usize {
        queue.push(Member { trips: 1, value: () })
    }

    /// The sizes of the transactions, if so many write sets arrive before the first `BEGIN` returns.
    fn sizes(queue: &mut Queue<()>, arrivals: usize) -> Vec<usize> {
        let arrive = |_| {
            push(queue);
            queue.start()
        };
        let started: Vec<_> = (0..arrivals).filter_map(arrive).collect();
        started.iter().map(|members| members.len() + queue.begun(members).len()).collect()
    }

    #[test]
    fn a_lone_write_set_starts_at_once() {
        for round_trip in [0, 100, 1200, 20_000] {
            assert_eq!(sizes(&mut queue(round_trip), 1), [1]);
        }
    }

    #[test]
    fn a_crowd_shares_one_transaction_of_a_near_server() {
        assert_eq!(sizes(&mut queue(100), 20), [20]);
    }

    #[test]
    fn a_crowd_is_divided_for_a_distant_server() {
        assert_eq!(sizes(&mut queue(1200), 20), [4; 5]);
    }

    #[test]
    fn a_large_crowd_gets_only_some_small_transactions() {
        assert_eq!(sizes(&mut queue(1200), 96), [4, 4, 4, 4, 4, 4, 4, 4, 32, 32]);
    }

    #[test]
    fn one_slow_statement_divides_no_crowd() {
        let mut queue = queue(100);
        queue.learn(Duration::from_millis(50));
        assert_eq!(sizes(&mut queue, 20), [20]);
    }

    #[test]
    fn a_failure_ends_the_dividing() {
        let mut queue = queue(1200);
        queue.back_off();
        assert_eq!(sizes(&mut queue, 20), [20]);
    }

    #[test]
    fn a_begin_that_hangs_or_fails_holds_nobody_for_good() {
        let mut queue = queue(100);
        let first = push(&mut queue);
        assert!(queue.start().is_some());
        let second = push(&mut queue);
        assert!(queue.start().is_none() && queue.start_for(first).is_none());
        assert!(queue.start_for(second).is_some());
        queue.ended(false);
        queue.ended(false);
        assert_eq!(sizes(&mut queue, 1), [1]);
    }
}
