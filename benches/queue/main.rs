//! The cost of queued jobs, compared with `Job::run`: `cargo bench -p idem-benches --bench queue`.
//!
//! The job makes one keyed call that returns at once, and commits a row. Both ways run equally many at a time.
//! It also compares an idle poll beside many delayed jobs with one of an empty table.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::disallowed_methods, reason = "delayed jobs need a time of day")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

use std::{
    fs,
    time::{Duration, SystemTime},
};

use figures::{Spread, rate, take_turns};
use idem::{
    Effect, Engine, Job, JobName, Operation, PostgresStore, SqliteStore,
    outbox::{OutboxStore, Relay},
};
use idem_test_support::Postgres;
use tokio::time::Instant;
use uuid::Uuid;

/// The default of `Relay::concurrency`.
const IN_FLIGHT: usize = 16;
/// The jobs that one transaction queues.
const AT_ONCE: usize = 100;

fn main() {
    figures::run("queue", Plan::FULL, Plan::TINY, measure);
}

/// The size of the measurement.
struct Plan {
    fsync: &'static str,
    rounds: usize,
    jobs: usize,
    backlogs: [usize; 2],
    delayed: usize,
    polls: usize,
}

impl Plan {
    const FULL: Self = Self {
        fsync: "on",
        rounds: 7,
        jobs: 3200,
        backlogs: [10_000, 100_000],
        delayed: 1_000_000,
        polls: 500,
    };
    const TINY: Self = Self {
        fsync: "off",
        rounds: 1,
        jobs: AT_ONCE,
        backlogs: [AT_ONCE, 2 * AT_ONCE],
        delayed: AT_ONCE,
        polls: 2,
    };
}

/// Measures one store. The transactions of the two have no common trait.
macro_rules! measure_on {
    ($store:expr, $plan:expr) => {{
        let store = $store;
        store.migrate().await.expect("the tables");
        sqlx::query("CREATE TABLE payouts (cents bigint)").execute(store.pool()).await.expect("a table");
        let own = store.clone();
        let name: JobName<i64> = JobName::new("payout");
        let job =
            name.job(&Engine::new(store.clone()), (), async move |mut op: Operation, (), cents: i64| {
                op.effect("pay", Effect::keyed(Duration::from_hours(6)), async |_| Ok(())).await?;
                let mut tx = own.begin(op).await?;
                sqlx::query("INSERT INTO payouts VALUES ($1)").bind(cents).execute(&mut *tx).await?;
                Ok(tx.finish(()).await?)
            });
        let queue = async |jobs: usize| {
            for _ in 0..jobs / AT_ONCE {
                let messages = (0..AT_ONCE).map(|_| name.message(new_key(), 500).expect("a message"));
                let mut tx = store.pool().begin().await.expect("a transaction");
                store.outbox().add_all(&mut tx, messages).await.expect("queued");
                tx.commit().await.expect("committed");
            }
        };
        compare($plan, &job, &Relay::without_publisher(store.clone()).job(&job), queue).await;
    }};
}

/// Takes two new stores, and fills the first.
macro_rules! poll_on {
    ($stores:expr, $plan:expr) => {{
        let stores = $stores;
        for store in &stores {
            store.migrate().await.expect("the tables");
        }
        let name = JobName::<()>::new("renewal").longest_delay(Duration::from_hours(15 * 24));
        let job = |store: &_| name.job(&Engine::new(Clone::clone(store)), (), async |_, (), ()| Ok(()));
        let jobs = stores.each_ref().map(job);
        for _ in 0..$plan.delayed / AT_ONCE {
            let time =
                || SystemTime::now() + Duration::from_hours(24 + u64::from(Uuid::new_v4().as_bytes()[0]));
            let messages = (0..AT_ONCE).map(|_| name.message_at(new_key(), (), time()).expect("a message"));
            let mut tx = stores[0].pool().begin().await.expect("a transaction");
            stores[0].outbox().add_all(&mut tx, messages).await.expect("queued");
            tx.commit().await.expect("committed");
        }
        let [full, empty] = stores;
        let relays = [(&full, &jobs[0]), (&empty, &jobs[1])];
        let relays = relays.map(|(store, job)| Relay::without_publisher(store.clone()).job(job));
        compare_polls($plan, "a poll", &relays, async |relay| {
            assert_eq!(relay.pass().await.expect("a pass").claimed, 0);
        })
        .await;
        compare_polls($plan, "the gauges", &[full, empty], async |store| {
            assert_eq!(OutboxStore::outbox_depth(store).await.expect("a count").waiting, 0);
        })
        .await;
    }};
}

async fn measure(plan: Plan) {
    println!("\nPostgres");
    let server = Postgres::builder().setting("fsync", plan.fsync).start().await;
    let database = server.database().await;
    measure_on!(PostgresStore::connect(&database.url()).await.expect("a store"), &plan);
    let (full, empty) = (server.database().await, server.database().await);
    let connect = async |url: String| PostgresStore::connect(&url).await.expect("a store");
    poll_on!([connect(full.url()).await, connect(empty.url()).await], &plan);

    println!("\nSQLite");
    let folder = tempfile::tempdir().expect("a folder");
    let url = |name: &str| format!("sqlite://{}/{name}.db", folder.path().display());
    let connect = async |name: &str| SqliteStore::connect(&url(name)).await.expect("a store");
    measure_on!(connect("shop").await, &plan);
    poll_on!([connect("full").await, connect("empty").await], &plan);
}

/// The first of the two has the delayed jobs.
#[expect(clippy::future_not_send, reason = "it stays on the thread that measures")]
#[expect(clippy::cast_precision_loss, reason = "counts of a bench")]
async fn compare_polls<T>(plan: &Plan, what: &str, both: &[T; 2], poll: impl AsyncFn(&T)) {
    let times = take_turns(plan.rounds, both, async |it| {
        let begun = Instant::now();
        for _ in 0..plan.polls {
            poll(it).await;
        }
        begun.elapsed().as_secs_f64() * 1e6 / plan.polls as f64
    });
    let [full, empty] = times.await;
    println!("microseconds for {what}");
    line(&format!("{} delayed", plan.delayed), &Spread::of(full.clone()), 0);
    line("empty", &Spread::of(empty.clone()), 0);
    line("  delayed / empty", &Spread::of_ratios(&full, &empty), 2);
}

#[expect(clippy::future_not_send, reason = "it stays on the thread that measures")]
async fn compare(plan: &Plan, job: &Job<i64, ()>, relay: &Relay, queue: impl AsyncFn(usize)) {
    let rates = take_turns(plan.rounds, &[true, false], async |&is_queued| {
        if is_queued {
            queue(plan.jobs).await;
            return drain(relay, plan.jobs).await;
        }
        let job = job.clone();
        let run = move || {
            let job = job.clone();
            async move { job.run(new_key(), 500).await.expect("a result") }
        };
        rate(plan.jobs, IN_FLIGHT, run).await
    });
    let [queued, direct] = rates.await;
    println!("jobs a second: median and quartiles of {} rounds", plan.rounds);
    line("queued", &Spread::of(queued.clone()), 0);
    line("Job::run", &Spread::of(direct.clone()), 0);
    line("  queued / run", &Spread::of_ratios(&queued, &direct), 2);

    for backlog in plan.backlogs {
        queue(backlog).await;
        // Linux starts the peak anew.
        drop(fs::write("/proc/self/clear_refs", "5"));
        let rate = drain(relay, backlog).await;
        let peak = peak_memory().map_or("unknown".to_owned(), |kib| format!("{} MiB", kib / 1024));
        println!("a backlog of {backlog}: {rate:.0} jobs a second, peak memory {peak}");
    }
}

/// Returns the jobs a second.
#[expect(clippy::cast_precision_loss, reason = "counts of a bench")]
async fn drain(relay: &Relay, jobs: usize) -> f64 {
    let begun = Instant::now();
    let mut ended = 0;
    while ended < jobs as u64 {
        let report = relay.pass().await.expect("a pass");
        assert_eq!(report.failed, 0);
        ended += report.published;
    }
    jobs as f64 / begun.elapsed().as_secs_f64()
}

fn new_key() -> String {
    Uuid::new_v4().to_string()
}

/// In KiB.
fn peak_memory() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    status.split("VmHWM:").nth(1)?.split_whitespace().next()?.parse().ok()
}

fn line(name: &str, spread: &Spread, digits: usize) {
    let Spread { low, median, high } = spread;
    println!("  {name:<20} {median:>9.digits$}   ({low:.digits$} to {high:.digits$})");
}
