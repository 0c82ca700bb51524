//! The cost of queued jobs, compared with `Job::run`: `cargo bench -p idem-benches --bench queue`.
//!
//! The job makes one keyed call that returns at once, and commits a row. Both ways run equally many at a time.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

use std::{fs, time::Duration};

use figures::{Spread, rate, take_turns};
use idem::{Effect, Engine, Job, Operation, PostgresStore, SqliteStore, outbox::Relay};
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
}

impl Plan {
    const FULL: Self = Self { fsync: "on", rounds: 7, jobs: 3200, backlogs: [10_000, 100_000] };
    const TINY: Self = Self { fsync: "off", rounds: 1, jobs: AT_ONCE, backlogs: [AT_ONCE, 2 * AT_ONCE] };
}

/// Measures one store. The transactions of the two have no common trait.
macro_rules! measure_on {
    ($store:expr, $plan:expr) => {{
        let store = $store;
        store.migrate().await.expect("the tables");
        sqlx::query("CREATE TABLE payouts (cents bigint)").execute(store.pool()).await.expect("a table");
        let own = store.clone();
        let job =
            Job::new(&Engine::new(store.clone()), "payout", async move |mut op: Operation, cents: i64| {
                op.effect("pay", Effect::keyed(Duration::from_hours(6)), async |_| Ok(())).await?;
                let mut tx = own.begin(op).await?;
                sqlx::query("INSERT INTO payouts VALUES ($1)").bind(cents).execute(&mut *tx).await?;
                Ok(tx.finish(()).await?)
            });
        let queue = async |jobs: usize| {
            for _ in 0..jobs / AT_ONCE {
                let messages = (0..AT_ONCE).map(|_| job.message(new_key(), 500).expect("a message"));
                let mut tx = store.pool().begin().await.expect("a transaction");
                store.outbox().add_all(&mut tx, messages).await.expect("queued");
                tx.commit().await.expect("committed");
            }
        };
        compare($plan, &job, &Relay::without_publisher(store.clone()).job(&job), queue).await;
    }};
}

async fn measure(plan: Plan) {
    println!("\nPostgres");
    let server = Postgres::builder().setting("fsync", plan.fsync).start().await;
    let database = server.database().await;
    measure_on!(PostgresStore::connect(&database.url()).await.expect("a store"), &plan);

    println!("\nSQLite");
    let folder = tempfile::tempdir().expect("a folder");
    let url = format!("sqlite://{}/shop.db", folder.path().display());
    measure_on!(SqliteStore::connect(&url).await.expect("a store"), &plan);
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
