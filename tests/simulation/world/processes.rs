//! Starts, runs and stops the processes, and lets their time pass.

use std::time::Duration;

use super::World;
use crate::{
    features::Feature as F,
    host::Life,
    process::{Process, Release},
    story::{Event, PROCESSES},
};

/// The time that an event gives its process. Nothing waits this long unless it meets a trouble.
const MOMENT: Duration = Duration::from_secs(1);
/// While a process works, the databases' clocks move in steps of this size.
const STEP: Duration = Duration::from_secs(10);

impl World<'_> {
    /// Gives the process of an event something to do, unless it is frozen.
    pub(super) fn on_process(&mut self, event: &Event, words: &str, begin: impl FnOnce(&mut Process)) {
        let (number, lab) = (event.process, self.lab);
        let process = self.processes[number].get_or_insert_with(|| {
            let release = (number, &self.releases[number]);
            Process::start((lab, &lab.databases[self.current]), (&self.story, &self.outside), release)
        });
        if process.life() == Life::Running {
            self.outside.facts().lines.push(format!("{words} on process {}.", number + 1));
            if self.story.on.has(F::Redis) {
                lab.age_hints(MOMENT);
            }
            process.host.begin_event(&event.troubles);
            begin(process);
            process.run_for(MOMENT);
            process.host.end_event();
            self.bury();
        }
    }

    pub(super) fn wait(&mut self, mut span: Duration) {
        while !span.is_zero() {
            let works =
                self.running().any(|process| process.life() == Life::Running && process.host.is_busy());
            let step = self.next_thaw().into_iter().chain(works.then_some(STEP)).fold(span, Duration::min);
            span -= step;
            for (number, database) in self.lab.databases.iter().enumerate() {
                if number == self.current || self.has_copy {
                    self.lab.runtime.block_on(database.store.elapse(step));
                }
            }
            if self.story.on.has(F::Redis) {
                self.lab.age_hints(step);
            }
            self.outside.facts().pass(step);
            for number in 0..PROCESSES {
                self.processes[number].iter_mut().for_each(|process| process.wait(step));
                self.bury();
            }
        }
    }

    pub(super) fn next_thaw(&self) -> Option<Duration> {
        self.running()
            .filter_map(|it| if let Life::Frozen(left) = it.life() { Some(left) } else { None })
            .min()
    }

    pub(super) fn bury(&mut self) {
        for process in &mut self.processes {
            process.take_if(|process| process.life() == Life::Dead);
        }
    }

    pub(super) fn running(&self) -> impl Iterator<Item = &Process> {
        self.processes.iter().flatten()
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.running().any(|process| process.host.is_busy()) || !self.outside.facts().provider.late.is_empty()
    }

    /// Drains a process for a few seconds, and then kills it.
    pub(crate) fn stop(&mut self, number: usize) {
        if let Some(process) = self.processes[number].as_mut().filter(|process| process.host.is_busy()) {
            let engine = process.service.engine.clone();
            process.spawn(async move { _ = engine.drain(STEP / 2).await });
            self.wait(STEP);
        }
        if let Some(process) = self.processes[number].take().filter(|process| process.host.is_busy()) {
            process.host.end(F::Kills);
        }
    }

    pub(crate) fn deploy(&mut self, number: usize, words: &str, release: Release) {
        self.say(format!("Process {} gets a release {words}.", number + 1));
        self.stop(number);
        self.keys.deployed(number, &release);
        self.releases[number] = release;
    }
}
