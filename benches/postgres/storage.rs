//! Counts what operations cost the server's disk, and how many completions are heap-only updates, which stay on their page and touch
//! no index.
//!
//! Real work takes time: a page is full of claims before the first of them is completed, and the answers need more room than the
//! claims left. So every task holds several open claims. It completes the oldest one when it makes a new one.

use std::collections::VecDeque;

use idem::{KeyStore as _, PostgresStore};
use idem_test_support::Database;
use tokio::task::JoinSet;

use crate::stores::{self, claim};
use figures::keys::{RETENTION, answer, request};

const IN_FLIGHT: usize = 1024;
/// The open claims of each task.
const OPEN: usize = 4;

#[expect(clippy::cast_precision_loss, reason = "counts of a bench")]
pub(crate) async fn measure(database: &Database, operations: usize) {
    let pool = stores::pool(database).await;
    let store = PostgresStore::new(pool.clone()).await.expect("a store");
    store.migrate().await.expect("a table");
    let position = "SELECT (pg_current_wal_insert_lsn() - '0/0')::float8";
    let before: f64 = sqlx::query_scalar(position).fetch_one(&pool).await.expect("a position");
    let mut tasks = JoinSet::new();
    for _ in 0..IN_FLIGHT {
        tasks.spawn(work(store.clone(), operations.div_ceil(IN_FLIGHT)));
    }
    tasks.join_all().await;
    let after: f64 = sqlx::query_scalar(position).fetch_one(&pool).await.expect("a position");
    let heap: i64 = sqlx::query_scalar("SELECT pg_relation_size('idempotency_key')")
        .fetch_one(&pool)
        .await
        .expect("a size");
    pool.close().await;

    let done = operations.div_ceil(IN_FLIGHT) * IN_FLIGHT;
    let share = heap_only(database, done).await;
    println!("\n{done} operations, {IN_FLIGHT} in flight, {OPEN} open claims each");
    println!("    heap-only completions      {:>8.1} %, promised 95", share * 100.0);
    println!("    heap per operation         {:>8.0} bytes", heap as f64 / done as f64);
    println!("    WAL per operation          {:>8.0} bytes", (after - before) / done as f64);
}

async fn work(store: PostgresStore, operations: usize) {
    let (mut open, answer) = (VecDeque::new(), answer());
    for _ in 0..operations {
        open.push_back(claim(&store, &request()).await);
        if open.len() >= OPEN {
            let oldest = open.pop_front().expect("an open claim");
            store.complete(&oldest, &answer, RETENTION).await.expect("an end");
        }
    }
    for claim in open {
        store.complete(&claim, &answer, RETENTION).await.expect("an end");
    }
}

/// The share of heap-only updates, from 0 to 1.
async fn heap_only(database: &Database, done: usize) -> f64 {
    const COUNTS: &str = "
        SELECT n_tup_upd, n_tup_hot_upd::float8 / greatest(n_tup_upd, 1) FROM pg_stat_user_tables, pg_sleep(0.02)
        WHERE relid = 'idempotency_key'::regclass";
    let pool = database.pool(1).await;
    // Postgres adds the counts of a connection to its statistics when the connection ends.
    loop {
        let (all, share): (i64, f64) = sqlx::query_as(COUNTS).fetch_one(&pool).await.expect("counts");
        if usize::try_from(all).expect("a count") >= done {
            return share;
        }
    }
}
