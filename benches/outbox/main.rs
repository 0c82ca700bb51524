//! The cost of the outbox and its relay: `cargo bench -p idem-benches --bench outbox`.
//!
//! The library does each job. In the same run, SQL by hand does the same job on an equal table: the same INSERT in the same
//! transaction, and for the relay the usual loop of *select some, publish, mark*. They take turns, so that the figures differ
//! only by the library. Publishing itself costs nothing here.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod by_hand;
mod full_stream;
mod held;
mod ours;

use std::sync::Arc;

use async_trait::async_trait;
use idem::{PostgresStore, SqliteStore};
use idem_test_support::Postgres;
use sqlx::{PgPool, postgres::PgPoolOptions};
use tokio::time::Instant;

use by_hand::ByHand;
use figures::{Spread, rate, take_turns};
use ours::Ours;

/// The number of transactions at the same time.
const IN_FLIGHT: usize = 16;
/// The number of messages that are added, or relayed, at the same time.
const BATCH: usize = 100;

/// A way to add messages and to relay them.
#[async_trait]
trait Way: Send + Sync {
    /// One transaction that writes a row of its own and these messages.
    async fn add(&self, messages: usize);

    /// Publishes all waiting messages.
    async fn relay(&self);
}

fn main() {
    figures::run("outbox", Plan::FULL, Plan::TINY, measure);
}

/// The size of the measurement.
struct Plan {
    fsync: &'static str,
    rounds: usize,
    transactions: usize,
    relayed: usize,
    held: usize,
}

impl Plan {
    const FULL: Self = Self { fsync: "on", rounds: 11, transactions: 1600, relayed: 10_000, held: 100_000 };
    const TINY: Self = Self { fsync: "off", rounds: 1, transactions: IN_FLIGHT, relayed: 200, held: 1000 };
}

#[derive(Clone, Copy)]
enum Job {
    Add(usize),
    Relay,
}

async fn measure(plan: Plan) {
    let server = Postgres::builder().setting("fsync", plan.fsync).start().await;
    let database = server.database().await;
    let pool = PgPoolOptions::new().max_connections(32).test_before_acquire(false);
    let pool = pool.connect_with(database.options()).await.expect("a pool");
    let ours = Arc::new(Ours::new(&pool).await);
    let by_hand = Arc::new(ByHand::new(&pool).await);
    println!("\nmessages a second: median and quartiles of {} rounds", plan.rounds);
    for (name, job) in [
        ("added one by one", Job::Add(1)),
        ("added by the hundred", Job::Add(BATCH)),
        ("relayed", Job::Relay),
    ] {
        let ways: [Arc<dyn Way>; 2] = [Arc::clone(&ours) as _, Arc::clone(&by_hand) as _];
        let rates = take_turns(plan.rounds, &ways, async |way| {
            empty(&pool).await;
            turn(&plan, job, way).await
        });
        let [mine, theirs] = rates.await;
        line(&format!("{name}, idem"), &Spread::of(mine.clone()), 0);
        line(&format!("{name}, by hand"), &Spread::of(theirs.clone()), 0);
        line("  idem / by hand", &Spread::of_ratios(&mine, &theirs), 2);
    }

    println!("\ntransactions a second, each with its claim, a row and the answer");
    let rates = take_turns(plan.rounds, &[0, 1], async |&messages| {
        empty(&pool).await;
        let ours = Arc::clone(&ours);
        let tx = move || {
            let ours = Arc::clone(&ours);
            async move { ours.tx(messages).await }
        };
        rate(plan.transactions, IN_FLIGHT, tx).await
    });
    let [without, with] = rates.await;
    line("without a message", &Spread::of(without.clone()), 0);
    line("with one", &Spread::of(with.clone()), 0);
    line("  with / without", &Spread::of_ratios(&with, &without), 2);

    println!("\nadditional statements for messages in such a transaction");
    for (how, messages, statements) in ours::statements(&database).await {
        println!("  {how:<24} {messages:>9} {statements:>9}");
    }

    println!("\nmilliseconds from the start of a relay until a healthy topic is in its NATS stream");
    let streams = full_stream::Streams::new(&pool).await;
    let backlogs = [0, plan.relayed];
    let times = take_turns(plan.rounds, &backlogs, async |&backlog| {
        empty(&pool).await;
        streams.delay(backlog).await.as_secs_f64() * 1000.0
    });
    let [alone, behind] = times.await;
    line("alone", &Spread::of(alone.clone()), 1);
    line(&format!("behind {} for a full stream", plan.relayed), &Spread::of(behind.clone()), 1);
    line("  behind / alone", &Spread::of_ratios(&behind, &alone), 1);
    pool.close().await;
    beside_held_messages(&plan, &server).await;
}

async fn beside_held_messages(plan: &Plan, server: &Postgres) {
    /// The transactions of the two stores have no common trait.
    macro_rules! measure_on {
        ($name:literal, $store:ident, $urls:expr) => {
            println!("\nhealthy events a second, on {}", $name);
            let open = async |url: String| {
                let store = $store::connect(&url).await.expect("a store");
                store.migrate().await.expect("the tables");
                store
            };
            let [first, second] = $urls;
            let add = async |store: &$store, messages| {
                let mut tx = store.pool().begin().await.expect("a transaction");
                store.outbox().add_all(&mut tx, messages).await.expect("they are added");
                tx.commit().await.expect("a commit");
            };
            held::measure(plan, [open(first).await, open(second).await], add).await;
        };
    }
    let databases = [server.database().await, server.database().await];
    measure_on!("Postgres", PostgresStore, databases.each_ref().map(idem_test_support::Database::url));
    let folder = tempfile::tempdir().expect("a folder");
    measure_on!(
        "SQLite",
        SqliteStore,
        ["held", "empty"].map(|name| format!("sqlite://{}/{name}.db", folder.path().display()))
    );
}

fn line(name: &str, spread: &Spread, digits: usize) {
    let Spread { low, median, high } = spread;
    println!("  {name:<34} {median:>9.digits$}   ({low:.digits$} to {high:.digits$})");
}

#[expect(clippy::cast_precision_loss, reason = "counts of a bench")]
async fn turn(plan: &Plan, job: Job, way: &Arc<dyn Way>) -> f64 {
    match job {
        Job::Add(messages) => {
            let (way, transactions) = (Arc::clone(way), (plan.transactions / messages).max(IN_FLIGHT));
            let add = move || {
                let way = Arc::clone(&way);
                async move { way.add(messages).await }
            };
            rate(transactions, IN_FLIGHT, add).await * messages as f64
        }
        Job::Relay => {
            for _ in 0..plan.relayed / BATCH {
                way.add(BATCH).await;
            }
            let begun = Instant::now();
            way.relay().await;
            plan.relayed as f64 / begun.elapsed().as_secs_f64()
        }
    }
}

async fn empty(pool: &PgPool) {
    let sql = "TRUNCATE idempotency_key, idempotency_key_outbox, by_hand, note";
    sqlx::raw_sql(sql).execute(pool).await.expect("empty tables");
}
