//! Plays a story: its events, and then a calm time in which everything has to come to rest.

mod queue;

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::http::Method;

use crate::{
    client::{Sent, ask, change},
    database::{Lab, Store},
    facts::{Facts, Key, Outside, Row, Told, words},
    features::{Feature as F, Features},
    host::Life,
    judge::{Backlog, Breach, Judge, Rest},
    operator::Keys,
    process::{Process, Release},
    program::{Kind, describe},
    service::RETENTION,
    story::{DAY, Entry, Event, PROCESSES, Routes, Story, What},
};

/// The time that an event gives its process. Nothing waits this long unless it meets a trouble.
const MOMENT: Duration = Duration::from_secs(1);
/// While a process works, the databases' clocks move in steps of this size.
const STEP: Duration = Duration::from_secs(10);
/// Longer than a lease with the worker's grace, and than the worker's longest pause.
const ROUND: Duration = Duration::from_mins(6);
const MOST_ROUNDS: usize = 100;
/// How often the operator and the clients come back. Each time ends at least one doubt of each operation.
const VISITS: usize = 8;

pub(crate) struct Played {
    pub(crate) breaches: Vec<Breach>,
    /// What has acted on each key.
    pub(crate) met: Vec<(Key, Features)>,
    pub(crate) lines: Vec<String>,
}

pub(crate) struct World<'a> {
    pub(crate) lab: &'a Lab,
    pub(crate) story: Arc<Story>,
    pub(crate) outside: Outside,
    /// The database of the service.
    pub(crate) current: usize,
    /// The other one has rows, so its clock has to move too.
    pub(crate) has_copy: bool,
    pub(crate) keys: Keys,
    pub(crate) releases: [Release; PROCESSES],
    /// A process starts when an event needs it.
    processes: [Option<Process>; PROCESSES],
    judge: Judge,
}

pub(crate) fn play(lab: &Lab, story: &Story) -> Played {
    let (story, keys) = (Arc::new(story.clone()), Keys::of(story));
    let release = Release { routes: Routes::Wrapped, keyring: keys.of_process(0) };
    let mut world = World {
        lab,
        outside: Outside::default(),
        current: 0,
        has_copy: false,
        keys,
        releases: [(); PROCESSES].map(|()| release.clone()),
        processes: [const { None }; PROCESSES],
        judge: Judge::new(Arc::clone(&story)),
        story,
    };
    // A pool's connection needs a runtime when it is dropped.
    let _runtime = lab.runtime.enter();
    lab.runtime.block_on(world.store().empty());
    lab.age_hints(DAY);
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| world.run())) {
        println!("The story up to the panic:\n{}", world.outside.facts().lines.join("\n"));
        resume_unwind(panic);
    }
    world.processes = [const { None }; PROCESSES];
    let mut facts = world.outside.facts();
    let met = facts.keys.iter().map(|(key, history)| (*key, history.met)).collect();
    Played { breaches: world.judge.breaches, met, lines: std::mem::take(&mut facts.lines) }
}

impl World<'_> {
    fn run(&mut self) {
        let story = Arc::clone(&self.story);
        for event in &story.events {
            self.event(event);
        }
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
        self.backlog()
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

    fn event(&mut self, event: &Event) {
        let process = event.process;
        self.outside.facts().era = event.era;
        match event.what {
            What::Send(purchase) => {
                let key = self.outside.facts().next_key(&self.story, purchase);
                if let Some(key) = key {
                    self.send(key, event);
                }
            }
            What::Change(purchase) => self.change(purchase, event),
            What::Stop(purchase) => {
                let last = self.outside.facts().last_key(purchase);
                let is_stored = self.story.purchases[purchase].entry != Entry::Consumer;
                if let Some(key) = last.filter(|key| is_stored && self.backlog().0.contains_key(key)) {
                    self.order(key, true);
                }
            }
            What::Ask(purchase) | What::Cancel(purchase) => {
                let key = self.outside.facts().last_key(purchase);
                if let Some(key) = key {
                    self.ask(key, event);
                }
            }
            What::Wait(span) => {
                self.say(format!("{} pass.", words(span)));
                if span > 7 * DAY {
                    self.outside.facts().all_meet(F::AbsentWorker);
                }
                self.wait(span);
            }
            What::Work => {
                if self.releases[process].routes == Routes::Unwrapped {
                    self.backlog()
                        .0
                        .into_keys()
                        .for_each(|key| self.outside.facts().meet(key, F::UnwrappedRoutes));
                }
                self.on_process(event, "The worker makes a pass", |process| {
                    let service = Arc::clone(&process.service);
                    process.spawn(async move { service.worker.pass().await.map(drop).unwrap() });
                });
            }
            What::Relay => self.on_process(event, "The relay makes a pass", |process| {
                let service = Arc::clone(&process.service);
                process.spawn(async move {
                    let (host, task) = (&service.app.host, tokio::task::try_id());
                    let io = host.io();
                    host.state().relays.insert(task, Some(io));
                    service.relay.pass().await.unwrap();
                    host.state().relays.remove(&task);
                });
            }),
            What::Queue(purchase) => self.queue(purchase, event),
            What::RunJobs => self.run_jobs(event),
            What::Kill => {
                if let Some(killed) = self.processes[process].take() {
                    self.say(format!("Process {} is killed.", process + 1));
                    killed.host.end(F::Kills);
                }
            }
            What::Deploy(routes) => {
                let (how, keyring) = (format!("{routes:?}").to_lowercase(), self.keys.of_process(process));
                self.deploy(process, &format!("whose routes are {how}"), Release { routes, keyring });
            }
            What::Rotate => self.rotate(process),
            What::LoseKey { has_wrong_one } => self.lose_key(process, has_wrong_one),
            What::Decide => self.decide(),
            What::Erase(account) => self.erase(account),
            What::DropContent => self.drop_content(),
            What::Copy { goes_back } => self.copy(goes_back),
        }
        self.check();
    }

    fn check(&mut self) {
        self.note_ended_jobs();
        let rows = self.rows();
        self.judge.at_any_time(&mut self.outside.facts(), &rows);
    }

    /// Leads a request to the service that has its route.
    fn routed(&self, purchase: usize, event: &Event) -> Event {
        Event { process: self.story.owner(purchase).unwrap_or(event.process), ..event.clone() }
    }

    fn change(&mut self, purchase: usize, event: &Event) {
        let (event, outside) = (&self.routed(purchase, event), self.outside.clone());
        let Some(key) = outside.facts().last_key(purchase) else { return };
        // A key under which nothing was done may rightly serve another request.
        let is_used = self.rows().iter().any(|row| row.key == key)
            || outside
                .facts()
                .provider
                .find(|it| it.key == key && it.call.kind != Kind::Repeatable)
                .is_some();
        if is_used && outside.facts().may_use(key) && self.releases[event.process].routes != Routes::Unwrapped
        {
            self.on_process(event, &format!("The client sends {key} with another amount"), |process| {
                outside.facts().meet(key, F::ChangedInputs);
                outside.facts().of(key).changes += 1;
                let service = Arc::clone(&process.service);
                process.spawn(async move { change(&service, key).await });
            });
        }
    }

    fn send(&mut self, key: Key, event: &Event) {
        let event = &self.routed(key.purchase, event);
        let (purchase, outside) = (&self.story.purchases[key.purchase], self.outside.clone());
        let release = &self.releases[event.process];
        let is_route = matches!(purchase.entry, Entry::Route | Entry::WholeHandler);
        // What a client sends to a route without idem is not idem's matter.
        if !outside.facts().may_use(key) || is_route && release.routes == Routes::Unwrapped {
            return;
        }
        let (entry, feature) = match purchase.entry {
            Entry::Route => ("a route", F::Routes),
            Entry::WholeHandler => ("an at-most-once route", F::WholeHandlers),
            Entry::Job => ("a job", F::Jobs),
            Entry::Prepared => ("an engine with a stored request", F::Jobs),
            Entry::Consumer => ("a consumer", F::Consumers),
        };
        let is_new = !outside.facts().keys.contains_key(&key);
        let large = if purchase.is_large { "records 1 KB, and then " } else { "" };
        let words = if is_new {
            format!("A client sends {key} to {entry} that {large}makes {},", describe(&purchase.program))
        } else {
            format!("The client sends {key} again")
        };
        let marks = [
            (feature, true),
            (F::Retries, !is_new),
            (F::Reorders, key.nth > 1),
            (F::SharedKeys, self.story.id(key).key().as_str() != key.to_string()),
            (F::TwoServices, self.story.on.has(F::TwoServices)),
            (F::DirectWiring, is_route && self.story.is_direct(1)),
            (F::Redis, self.story.on.has(F::Redis)),
            (F::Encryption, release.keyring.is_some()),
        ];
        self.on_process(event, &words, |process| {
            marks.iter().filter(|(_, is_met)| *is_met).for_each(|(it, _)| outside.facts().meet(key, *it));
            let client = process.spawn(Sent::new(&outside, key).to(Arc::clone(&process.service)));
            process.host.state().clients.insert(key, client);
        });
        self.check();
    }

    fn ask(&mut self, key: Key, event: &Event) {
        let is_cancel = matches!(event.what, What::Cancel(_));
        let is_consumed = self.story.purchases[key.purchase].entry == Entry::Consumer;
        if !self.outside.facts().may_use(key) || is_cancel && is_consumed {
            return;
        }
        let (method, feature, verb) = if is_cancel {
            (Method::DELETE, F::Cancels, "cancels")
        } else {
            (Method::GET, F::Asks, "asks for")
        };
        let (state, was_quiet) = (Arc::new(Mutex::new(None)), !self.is_busy());
        self.on_process(event, &format!("The client {verb} {key}"), |process| {
            let (service, state) = (Arc::clone(&process.service), Arc::clone(&state));
            process.host.outside.facts().meet(key, feature);
            process.spawn(async move {
                let answer = ask(&service, key, method).await;
                *state.lock().unwrap() = answer;
            });
        });
        // While something runs, the command may rightly see a later state.
        if let Some(state) = state.lock().unwrap().take().filter(|_| was_quiet) {
            let (shown, rows) = (self.show(key), self.rows());
            self.judge.compare(&mut self.outside.facts(), &rows, key, &state, shown.as_ref());
        }
        self.check();
    }

    /// Gives the process of an event something to do, unless it is frozen.
    fn on_process(&mut self, event: &Event, words: &str, begin: impl FnOnce(&mut Process)) {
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

    fn wait(&mut self, mut span: Duration) {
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

    fn next_thaw(&self) -> Option<Duration> {
        self.running()
            .filter_map(|it| if let Life::Frozen(left) = it.life() { Some(left) } else { None })
            .min()
    }

    fn bury(&mut self) {
        for process in &mut self.processes {
            process.take_if(|process| process.life() == Life::Dead);
        }
    }

    fn running(&self) -> impl Iterator<Item = &Process> {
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

    pub(crate) fn say(&self, line: impl Into<String>) {
        self.outside.facts().lines.push(line.into());
    }

    pub(crate) fn store(&self) -> &Store {
        &self.lab.databases[self.current].store
    }

    pub(crate) fn rows(&self) -> Vec<Row> {
        let mut facts = self.outside.facts();
        facts.rows.get_or_insert_with(|| self.lab.runtime.block_on(self.store().rows())).clone()
    }
}

/// What a sensible client does.
impl Facts {
    /// After the retention, a retry runs again (docs/reference/twice.md), and a cancel wrongly succeeds
    /// (docs/guides/status.md). So a client gives up before that.
    pub(crate) fn may_use(&self, key: Key) -> bool {
        self.keys.get(&key).is_none_or(|history| self.now + DAY < history.first_sent + RETENTION)
    }

    fn last_key(&self, purchase: usize) -> Option<Key> {
        self.keys.keys().copied().rfind(|key| key.purchase == purchase)
    }

    fn next_key(&self, story: &Story, purchase: usize) -> Option<Key> {
        let Some(last) = self.last_key(purchase) else { return Some(Key { purchase, nth: 1 }) };
        let is_safe = |told: &Told| match told {
            Told::Final(what) => what.starts_with("declined"),
            told => *told == Told::Cancelled,
        };
        if story.on.has(F::Reorders) && self.keys[&last].told.iter().any(is_safe) {
            return Some(Key { nth: last.nth + 1, ..last });
        }
        story.on.has(F::Retries).then_some(last)
    }
}
