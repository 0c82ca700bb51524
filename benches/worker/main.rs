//! How fast a worker catches up: `cargo bench -p idem-benches --bench worker`.
//!
//! Clients have abandoned their requests, and the work itself takes no time. Two workers stand for two processes: each has a store
//! with connections of its own. Then a broker comes back after a night. The argument `backlog` measures only what
//! failing operations cost the live charges.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod backlog;

use std::{env, fs, time::Duration};

use async_trait::async_trait;
use idem::{
    BoxError, Engine, Fingerprint, KeyId, KeyStore as _, Operation, Policy, PostgresStore, Scope,
    SqliteStore, StoredResponse,
    outbox::{Message, Outgoing, Publisher, Relay},
    store::{ClaimOutcome, ClaimRequest, StoredRequest},
    worker::{Handler, Worker},
};
use idem_test_support::{Database, Postgres};
use sqlx::{PgPool, postgres::PgPoolOptions};
use tokio::{task::JoinSet, time::Instant};

/// The number of customers, whose messages have an order.
const KEYS: usize = 10_000;

struct Plan {
    fsync: &'static str,
    abandoned: usize,
    put_off: usize,
    messages: usize,
    backlog: backlog::Plan,
}

impl Plan {
    const FULL: Self = Self {
        fsync: "on",
        abandoned: 10_000,
        put_off: 2_500,
        messages: 100_000,
        backlog: backlog::Plan { failing: 20_000, rounds: 7, each: Worker::EVERY },
    };
    const TINY: Self = Self {
        fsync: "off",
        abandoned: 20,
        put_off: 5,
        messages: 200,
        backlog: backlog::Plan { failing: 32, rounds: 1, each: Duration::ZERO },
    };
}

fn main() {
    figures::run("worker", Plan::FULL, Plan::TINY, measure);
}

async fn measure(plan: Plan) {
    let server = Postgres::builder().setting("fsync", plan.fsync).start().await;
    beside_a_backlog(&plan.backlog, &server).await;
    if env::args().any(|argument| argument == "backlog") {
        return;
    }
    for workers in [1, 2] {
        let database = server.database().await;
        let store = open(&database).await;
        abandon(&store, plan.abandoned, 100).await;
        let began = Instant::now();
        let mut running = Vec::new();
        for _ in 0..workers {
            running.push(finishing(&open(&database).await, |_| Ok(())).spawn());
        }
        until_none(store.pool(), "SELECT count(*) FROM idempotency_key WHERE status = 'in_progress'").await;
        println!(
            "{} abandoned requests, {workers} worker(s): finished in {:.1} s, promised 120",
            plan.abandoned,
            began.elapsed().as_secs_f64()
        );
        for running in running {
            running.stop(Duration::ZERO).await;
        }
    }

    let database = server.database().await;
    let store = open(&database).await;
    abandon(&store, plan.put_off, 200_000).await;
    let worker = finishing(&store, |_| Err("the provider is away".into()));
    // The allocator keeps much of the memory with which this process has stored the requests.
    let before = resident();
    for _ in 0..20 {
        worker.pass().await.expect("a pass");
    }
    println!(
        "{} put-off requests of 200 kB: {before} MB resident before the worker and {} MB after it, promised 100",
        plan.put_off,
        resident()
    );

    let mut times = Vec::new();
    for snapshot in ["", ", with an open snapshot"] {
        let database = server.database().await;
        let store = open(&database).await;
        let mut reader =
            store.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ").await.expect("a transaction");
        if !snapshot.is_empty() {
            sqlx::query("SELECT count(*) FROM idempotency_key")
                .execute(&mut *reader)
                .await
                .expect("a snapshot");
        }
        let time = relay(&store, plan.messages).await;
        times.push(time);
        println!(
            "{} messages with {KEYS} order keys{snapshot}: published in {time:.1} s, promised 300",
            plan.messages
        );
        reader.rollback().await.expect("the end");
    }
    if let [without, with] = &*times {
        println!("  with a snapshot / without: {:.2}, promised 2", with / without);
    }
}

async fn beside_a_backlog(plan: &backlog::Plan, server: &Postgres) {
    let [empty, backlogged] = [server.database().await, server.database().await];
    backlog::measure("Postgres", plan, open(&empty).await, open(&backlogged).await).await;

    let folder = tempfile::tempdir().expect("a folder");
    let open = async |name| {
        let store = SqliteStore::connect(&format!("sqlite://{}/{name}", folder.path().display())).await;
        let store = store.expect("a store");
        store.migrate().await.expect("tables");
        store
    };
    backlog::measure("SQLite", plan, open("empty.db").await, open("backlogged.db").await).await;
}

/// Publishes this number of messages that have waited for their broker. Returns the time in seconds.
async fn relay(store: &PostgresStore, messages: usize) -> f64 {
    for batch in 0..messages / 100 {
        let mut tx = store.pool().begin().await.expect("a transaction");
        let message = |number| {
            let message =
                Message::new("order.charged", "application/json", vec![b'x'; 200]).expect("a message");
            message.ordered_by(format!("customer {}", (batch * 100 + number) % KEYS)).expect("an order key")
        };
        store.outbox().add_all(&mut tx, (0..100).map(message)).await.expect("they are added");
        tx.commit().await.expect("a commit");
    }
    let began = Instant::now();
    let running = Worker::new(store).with(Relay::new(store.clone(), Discard)).spawn();
    until_none(store.pool(), "SELECT count(*) FROM idempotency_key_outbox WHERE published_at IS NULL").await;
    let took = began.elapsed().as_secs_f64();
    running.stop(Duration::ZERO).await;
    took
}

async fn open(database: &Database) -> PostgresStore {
    let pool =
        PgPoolOptions::new().max_connections(10).connect_with(database.options()).await.expect("a pool");
    let store = PostgresStore::new(pool).await.expect("a store");
    store.migrate().await.expect("tables");
    store
}

/// Leaves this number of requests in progress, whose leases ended an hour ago.
async fn abandon(store: &PostgresStore, requests: usize, bytes: usize) {
    let mut claims = JoinSet::new();
    for number in 0..requests {
        let store = store.clone();
        claims.spawn(async move {
            let id =
                KeyId::new(Scope::new("bench").expect("a scope"), number.to_string().parse().expect("a key"));
            let same = Fingerprint::of("bench").body(b"{}").finish();
            let request = StoredRequest::new("orders", vec![b'x'; bytes]).expect("a request");
            let claim = ClaimRequest::new(id, same, Policy::LEASE, Policy::RETENTION).expect("a claim");
            let claimed = store.claim(&claim.with_request(request)).await.expect("an answer");
            assert!(matches!(claimed, ClaimOutcome::Claimed(_)));
        });
        if claims.len() >= 256 {
            claims.join_next().await;
        }
    }
    claims.join_all().await;
    let age = "UPDATE idempotency_key SET lease_until = lease_until - interval '1 hour'";
    sqlx::query(age).execute(store.pool()).await.expect("old leases");
}

fn finishing(store: &PostgresStore, work: fn(&[u8]) -> Result<(), BoxError>) -> Worker {
    let handler = Handler::new(
        &Engine::new(store.clone()),
        Policy::default(),
        Ok,
        move |op: Operation, order: bytes::Bytes| async move {
            work(&order)?;
            Ok::<_, BoxError>(op.complete(StoredResponse::new(201, "done")?).await?)
        },
    );
    Worker::new(store).finish("orders", handler)
}

async fn until_none(pool: &PgPool, count: &'static str) {
    loop {
        let left: i64 = sqlx::query_scalar(count).fetch_one(pool).await.expect("a count");
        if left == 0 {
            break;
        }
        let _ = tokio::time::timeout(Duration::from_millis(100), std::future::pending::<()>()).await;
    }
}

/// The memory of this process, in megabytes.
fn resident() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok()).unwrap_or_default() / 1000
}

/// Accepts every message at once.
#[derive(Debug)]
struct Discard;

#[async_trait]
impl Publisher for Discard {
    async fn publish(&self, _: &Outgoing) -> Result<(), BoxError> {
        Ok(())
    }
}
