//! The load that a Redis in front of Postgres saves, and its cost:
//! `cargo bench -p idem-benches --bench storm`.
//!
//! The same store runs with and without Redis, in the same run and in turns. Postgres syncs its commits.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod contest;
mod duplicates;
mod server;
mod ways;

use std::{sync::Arc, time::Duration};

use idem::{
    PostgresStore,
    redis_cache::{Hints, NegativeCache},
};
use idem_test_support::{Postgres, Redis};
use sqlx::{ConnectOptions as _, PgPool, postgres::PgPoolOptions};

use contest::{Contestant, Length, Turn, contest, median};
use duplicates::Storm;
use figures::Spread;
use ways::{Fresh, Replay};

const MANY: usize = 32;
const TABLES: &str = "idempotency_key";

fn main() {
    server::serve_if_asked();
    figures::run("storm", Plan::FULL, Plan::TINY, measure);
}

/// The size of the measurement.
struct Plan {
    fsync: &'static str,
    length: Length,
    storm: Storm,
}

impl Plan {
    const FULL: Self = Self {
        fsync: "on",
        length: Length { rounds: 11, turn: Duration::from_millis(300) },
        storm: Storm { servers: 8, keys: 16, work: Duration::from_secs(2), rounds: 3 },
    };
    const TINY: Self = Self {
        fsync: "off",
        length: Length { rounds: 1, turn: Duration::from_millis(10) },
        storm: Storm { servers: 2, keys: 1, work: Duration::from_millis(50), rounds: 1 },
    };
}

async fn measure(plan: Plan) {
    let server =
        Postgres::builder().setting("fsync", plan.fsync).setting("max_connections", "600").start().await;
    let database = server.database().await;
    let pool = PgPoolOptions::new().max_connections(32).min_connections(32).test_before_acquire(false);
    let pool = pool.connect_with(database.options()).await.expect("a pool");
    let postgres = PostgresStore::new(pool.clone()).await.expect("a store");
    postgres.migrate().await.expect("a table");
    let redis = Redis::own().await;
    let hints = Hints::open(&redis.url()).expect("a URL");
    hints.connect().await.expect("a Redis");
    plan.storm.compare(database.options().to_url_lossy().as_str(), &redis.url()).await;

    let cached = NegativeCache::new(postgres.clone(), hints);
    let ways: [Arc<dyn Contestant>; 2] = [
        Arc::new(Fresh::new("Postgres", postgres.clone())),
        Arc::new(Fresh::new("Redis in front", cached.clone())),
    ];
    for in_flight in [1, MANY] {
        println!(
            "\nfresh keys, {in_flight} in flight: claimed and completed a second, and the ratio to Postgres"
        );
        compare(&ways, &pool, in_flight, plan.length).await;
    }
    let ways: [Arc<dyn Contestant>; 2] = [
        Arc::new(Replay::new("Postgres", postgres.clone())),
        Arc::new(Replay::new("Redis in front", cached.clone())),
    ];
    println!("\nreplays of one answer, {MANY} in flight");
    compare(&ways, &pool, MANY, plan.length).await;

    redis.stop().await;
    let ways: [Arc<dyn Contestant>; 2] =
        [Arc::new(Fresh::new("Postgres", postgres)), Arc::new(Fresh::new("Redis stopped", cached))];
    for in_flight in [1, MANY] {
        println!("\nfresh keys while Redis is stopped, {in_flight} in flight");
        compare(&ways, &pool, in_flight, plan.length).await;
    }
    pool.close().await;
}

/// Compares each way with the first.
async fn compare<const N: usize>(
    ways: &[Arc<dyn Contestant>; N],
    pool: &PgPool,
    in_flight: usize,
    length: Length,
) {
    let turns = contest(ways, (pool, TABLES), in_flight, length).await;
    let rates: Vec<Vec<f64>> = turns.iter().map(|turns| turns.iter().map(Turn::rate).collect()).collect();
    let [first, ..] = rates.as_slice() else { return };
    for ((way, turns), rates) in ways.iter().zip(&turns).zip(&rates) {
        let [rate, half, most] = [Turn::rate, Turn::half, Turn::most].map(|of| median(turns, of));
        let Spread { low, median: ratio, high } = Spread::of_ratios(rates, first);
        println!(
            "  {:<34} {rate:>7.0}  {half:>6.2} ms {most:>6.2} ms    {ratio:.3} ({low:.2} to {high:.2})",
            way.name()
        );
    }
}
