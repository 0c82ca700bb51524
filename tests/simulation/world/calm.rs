//! The time after the last event, in which everything has to come to rest.

use std::time::Duration;

use super::World;
use crate::{
    facts::{Key, Told},
    features::Feature as F,
    judge::{Backlog, Rest},
    provider::WINDOW,
    story::{Entry, Event, LATE_DEADLINE, PROCESSES, Routes, What},
};

/// Longer than a lease with the worker's grace, and than the worker's longest pause.
pub(super) const ROUND: Duration = Duration::from_mins(6);
/// The time between the rounds while a late deadline comes nearer.
const STRIDE: Duration = Duration::from_hours(4);
const MOST_ROUNDS: usize = 100;
/// How often the operator and the clients come back. Each time ends at least one doubt of each operation.
const VISITS: usize = 8;

impl World<'_> {
    pub(super) fn calm_down(&mut self) {
        self.say("The faults end, and the clients stay away.");
        self.outside.facts().is_calm = true;
        self.restore_keys();
        // The other process gets the time to take over from a frozen one.
        for round in 0..2 * PROCESSES {
            if self.next_thaw().is_some() {
                self.wait(ROUND);
                self.event(&Event::calm(What::Work, round % PROCESSES));
            }
        }
        while let Some(left) = self.next_thaw() {
            self.wait(left);
        }
        if self.story.on.has(F::LateDeadlines) {
            self.pass_deadlines();
        }
        let backlog = self.come_to_rest();
        self.note_failures(&backlog);
        self.judge.without_people(&mut self.outside.facts(), &backlog, &self.releases);

        self.outside.facts().is_repaired = true;
        self.say("The release is repaired, the operator goes through the list, and the clients come back.");
        for process in 0..PROCESSES {
            if self.releases[process].routes != Routes::Wrapped {
                self.event(&Event::calm(What::Deploy(Routes::Wrapped), process));
            }
        }
        let mut waiting: Vec<_> = self.outside.facts().keys.keys().copied().collect();
        for _ in 0..VISITS {
            self.event(&Event::calm(What::Decide, 0));
            for key in &waiting {
                self.ask(*key, &Event::calm(What::Ask(key.purchase), 0));
                self.send(*key, &Event::calm(What::Send(key.purchase), 0));
            }
            let backlog = self.come_to_rest();
            let (rows, facts) = (self.rows(), self.outside.facts());
            waiting.retain(|key| facts.may_use(*key) && self.judge.is_owed_an_end(&facts, &rows, *key));
            if waiting.is_empty() && backlog.0.keys().all(|key| self.judge.never_ends(&facts, *key)) {
                break;
            }
        }
        let backlog = self.backlog();
        self.judge.at_the_end(&mut self.outside.facts(), &waiting, &backlog);
    }

    /// A keyed call that begins just before its deadline stays open for its window.
    fn pass_deadlines(&mut self) {
        self.come_to_rest();
        let end = self.outside.facts().now + LATE_DEADLINE + WINDOW + 2 * STRIDE;
        while self.outside.facts().now < end && self.backlog().0.keys().any(|key| key.purchase == 0) {
            self.event(&Event::calm(What::Wait(STRIDE), 0));
            for round in 0..2 * PROCESSES {
                self.event(&Event::calm(What::Work, round % PROCESSES));
                self.wait(ROUND);
            }
        }
        let (rows, backlog) = (self.rows(), self.backlog());
        if self.releases.iter().all(|release| release.routes == Routes::Wrapped) {
            self.judge.after_deadlines(&mut self.outside.facts(), &rows, &backlog);
        }
    }

    /// Lets worker, broker and relay work in rounds, until nothing is left or nothing changes any more.
    fn come_to_rest(&mut self) -> Backlog {
        self.empty_queue();
        let mut rest = Rest::default();
        for round in 0..MOST_ROUNDS {
            let process = round % PROCESSES;
            if self.has_unpublished() {
                self.event(&Event::calm(What::Relay, process));
            }
            let was_busy = self.is_busy();
            self.wait(ROUND);
            let (before, redelivered) = (self.backlog(), self.unacknowledged());
            let is_done = before.0.is_empty() && redelivered.is_empty() || rest.is_reached() && !was_busy;
            if is_done && !self.is_busy() && !self.has_unpublished() {
                break;
            }
            self.event(&Event::calm(What::Work, process));
            if self.story.on.has(F::TwoServices) {
                self.event(&Event::calm(What::Work, 1 - process));
            }
            for key in redelivered {
                self.send(key, &Event::calm(What::Send(key.purchase), process));
            }
            let (after, rows) = (self.backlog(), self.rows());
            rest.watch(&self.outside.facts(), &rows, [before, after]);
        }
        let rows = self.rows();
        self.judge.at_rest(&mut self.outside.facts(), &rows, &rest);
        let backlog = self.backlog();
        let listed = self.listed();
        // The real clock goes on between the reads, and may end a lease.
        if backlog == self.backlog() {
            self.judge.compare_list(&mut self.outside.facts(), &backlog, &listed);
        }
        backlog
    }

    fn has_unpublished(&self) -> bool {
        self.rows().iter().any(|row| !self.outside.facts().published.values().any(|message| message == row))
    }

    fn unacknowledged(&self) -> Vec<Key> {
        let facts = self.outside.facts();
        let waits = |key: &Key| {
            self.story.purchases[key.purchase].entry == Entry::Consumer
                && !facts.keys[key].told.contains(&Told::Acknowledged)
                && facts.may_use(*key)
        };
        facts.keys.keys().copied().filter(waits).collect()
    }
}
