//! Queued jobs beside `graphile_worker`: `cargo bench --manifest-path benches/peer/Cargo.toml --bench queue`.
//! After `--`, any of `quick provider slow lone` chooses tables.
//!
//! Each queue runs 16 jobs at once on one Postgres, with a pool of 32. A job waits for its time, and inserts a row.

mod queues;

use std::{env, ops::Range, time::Duration};

use figures::{Spread, take_turns};
use idem_test_support::Postgres;
use queues::{Payout, Queue, Way};
use tokio::time::{Instant, sleep};

const WAYS: [Way; 4] = [Way::Idem, Way::IdemWriteSet, Way::Graphile, Way::GraphileBatched];

struct Plan {
    fsync: &'static str,
    rounds: usize,
    quick_jobs: i64,
    /// The rounds of a table whose jobs wait.
    steady_rounds: usize,
    /// The jobs whose ends are timed, by their place in the order of ends.
    provider_jobs: Range<i64>,
    slow_jobs: Range<i64>,
    lone_jobs: i64,
}

impl Plan {
    const FULL: Self = Self {
        fsync: "on",
        rounds: 7,
        quick_jobs: 4000,
        steady_rounds: 3,
        provider_jobs: 40..360,
        slow_jobs: 800..5600,
        lone_jobs: 60,
    };
    const TINY: Self = Self {
        fsync: "off",
        rounds: 1,
        quick_jobs: 100,
        steady_rounds: 1,
        provider_jobs: 1..17,
        slow_jobs: 1..50,
        lone_jobs: 2,
    };
}

fn main() {
    figures::run("queue", Plan::FULL, Plan::TINY, measure);
}

async fn measure(plan: Plan) {
    let chosen: Vec<_> = env::args().skip(1).filter(|it| !it.starts_with('-')).collect();
    let is_chosen = |table: &str| chosen.is_empty() || chosen.iter().any(|it| it == table);
    let server = Postgres::builder().setting("fsync", plan.fsync).start().await;
    if is_chosen("quick") {
        let rates =
            take_turns(plan.rounds, &WAYS, async |way| quick(&server, *way, plan.quick_jobs).await).await;
        table("quick jobs a second", &rates);
    }
    if is_chosen("provider") {
        let measure = async |way: &Way| steady(&server, *way, |_| 300, &plan.provider_jobs).await;
        let rates = take_turns(plan.steady_rounds, &WAYS, measure).await;
        table("jobs a second if each takes 300 ms, of at most 53", &rates);
    }
    if is_chosen("slow") {
        let millis = |id| if id % 100 == 50 { 5000 } else { 0 };
        let measure = async |way: &Way| steady(&server, *way, millis, &plan.slow_jobs).await;
        let rates = take_turns(plan.steady_rounds, &WAYS, measure).await;
        table("jobs a second if one in a hundred takes 5 s, of at most 320", &rates);
    }
    if is_chosen("lone") {
        let delays =
            take_turns(plan.steady_rounds, &WAYS, async |way| lone(&server, *way, plan.lone_jobs).await);
        table("median ms from the commit of a lone job to its start", &delays.await);
    }
}

/// Returns the jobs a second, until the queue has recorded the last one.
async fn quick(server: &Postgres, way: Way, jobs: i64) -> f64 {
    let mut queue = Queue::open(server, way).await;
    queue.fill(&(0..jobs).map(|id| Payout { id, millis: 0 }).collect::<Vec<_>>()).await;
    let began = Instant::now();
    queue.start();
    queue.wait_for(jobs).await;
    while queue.unrecorded().await > 0 {
        sleep(Duration::from_millis(5)).await;
    }
    let rate = jobs as f64 / began.elapsed().as_secs_f64();
    queue.close().await;
    rate
}

/// Returns the jobs a second, while more are waiting.
async fn steady(server: &Postgres, way: Way, millis: fn(i64) -> u64, timed: &Range<i64>) -> f64 {
    let mut queue = Queue::open(server, way).await;
    queue.fill(&(0..timed.end + 1000).map(|id| Payout { id, millis: millis(id) }).collect::<Vec<_>>()).await;
    queue.start();
    queue.wait_for(timed.start).await;
    let began = Instant::now();
    queue.wait_for(timed.end).await;
    let rate = (timed.end - timed.start) as f64 / began.elapsed().as_secs_f64();
    queue.close().await;
    rate
}

/// Returns the median time in milliseconds from sending the commit to the job's first line.
async fn lone(server: &Postgres, way: Way, jobs: i64) -> f64 {
    let mut queue = Queue::open(server, way).await;
    queue.start();
    let mut delays = Vec::new();
    for id in 0..jobs {
        sleep(Duration::from_millis(70)).await;
        let committing = queue.add(&[Payout { id, millis: 0 }]).await;
        queue.wait_for(id + 1).await;
        delays.push((queue.last_start() - committing).as_secs_f64() * 1000.0);
    }
    queue.close().await;
    Spread::of(delays).median
}

fn table(title: &str, figures: &[Vec<f64>; 4]) {
    let [idem, write_set, graphile, _] = figures;
    println!("\n{title}: median and quartiles of {} rounds", idem.len());
    for (way, rounds) in WAYS.iter().zip(figures) {
        let Spread { low, median, high } = Spread::of(rounds.clone());
        println!("  {:<26} {median:>8.1}   ({low:.1} to {high:.1})", way.name());
    }
    for (name, ours) in [("idem / graphile_worker", idem), ("the same with a write set", write_set)] {
        let Spread { low, median, high } = Spread::of_ratios(ours, graphile);
        println!("  {name:<26} {median:>8.2}   ({low:.2} to {high:.2})");
    }
}
