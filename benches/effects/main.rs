//! How time and WAL of one operation grow with its effects: `cargo bench -p idem-benches --bench effects`.
//!
//! The effects are keyed, their calls cost nothing, and their results are random, so that Postgres cannot
//! compress them. The sizes take turns.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod resumed;

use std::time::Duration;

use figures::{Spread, take_turns};
use idem::{
    BoxError, Effect, Engine, Fingerprint, KeyId, MemoryStore, Operation, Policy, PostgresStore, Scope,
    StoredResponse, engine::Answer,
};
use idem_test_support::Postgres;
use sqlx::PgPool;
use tokio::time::Instant;
use uuid::Uuid;

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

struct Plan {
    fsync: &'static str,
    rounds: usize,
    effects: [usize; 3],
}

#[derive(Clone, Copy, Debug)]
enum Form {
    /// `Operation::effect` in a loop, without inputs.
    Loop,
    /// `Operation::effects`, 8 at a time.
    List,
}

fn main() {
    let full = Plan { fsync: "on", rounds: 7, effects: [10, 100, 1000] };
    figures::run("effects", full, Plan { fsync: "off", rounds: 1, effects: [1, 4, 40] }, measure);
}

async fn measure(plan: Plan) {
    let server = Postgres::builder().setting("fsync", plan.fsync).start().await;
    let database = server.database().await;
    let postgres = PostgresStore::new(database.pool(8).await).await.expect("a store");
    postgres.migrate().await.expect("the tables");
    println!("\none operation: medians of {} rounds, and their ratios to the row above", plan.rounds);
    println!("store     form  result  effects         ms  ratio     WAL KB  ratio");
    for (store, engine, pool) in [
        ("postgres", Engine::new(postgres.clone()), Some(postgres.pool())),
        ("memory", Engine::new(MemoryStore::new()), None),
    ] {
        for (form, bytes) in [(Form::List, 32), (Form::List, 1024), (Form::Loop, 32), (Form::Loop, 1024)] {
            let rounds = take_turns(plan.rounds, &plan.effects, async |&effects| {
                let before = wal(pool).await;
                (milliseconds(&engine, form, effects, bytes).await, wal(pool).await - before)
            });
            let mut above: [f64; 2] = [0.0; 2];
            for (effects, rounds) in plan.effects.iter().zip(rounds.await) {
                let (time, wal): (Vec<f64>, Vec<f64>) = rounds.into_iter().unzip();
                print!("{store:<9} {form:?} {bytes:>5} B {effects:>8}");
                for (figures, above) in [time, wal].into_iter().zip(&mut above) {
                    let median = Spread::of(figures).median;
                    let ratio = if *above > 0.0 { format!("{:.1}", median / *above) } else { String::new() };
                    print!(" {median:>10.2} {ratio:>6}");
                    *above = median;
                }
                println!();
            }
        }
    }
    resumed::measure(plan.rounds, 1000).await;
}

/// The position of the server's WAL, in KB.
async fn wal(pool: Option<&PgPool>) -> f64 {
    let Some(pool) = pool else { return 0.0 };
    let position = sqlx::query_scalar("SELECT (pg_current_wal_insert_lsn() - '0/0')::float8 / 1000");
    position.fetch_one(pool).await.expect("a position")
}

async fn milliseconds(engine: &Engine, form: Form, effects: usize, bytes: usize) -> f64 {
    let random = || Uuid::new_v4().simple().to_string();
    let item = |payee| (format!("pay {payee}"), (0..bytes / 32).map(|_| random()).collect());
    let list: Vec<(String, String)> = (0..effects).map(item).collect();
    let work = async move |mut op: Operation| {
        match form {
            Form::List => drop(op.effects(list, KEYED, 8, async |result, _| Ok(result)).await?),
            Form::Loop => {
                for (name, result) in list {
                    op.effect(name, KEYED, async |_| Ok(result)).await?;
                }
            }
        }
        Ok::<_, BoxError>(StoredResponse::new(201, "paid")?)
    };
    let id = KeyId::new(Scope::new("bench").expect("a scope"), random().parse().expect("a key"));
    let begun = Instant::now();
    let answer = engine.run(id, Fingerprint::of("payouts").finish(), &Policy::default(), work).await;
    assert!(matches!(answer, Ok(Answer::Executed(_))), "{answer:?}");
    begun.elapsed().as_secs_f64() * 1000.0
}
