//! Whole requests through axum, beside the usual recipe on its own table: `cargo bench --bench request`.
//!
//! `IDEM_BENCH_ROWS` fills both tables with so many keys first.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod link;
mod load;
mod ours;
mod recipe;

use std::{env, time::Duration};

use axum::Router;
use idem_test_support::Postgres;
use sqlx::PgPool;

use figures::{Spread, take_turns};
use link::Link;
use load::{Job, Load, Round};

const ORDER: &str = "INSERT INTO orders (item, charge) VALUES ($1, $2)";
/// As long as the id that the provider of idem's handler returns.
const CHARGE: &str = "ch_0123456789abcdef0123456789abcdef";
const CONNECTIONS: u32 = 32;

struct Plan {
    fsync: &'static str,
    rounds: usize,
    each: Duration,
    in_flight: &'static [usize],
    rows: i64,
}

impl Plan {
    const FULL: Self =
        Self { fsync: "on", rounds: 5, each: Duration::from_millis(600), in_flight: &[1, 32, 256], rows: 0 };
    const TINY: Self = Self { fsync: "off", rounds: 1, each: Duration::ZERO, in_flight: &[2], rows: 10 };
}

fn main() {
    let rows = env::var("IDEM_BENCH_ROWS").map_or(0, |it| it.parse().expect("IDEM_BENCH_ROWS is a number"));
    figures::run("request", Plan { rows, ..Plan::FULL }, Plan::TINY, measure);
}

async fn measure(plan: Plan) {
    let server =
        Postgres::builder().setting("fsync", plan.fsync).setting("max_connections", "200").start().await;
    let database = server.database().await;
    let (direct, pool) = (database.options(), database.pool(1).await);
    sqlx::raw_sql(recipe::TABLES).execute(&pool).await.expect("tables");
    let apps = [recipe::app(direct.clone()), ours::app(direct.clone()).await];
    fill(&apps, &pool, plan.rows).await;
    println!("\non loopback, after {} keys; medians of {} rounds", plan.rows, plan.rounds);
    table(&plan, &apps, &pool, None).await;

    let link = Link::to(format!("{}:{}", direct.get_host(), direct.get_port()), Duration::from_millis(1));
    let delayed = direct.host("127.0.0.1").port(link.port);
    println!("\nwith 1 ms more for each round trip");
    table(&plan, &[recipe::app(delayed.clone()), ours::app(delayed).await], &pool, Some(&link)).await;
}

/// Copies the row of one real charge under random keys.
async fn fill(apps: &[Router; 2], pool: &PgPool, rows: i64) {
    for (app, copy) in apps.iter().zip([recipe::COPY, ours::COPY]) {
        load::send(app, Job::Charge, uuid::Uuid::new_v4()).await;
        sqlx::query(copy).bind(rows).execute(pool).await.expect("rows");
    }
    if rows > 0 {
        for sql in ["VACUUM ANALYZE", "CHECKPOINT"] {
            sqlx::raw_sql(sql).execute(pool).await.expect("maintenance");
        }
    }
}

async fn table(plan: &Plan, apps: &[Router; 2], pool: &PgPool, link: Option<&Link>) {
    println!(
        "job           in flight  way     requests/s  p99 ms  commits  trips  WAL bytes  ratio (quartiles)"
    );
    for job in [Job::Charge, Job::AtMostOnce, Job::Replay] {
        for &in_flight in plan.in_flight {
            let load = Load { job, in_flight, each: plan.each, pool, link };
            let [recipe, ours] = take_turns(plan.rounds, apps, async |app| load.round(app).await).await;
            let Spread { low, median, high } =
                Spread::of(ours.iter().zip(&recipe).map(|(ours, recipe)| ours.rate / recipe.rate).collect());
            println!("{:<13} {in_flight:>9}  recipe  {}", job.name(), line(&recipe));
            println!("{:23}  idem    {}  {median:.2} ({low:.2} to {high:.2})", "", line(&ours));
        }
    }
}

fn line(rounds: &[Round]) -> String {
    let median = |figure: fn(&Round) -> f64| Spread::of(rounds.iter().map(figure).collect()).median;
    let trips = median(|it| it.trips);
    format!(
        "{:>10.0} {:>7.1} {:>8.2} {:>6} {:>10.0}",
        median(|it| it.rate),
        median(|it| it.p99),
        median(|it| it.commits),
        if trips > 0.0 { format!("{trips:.2}") } else { "-".to_owned() },
        median(|it| it.wal)
    )
}
