//! Measures the calls of operators and sweepers on a large table.

use std::time::Duration;

use idem::{
    KeyStore as _, PostgresStore,
    admin::{Admin as _, Search as _, Wanted},
    store::{RecoveryPoint, Repeat},
};
use idem_test_support::{Database, elapse};
use sqlx::PgPool;
use tokio::time::Instant;

use crate::stores::{self, claim};
use figures::{
    Spread,
    keys::{RETENTION, answer, request},
};

/// The time within which each call should end.
const PROMISED: Duration = Duration::from_millis(50);
const STUCK: usize = 100;
const TIMES: usize = 50;

pub(crate) async fn measure(database: &Database, keys: usize) {
    let pool = stores::pool(database).await;
    let store = PostgresStore::new(pool.clone()).await.expect("a store");
    store.migrate().await.expect("a table");
    fill(&store, &pool, keys).await;
    println!("\n{keys} ended keys, {STUCK} stuck operations, median of {TIMES} calls, promised {PROMISED:?}");
    // The first sweep looks for late operations in the whole table.
    store.sweep(1).await.expect("a sweep");
    let mut finds = Vec::new();
    let mut sweeps = Vec::new();
    let mut searches = Vec::new();
    for _ in 0..TIMES {
        let begun = Instant::now();
        assert_eq!(store.stuck(1000).await.expect("the stuck operations").len(), STUCK);
        finds.push(begun.elapsed().as_secs_f64() * 1000.0);
        let begun = Instant::now();
        store.sweep(1000).await.expect("a sweep");
        sweeps.push(begun.elapsed().as_secs_f64() * 1000.0);
        let begun = Instant::now();
        let wanted = Wanted::Any { names: vec!["01234567".to_owned()], operations: vec![], keys: vec![] };
        assert!(store.search(&wanted).await.expect("a search").is_empty(), "no record has this name");
        searches.push(begun.elapsed().as_secs_f64() * 1000.0);
    }
    for (name, times) in
        [("find what is stuck", finds), ("sweep 1000 keys", sweeps), ("find by name*", searches)]
    {
        let Spread { low, median, high } = Spread::of(times);
        println!("    {name:<20} {median:>8.1} ms   ({low:.1} to {high:.1})");
    }
    println!("    * reads the whole index, so this time is not promised");
    pool.close().await;
}

/// Leaves some operations in doubt. Stores two answers, one of them older than its retention, and copies both.
async fn fill(store: &PostgresStore, pool: &PgPool, keys: usize) {
    const COPY: &str = "
        INSERT INTO idempotency_key SELECT copy.*
        FROM generate_series(1, $1) AS n, idempotency_key k, jsonb_populate_record(k, jsonb_build_object('key', n || k.key)) AS copy
        WHERE k.status = 'completed'";
    let complete = async || {
        let claim = claim(store, &request()).await;
        store.complete(&claim, &answer(), RETENTION).await.expect("an end");
    };
    complete().await;
    elapse(pool, "idempotency_key", RETENTION * 2).await;
    complete().await;
    for _ in 0..STUCK {
        let claim = claim(store, &request()).await;
        let charge = RecoveryPoint::new(1, "charge", Vec::new()).expect("a recovery point");
        store.checkpoint(&claim, &charge, Repeat::Never).await.expect("a mark");
    }
    elapse(pool, "idempotency_key", Duration::from_hours(1)).await;
    let copies = i64::try_from(keys / 2).expect("a number");
    sqlx::query(COPY).bind(copies).execute(pool).await.expect("the copies");
    sqlx::raw_sql("VACUUM ANALYZE idempotency_key").execute(pool).await.expect("statistics");
}
