//! What a seed stands for: purchases with their handlers, and a list of events.

use std::time::Duration;

use fastrand::Rng;
use idem::{KeyId, Scope};

use crate::{
    facts::Key,
    features::{Feature as F, Features},
    program::{Action, Call, Generator, Kind, Nature},
    showing::Showing,
};

pub(crate) const PROCESSES: usize = 2;
/// The last is the scope of the `Job`, so that erasures reach its keys too.
const ACCOUNTS: [&str; 3] = ["acme", "bolt", "idem:job bolt"];
pub(crate) const DAY: Duration = Duration::from_hours(24);
/// Beyond five findings, `Worker::max_age` and the tries of a relay.
pub(crate) const LATE_DEADLINE: Duration = Duration::from_hours(30);
/// With this one, the rare stories of the fixed seeds get no forms and no late deadline.
const SALT: u64 = 0x5eed_0000_0000;
const PAUSE: What = What::Wait(Duration::from_mins(6));

#[derive(Clone, Debug)]
pub(crate) struct Story {
    pub(crate) seed: u64,
    pub(crate) on: Features,
    pub(crate) purchases: Vec<Purchase>,
    pub(crate) events: Vec<Event>,
    /// It counts with `ShownErrors` and with `Refusals`.
    pub(crate) showing: Showing,
}

#[derive(Clone, Debug)]
pub(crate) struct Purchase {
    pub(crate) entry: Entry,
    pub(crate) account: &'static str,
    pub(crate) program: Vec<Action>,
    /// It first records a large value, and gives each effect an input and a reference.
    pub(crate) is_large: bool,
    /// The database loses the first unsynced claim of each of its keys.
    pub(crate) loses_claim: bool,
}

/// How a purchase reaches the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    Route,
    /// A route whose whole handler runs at most once.
    WholeHandler,
    Job,
    /// `Engine::prepare` with a stored request.
    Prepared,
    /// A consumer that calls `Engine::run`, stores no request, and acknowledges every replay. Its client is the broker.
    Consumer,
}

/// The troubles of an event meet each key that its process works on.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub(crate) what: What,
    pub(crate) process: usize,
    pub(crate) troubles: Vec<Trouble>,
    /// Decides the live data, and what is sold out or down.
    pub(crate) era: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum What {
    /// The first request or a retry of a purchase, or a new order once its client was told that this is safe.
    Send(usize),
    /// The same key with another amount, once something is done under it.
    Change(usize),
    Ask(usize),
    Cancel(usize),
    Wait(Duration),
    Work,
    Relay,
    /// In place of a `Send` of a job.
    Queue(usize),
    RunJobs,
    Kill,
    Deploy(Routes),
    /// The next deploy of docs/guides/stored-data.md.
    Rotate,
    LoseKey {
        has_wrong_one: bool,
    },
    Decide,
    Stop(usize),
    /// `idem retry`.
    GiveBack(usize),
    Erase(&'static str),
    DropContent,
    Copy {
        goes_back: bool,
    },
}

/// What a release does with the routes of the purchases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Routes {
    #[default]
    Wrapped,
    Renamed,
    Unwrapped,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Trouble {
    pub(crate) place: Place,
    /// How many such places the key passes first, in this event.
    pub(crate) skip: u8,
    pub(crate) fault: Fault,
    /// It strikes after the write or the call has arrived.
    pub(crate) is_after: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    Write,
    Call,
    Publish,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Kill,
    Freeze(Duration),
    HangUp,
    /// The message is lost. So are all later ones to the same party, for this time.
    Lose(Duration),
    /// The provider answers 429 for this time.
    Refuse(Duration),
    Slow(Duration),
    /// The caller gives up, and its call arrives within the policy's `provider_max_delay`.
    Late,
    /// The broker never answers.
    Hang,
}

impl Story {
    pub(crate) fn of(seed: u64) -> Self {
        let random = &mut Rng::with_seed(seed);
        let on = Features::draw(random);
        let mut purchases: Vec<_> = (0..random.usize(1..=3)).map(|_| purchase(random, on)).collect();
        // Even seeds lose no claim, so that the rare stories of the fixed ones stay.
        for purchase in &mut purchases {
            purchase.loses_claim &= seed % 2 == 1;
        }
        let mut events = Vec::new();
        for nth in 0..random.usize(3..=18) {
            let what = if nth == 0 { What::Send(0) } else { what(random, on, purchases.len()) };
            let count = random.choice([0, 1, 1, 1, 2]).unwrap();
            let troubles = (0..count).filter_map(|_| trouble(random, on, what)).collect();
            // Without a pause, the worker and the operator would rarely find anything to do.
            if matches!(what, What::Work | What::Decide | What::Stop(_)) && random.u8(0..4) > 0 {
                events.push(Event::calm(PAUSE, 0));
            }
            events.push(Event { what, process: random.usize(..PROCESSES), troubles, era: random.u8(..4) });
        }
        if events.iter().any(|event| event.what == What::Copy { goes_back: true }) {
            // A rehearsal is followed by the real move, a day or some weeks later.
            let later = What::Wait(DAY * random.choice([1, 45]).unwrap());
            let move_ = [PAUSE, What::Work, later, What::Work, What::Copy { goes_back: false }];
            events.extend(move_.map(|what| Event::calm(what, 0)));
        }
        let story = Self { seed, on, purchases, events, showing: Showing::default() };
        // No draw decides this, so that the stories of the other fixed seeds stay.
        let story = if seed % 11 == 9 { story.with_equal_requests() } else { story };
        let random = &mut Rng::with_seed(!seed);
        let mut story = if random.bool() { story.with_queued_jobs(random) } else { story };
        for feature in [F::NamedRoutes, F::RewrittenHeaders] {
            if random.u8(0..4) == 0 {
                story.on = story.on | feature;
            }
        }
        let story = if on.has(F::Stops) && random.bool() { story.with_orders(random) } else { story };
        let mut story = if story.on.has(F::QueuedJobs) { story.with_other_relays(random) } else { story };
        if random.u8(0..3) == 0 {
            story.on = story.on | F::WriteSets;
        }
        if random.u8(0..4) == 0 {
            story.on = story.on | F::GiveUps;
        }
        story.with_forms_and_deadlines(&mut Rng::with_seed(seed ^ SALT))
    }

    /// Lets the routes show errors or refusals in their own way, and a provider outlast the worker's limits.
    fn with_forms_and_deadlines(mut self, random: &mut Rng) -> Self {
        self.showing = Showing::draw(random);
        for feature in [F::ShownErrors, F::Refusals] {
            if random.u8(0..6) == 0 {
                self.on = self.on | feature;
            }
        }
        let purchase = &mut self.purchases[0];
        if random.u8(0..8) > 0 || matches!(purchase.entry, Entry::WholeHandler | Entry::Consumer) {
            return self;
        }
        let first = random.choice([None, Some(Kind::Step), Some(Kind::Keyed)]).unwrap();
        let first = first.map(|kind| Call { number: 0, kind, nature: Nature::Accepts });
        let kind = random.choice([Kind::AtMostOnce, Kind::Keyed]).unwrap();
        let nature = random.choice([Nature::RefusesForGood, Nature::TurnsAway]).unwrap();
        let calls = first.into_iter().chain([Call { number: 1, kind, nature }]);
        purchase.program = calls.map(|call| Action::Do { calls: vec![call], fallback: None }).collect();
        self.on = self.on | F::LateDeadlines | F::GiveUps | F::Reconciliation;
        self
    }

    /// Lets two accounts send one request under one key. Each has a duplicate that waits when the first run ends.
    fn with_equal_requests(mut self) -> Self {
        let [first, second, ..] = &mut self.purchases[..] else { return self };
        // A job has a scope of its own, and two services share no process.
        if first.entry == Entry::Job || second.entry == Entry::Job || self.on.has(F::TwoServices) {
            return self;
        }
        first.account = ACCOUNTS[0];
        second.account = ACCOUNTS[1];
        self.on = self.on | F::EqualRequests | F::SharedKeys | F::Retries;
        let send = |purchase| Event::calm(What::Send(purchase), 0);
        let send_slow = |purchase, seconds| {
            let fault = Fault::Slow(Duration::from_secs(seconds));
            let trouble = Trouble { place: Place::Call, skip: 0, fault, is_after: true };
            Event { troubles: vec![trouble], ..send(purchase) }
        };
        let wait = Event::calm(What::Wait(Duration::from_secs(10)), 0);
        self.events.splice(..0, [send_slow(0, 7), send_slow(1, 45), send(0), send(1), wait]);
        self
    }

    /// Gives the relays of the jobs fewer places and slow calls, or a task of their own, or takes the job from one.
    /// It may also delay the jobs.
    fn with_other_relays(mut self, random: &mut Rng) -> Self {
        for feature in [F::SlowJobs, F::SpawnedRelays, F::LackingRelays] {
            if random.u8(0..3) == 0 {
                self.on = self.on | feature;
            }
        }
        let has_slow_jobs = self.on.has(F::SlowJobs);
        for event in self.events.iter_mut().filter(|it| has_slow_jobs && it.what == What::RunJobs) {
            let fault = Fault::Slow(Duration::from_secs(random.choice([7, 25, 120]).unwrap()));
            event.troubles.push(Trouble {
                place: Place::Call,
                skip: random.u8(0..2),
                fault,
                is_after: random.bool(),
            });
        }
        if random.u8(0..3) == 0 {
            self.on = self.on | F::DelayedJobs;
        }
        self
    }

    /// Lets the operator stop or retry what a trouble has just left open, which is often a doubt.
    fn with_orders(mut self, random: &mut Rng) -> Self {
        for event in std::mem::take(&mut self.events) {
            let troubled = match event.what {
                What::Send(purchase) if !event.troubles.is_empty() => Some(purchase),
                _ => None,
            };
            self.events.push(event);
            let Some(purchase) = troubled else { continue };
            // The longer pause outlasts the window of a keyed call.
            let pause = random.choice([PAUSE, PAUSE, What::Wait(DAY / 3)]).unwrap();
            let [stop, give_back] = [What::Stop(purchase), What::GiveBack(purchase)];
            let orders = random.choice([&[stop][..], &[give_back], &[stop, give_back]]).unwrap().to_vec();
            let later = [PAUSE, What::Work].into_iter();
            for what in [pause].into_iter().chain(orders).chain(later) {
                self.events.push(Event::calm(what, random.usize(..PROCESSES)));
            }
        }
        self
    }

    /// Queues most of its jobs. The troubles of such a request meet the relay, which may also come later.
    fn with_queued_jobs(mut self, random: &mut Rng) -> Self {
        for event in std::mem::take(&mut self.events) {
            let process = random.usize(..PROCESSES);
            match event.what {
                What::Send(purchase)
                    if self.purchases[purchase].entry == Entry::Job && random.u8(0..4) > 0 =>
                {
                    self.on = self.on | F::QueuedJobs;
                    self.events.push(Event::calm(What::Queue(purchase), process));
                    self.events
                        .extend((random.u8(0..4) > 0).then_some(Event { what: What::RunJobs, ..event }));
                }
                What::Work | What::Relay if self.on.has(F::QueuedJobs) && random.bool() => {
                    self.events.extend([Event { what: What::RunJobs, process, ..event.clone() }, event]);
                }
                _ => self.events.push(event),
            }
        }
        self
    }

    /// With shared keys, the client of the second purchase uses those of the first, if it has another account.
    pub(crate) fn id(&self, key: Key) -> KeyId {
        let account = self.purchases[key.purchase].account;
        let is_shared =
            self.on.has(F::SharedKeys) && key.purchase == 1 && account != self.purchases[0].account;
        let text = Key { purchase: if is_shared { 0 } else { key.purchase }, ..key }.to_string();
        KeyId::new(Scope::new(account).unwrap(), text.parse().unwrap())
    }

    pub(crate) fn key(&self, id: &KeyId) -> Key {
        let key: Key = id.key().as_str().parse().unwrap();
        if self.id(key) == *id { key } else { Key { purchase: 1, ..key } }
    }

    /// With two services, each has one process, its own routes, and its own provider. The first has the jobs.
    pub(crate) fn owner(&self, purchase: usize) -> Option<usize> {
        let is_route = matches!(self.purchases[purchase].entry, Entry::Route | Entry::WholeHandler);
        self.on.has(F::TwoServices).then_some(if is_route { (purchase + 1) % PROCESSES } else { 0 })
    }

    /// Whether the worker of this process has the wrapped handlers, and not the router.
    pub(crate) fn is_direct(&self, process: usize) -> bool {
        let is_rolling = self.seed.is_multiple_of(3) && process == 0;
        self.on.has(F::TwoServices) || self.on.has(F::DirectWiring) && !is_rolling
    }
}

impl Event {
    pub(crate) fn calm(what: What, process: usize) -> Self {
        Self { what, process, troubles: Vec::new(), era: 0 }
    }
}

fn purchase(random: &mut Rng, on: Features) -> Purchase {
    let entries = [
        (F::Routes, Entry::Route),
        (F::Routes, Entry::Route),
        (F::WholeHandlers, Entry::WholeHandler),
        (F::Jobs, Entry::Job),
        (F::Jobs, Entry::Prepared),
        (F::Consumers, Entry::Consumer),
    ];
    let entry = on.choose(random, &entries).unwrap_or(Entry::Route);
    let mut generator = Generator { random, on, next: 0 };
    let program = match entry {
        Entry::WholeHandler => {
            vec![Action::Do { calls: vec![generator.call(Kind::AtMostOnce)], fallback: None }]
        }
        Entry::Route | Entry::Job | Entry::Prepared | Entry::Consumer => generator.program(),
    };
    Purchase {
        entry,
        account: if entry == Entry::Job { ACCOUNTS[2] } else { ACCOUNTS[random.usize(..2)] },
        program,
        is_large: entry != Entry::WholeHandler && on.has(F::LargeValues) && random.bool(),
        loses_claim: random.u8(0..4) == 0,
    }
}

fn what(random: &mut Rng, on: Features, purchases: usize) -> What {
    let purchase = random.usize(..purchases);
    let seconds = random.choice([10, 40, 100, 160, 400, 7 * 3600, 26 * 3600]).unwrap();
    let rare = [
        (F::Asks, What::Ask(purchase)),
        (F::Cancels, What::Cancel(purchase)),
        (F::ChangedInputs, What::Change(purchase)),
        (F::Stops, What::Stop(purchase)),
        (F::Kills, What::Kill),
        (F::RenamedRoutes, What::Deploy(random.choice([Routes::Renamed, Routes::Wrapped]).unwrap())),
        (F::UnwrappedRoutes, What::Deploy(random.choice([Routes::Unwrapped, Routes::Wrapped]).unwrap())),
        (F::Rotations, What::Rotate),
        (F::MissingKeys, What::LoseKey { has_wrong_one: random.bool() }),
        (F::AbsentWorker, What::Wait(DAY * random.choice([12, 45]).unwrap())),
        (F::Decisions, What::Decide),
        (F::Erasures, What::Erase(random.choice(ACCOUNTS).unwrap())),
        (F::DroppedContent, What::DropContent),
        (F::Moves, What::Copy { goes_back: false }),
        (F::Rehearsals, What::Copy { goes_back: true }),
    ];
    match random.u8(0..20) {
        0..6 => What::Send(purchase),
        6..8 => What::Wait(Duration::from_secs(seconds)),
        8..11 => What::Work,
        11 => What::Relay,
        _ => on.choose(random, &rare).unwrap_or(What::Work),
    }
}

fn trouble(random: &mut Rng, on: Features, what: What) -> Option<Trouble> {
    let mut span = |seconds: [u64; 3]| Duration::from_secs(random.choice(seconds).unwrap());
    let (outage, freeze, delay) = (span([0, 0, 25]), span([30, 240, 8 * 3600]), span([7, 45, 120]));
    let troubles = [
        (F::Kills, (Place::Write, Fault::Kill)),
        (F::Kills, (Place::Call, Fault::Kill)),
        (F::StoreErrors, (Place::Write, Fault::Lose(outage))),
        (F::StoreErrors, (Place::Write, Fault::Lose(outage * 7))),
        (F::Freezes, (Place::Write, Fault::Freeze(freeze))),
        (F::Freezes, (Place::Call, Fault::Freeze(freeze))),
        (F::HangUps, (Place::Write, Fault::HangUp)),
        (F::LostCalls, (Place::Call, Fault::Lose(Duration::ZERO))),
        (F::LostCalls, (Place::Call, Fault::Lose(outage))),
        (F::LostCalls, (Place::Call, Fault::Late)),
        (F::SlowAnswers, (Place::Call, Fault::Slow(delay))),
        (F::Outages, (Place::Call, Fault::Refuse(outage))),
    ];
    let of_relay = [
        (F::Kills, (Place::Publish, Fault::Kill)),
        (F::BrokerErrors, (Place::Publish, Fault::Lose(outage))),
        (F::HangingBroker, (Place::Publish, Fault::Hang)),
    ];
    let (place, fault) = match what {
        What::Send(_) | What::Work => on.choose(random, &troubles)?,
        What::Cancel(_) => on.choose(random, &troubles).filter(|(place, _)| *place == Place::Write)?,
        What::Relay => on.choose(random, &of_relay)?,
        _ => return None,
    };
    let skips: &[u8] =
        if place == Place::Write { &[0, 0, 1, 1, 2, 2, 3, 4, 5, 7] } else { &[0, 0, 0, 1, 1, 2] };
    Some(Trouble { place, skip: *random.choice(skips).unwrap(), fault, is_after: random.bool() })
}
