//! What holds for any names, durations, limits, failures and stops. `IDEM_SEED` runs one seed.

use std::{
    collections::HashMap,
    env,
    sync::{Arc, Mutex},
    time::Duration,
};

use fastrand::Rng;
use idem::{
    JobName,
    outbox::{OutboxStore as _, Relay},
};
use idem_test_helpers::{
    outbox::{Action, Entry},
    rounds,
};
use tokio::time::{Instant, sleep};

use crate::fixture::{Fixture, HOUR, MILLISECOND, SECOND};

/// The default of `Relay::within`. A job that takes longer frees its slot.
const WITHIN: Duration = Duration::from_secs(10);

/// All that a seed decides.
#[derive(Debug)]
struct Plan {
    slots: usize,
    engine_limit: usize,
    batch: u32,
    lease: Duration,
    poll: Duration,
    store_latency: Duration,
    store_fails_every: u64,
    /// The relay is stopped and started again after each of these times.
    stops: Vec<Duration>,
    names: Vec<Name>,
}

#[derive(Debug)]
struct Name {
    limit: Option<usize>,
    jobs: Vec<PlannedJob>,
}

#[derive(Clone, Copy, Debug)]
struct PlannedJob {
    duration: Duration,
    failures: usize,
    order_key: Option<u8>,
}

/// One run of a job. `name` and `number` are the job's indexes in the plan.
#[derive(Debug)]
struct Run {
    name: usize,
    number: usize,
    began: Instant,
    ended: Instant,
}

impl Plan {
    fn draw(random: &mut Rng) -> Self {
        let slots = random.usize(1..=4);
        Self {
            slots,
            engine_limit: random.choice([1, slots, slots + 1, 100, 100]).unwrap(),
            batch: random.choice([1, 3, 100, 100]).unwrap(),
            lease: random.choice([20, 30, 60, 60]).unwrap() * SECOND,
            poll: random.choice([100, 1000]).unwrap() * MILLISECOND,
            store_latency: random.choice([0, 1, 10, 120]).unwrap() * MILLISECOND,
            store_fails_every: if random.u8(..4) == 0 { random.u64(20..60) } else { u64::MAX },
            stops: (0..random.u8(..3)).map(|_| random.u32(1..2000) * MILLISECOND).collect(),
            names: (0..random.u8(1..=4)).map(|_| Name::draw(random)).collect(),
        }
    }
}

impl Name {
    fn draw(random: &mut Rng) -> Self {
        let limit = (random.u8(..3) == 0).then(|| random.usize(1..=3));
        let longest = random.choice([3, 40, 600]).unwrap();
        let may_hang = random.u8(..5) == 0;
        let may_fail = random.bool();
        let has_order_keys = random.u8(..4) == 0;
        let jobs = (0..random.choice([0, 10, 60, 60]).unwrap()).map(|_| PlannedJob {
            duration: if may_hang && random.u8(..15) == 0 {
                2 * WITHIN
            } else {
                random.u32(1..=longest) * MILLISECOND
            },
            failures: if may_fail && random.u8(..8) == 0 { random.usize(1..=2) } else { 0 },
            order_key: has_order_keys.then(|| random.u8(..3)),
        });
        Self { limit, jobs: jobs.collect() }
    }
}

/// Queues all jobs, and runs a relay until the outbox is empty. Returns the runs in the order of their
/// starts.
async fn play(plan: &Plan) -> (Vec<Run>, Vec<Entry>) {
    let fixture = Fixture::new();
    let engine = fixture.engine.clone().max_running(plan.engine_limit);
    let outbox = fixture.outbox.clone().latency(plan.store_latency).fails_every(plan.store_fails_every);
    let mut relay = Relay::without_publisher(outbox.clone())
        .concurrency(plan.slots)
        .batch(plan.batch)
        .lease(plan.lease)
        .every(plan.poll);
    let runs = Arc::new(Mutex::new(Vec::new()));
    for (name, Name { limit, jobs }) in plan.names.iter().enumerate() {
        let planned = Arc::new(jobs.clone());
        let runs = Arc::clone(&runs);
        let unlimited: JobName<usize> = JobName::new(format!("name{name}").leak());
        let job_name = limit.map_or(unlimited, |runs| unlimited.concurrency(runs));
        let job = job_name.job(&engine, (), async move |_, (), number| {
            let PlannedJob { duration, failures, .. } = planned[number];
            let began = Instant::now();
            runs.lock().unwrap().push(Run { name, number, began, ended: began + duration });
            sleep(duration).await;
            let count = runs_of(&runs.lock().unwrap(), name, number).count();
            if count <= failures { Err("the provider is away".into()) } else { Ok(()) }
        });
        relay = relay.job(&job);
        for (number, planned) in jobs.iter().enumerate() {
            let mut message = job_name.message(number, number).unwrap();
            if let Some(key) = planned.order_key {
                message = message.ordered_by(key.to_string()).unwrap();
            }
            outbox.add(message).unwrap();
        }
    }
    for after in &plan.stops {
        let worker = fixture.spawn(relay.clone());
        sleep(*after).await;
        let asked = Instant::now();
        worker.stop(HOUR).await;
        assert!(runs.lock().unwrap().iter().all(|run| run.began <= asked), "a job starts after a stop");
    }
    let worker = fixture.spawn(relay);
    let began = Instant::now();
    while outbox.outbox_depth().await.unwrap().waiting > 0 {
        assert!(began.elapsed() < HOUR, "some jobs never end");
        sleep(SECOND).await;
    }
    worker.stop(HOUR).await;
    assert_eq!(outbox.dead_letters(1).await.unwrap(), []);
    (runs.lock().unwrap().split_off(0), outbox.history())
}

fn runs_of(runs: &[Run], name: usize, number: usize) -> impl Iterator<Item = &Run> {
    runs.iter().filter(move |run| run.name == name && run.number == number)
}

fn assert_no_limit_is_exceeded(plan: &Plan, runs: &[Run]) {
    for (index, run) in runs.iter().enumerate() {
        let running = || runs[..=index].iter().filter(|other| run.began < other.ended);
        let in_slots = running().filter(|other| run.began < other.began + WITHIN).count();
        let of_name = running().filter(|other| other.name == run.name).count();
        assert!(in_slots <= plan.slots, "{run:?} has no slot");
        assert!(running().count() <= plan.engine_limit, "{run:?} exceeds the limit of the engine");
        assert!(
            plan.names[run.name].limit.is_none_or(|limit| of_name <= limit),
            "{run:?} exceeds the limit of its name"
        );
    }
}

fn assert_each_claim_ends_once(history: &[Entry]) {
    let mut claims = HashMap::<_, Vec<_>>::new();
    for entry in history {
        claims.entry((entry.id, entry.token)).or_default().push(entry.action);
    }
    for actions in claims.values() {
        let ends_once =
            matches!(actions[..], [Action::Claimed, Action::Published | Action::Failed | Action::Released]);
        assert!(ends_once, "a claimed message is not recorded or released once: {actions:?}");
    }
}

fn assert_each_job_succeeds_once_and_in_order(plan: &Plan, runs: &[Run]) {
    let mut last_end_of_key = HashMap::new();
    for (name, Name { jobs, .. }) in plan.names.iter().enumerate() {
        for (number, job) in jobs.iter().enumerate() {
            assert_eq!(
                runs_of(runs, name, number).count(),
                job.failures + 1,
                "the runs of job {number} of name {name}"
            );
            for run in runs_of(runs, name, number) {
                let previous = job.order_key.and_then(|key| last_end_of_key.insert(key, run.ended));
                assert!(previous.is_none_or(|ended| ended <= run.began), "{run:?} is out of order");
            }
        }
    }
}

/// Counts the jobs that start in a row while a name has a due job and no running one.
fn assert_no_name_starves(plan: &Plan, runs: &[Run]) {
    // Each other name may have one claim first, which fills the slots and prefetches up to four jobs for
    // each.
    let most = 5 * plan.slots * (plan.names.len() - 1) + plan.stops.len() * plan.slots;
    for (name, Name { jobs, .. }) in plan.names.iter().enumerate() {
        // A job with an order key may have to wait for the jobs of other names.
        let Some(last_number) = jobs.iter().rposition(|job| job.order_key.is_none()) else { continue };
        let mut busy_until = None;
        let mut overtaken = 0;
        for run in runs.iter().take_while(|run| (run.name, run.number) != (name, last_number)) {
            if run.name == name {
                busy_until = busy_until.max(Some(run.ended));
                overtaken = 0;
            } else if busy_until <= Some(run.began) {
                overtaken += 1;
            }
            assert!(
                overtaken <= most,
                "name {name} starves: {:?}",
                runs.iter().map(|run| run.name).collect::<Vec<_>>()
            );
        }
    }
}

#[test]
fn limits_hold_and_each_claim_ends_once_and_no_name_starves() {
    let chosen = env::var("IDEM_SEED").ok().map(|seed| seed.parse::<u64>().unwrap());
    let seeds: Vec<_> = chosen.map_or(0..rounds(100, 500), |seed| seed..seed + 1).collect();
    idem_test_kit::cores::map(&seeds, async |&seed| {
        let plan = Plan::draw(&mut Rng::with_seed(seed));
        if chosen.is_some() {
            println!("{plan:?}");
        }
        let (runs, history) = play(&plan).await;
        assert_no_limit_is_exceeded(&plan, &runs);
        assert_each_claim_ends_once(&history);
        assert_each_job_succeeds_once_and_in_order(&plan, &runs);
        assert_no_name_starves(&plan, &runs);
    });
}
