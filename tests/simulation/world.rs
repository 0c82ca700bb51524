//! Plays a story: its events, and then a calm time in which everything has to come to rest.

mod calm;
mod processes;
mod queue;
mod requests;

use std::{
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::Arc,
};

use crate::{
    assertions,
    database::{Lab, Store},
    facts::{Key, Outside, Row, words},
    features::{Feature as F, Features},
    judge::{Backlog, Breach, Judge},
    operator::Keys,
    process::{Process, Release},
    story::{DAY, Entry, Event, PROCESSES, Routes, Story, What},
};

pub(crate) struct Played {
    pub(crate) breaches: Vec<Breach>,
    /// What has acted on each key.
    pub(crate) met: Vec<(Key, Features)>,
    pub(crate) lines: Vec<String>,
    pub(crate) has_lost_claim: bool,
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
    if let Err(panic) = catch_unwind(AssertUnwindSafe(|| assertions::checked(|| world.run()))) {
        println!("The story up to the panic:\n{}", world.outside.facts().lines.join("\n"));
        resume_unwind(panic);
    }
    world.processes = [const { None }; PROCESSES];
    let mut facts = world.outside.facts();
    let met = facts.keys.iter().map(|(key, history)| (*key, history.met)).collect();
    Played {
        breaches: world.judge.breaches,
        has_lost_claim: facts.keys.values().any(|history| history.has_lost_claim),
        met,
        lines: std::mem::take(&mut facts.lines),
    }
}

impl World<'_> {
    fn run(&mut self) {
        let story = Arc::clone(&self.story);
        for event in &story.events {
            self.event(event);
        }
        self.calm_down();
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
            What::Stop(purchase) | What::GiveBack(purchase) => {
                let last = self.outside.facts().last_key(purchase);
                let is_stored = self.story.purchases[purchase].entry != Entry::Consumer;
                if let Some(key) = last.filter(|key| is_stored && self.listed().0.contains_key(key)) {
                    self.order(key, matches!(event.what, What::Stop(_)));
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

    pub(crate) fn say(&self, line: impl Into<String>) {
        self.outside.facts().lines.push(line.into());
    }

    pub(crate) fn store(&self) -> &Store {
        &self.lab.databases[self.current].store
    }

    /// The judge takes the open operations from the table, since the product might leave one out of its list.
    pub(crate) fn backlog(&self) -> Backlog {
        let open = self.lab.runtime.block_on(self.store().open_operations());
        Backlog(open.into_iter().map(|(id, open)| (self.story.key(&id), open)).collect())
    }

    pub(crate) fn rows(&self) -> Vec<Row> {
        let mut facts = self.outside.facts();
        facts.rows.get_or_insert_with(|| self.lab.runtime.block_on(self.store().rows())).clone()
    }
}
