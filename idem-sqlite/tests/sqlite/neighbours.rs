//! What an application does beside the store never stops it.

use std::{assert_matches, time::Duration};

use idem_core::{BoxError, engine::Answer};
use idem_sqlite::{Settings, SqliteStore};
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode};
use tokio::task::{JoinSet, yield_now};

use crate::rig::{HOUR, ORDER, Rig, answer, complete, is_replayed, run};

#[tokio::test]
async fn a_checkpoint_that_a_reader_holds_back_stops_nothing() {
    let rig = Rig::new().await;
    complete(&rig.store, "first").await;
    let changes =
        ["CREATE TABLE a (b)", "CREATE INDEX item ON orders (item)", "DROP TABLE a; VACUUM", "ANALYZE"];
    for (key, change) in changes.into_iter().enumerate() {
        rig.sql(&format!("PRAGMA wal_checkpoint(TRUNCATE); {change}; CREATE TABLE t{key} (x)")).await;
        let mut read = rig.store.pool().begin().await.unwrap();
        sqlx::raw_sql("SELECT * FROM orders").execute(&mut *read).await.unwrap();
        rig.sql(&format!("INSERT INTO t{key} VALUES (1); PRAGMA wal_checkpoint(PASSIVE)")).await;
        complete(&rig.store, &format!("{key}-during")).await;
        read.rollback().await.unwrap();
        complete(&rig.store, &format!("{key}-after")).await;
        assert!(is_replayed(&rig.store, "first").await, "{change}");
    }
    rig.store.check().await.unwrap();
}

#[tokio::test]
async fn no_journal_mode_of_the_application_replaces_the_log() {
    let rig = Rig::new().await;
    let options: SqliteConnectOptions = format!("{}-new", rig.harness.url()).parse().unwrap();
    let store = SqliteStore::with(options.journal_mode(SqliteJournalMode::Truncate), Settings::new());
    let store = store.await.unwrap();
    store.migrate().await.unwrap();
    complete(&store, "before").await;
    sqlx::raw_sql("PRAGMA journal_mode = DELETE").execute(store.pool()).await.unwrap_err();
    complete(&store, "after").await;
}

/// Returns when each connection of the pool belongs to a writer that waits for the lock, and more queue.
async fn fill_with_writers(store: &SqliteStore) -> JoinSet<()> {
    let (mut writers, (begun, mut count)) = (JoinSet::new(), tokio::sync::mpsc::unbounded_channel());
    for _ in 0..30 {
        let (store, begun) = (store.clone(), begun.clone());
        writers.spawn(async move {
            let mut tx = store.pool().begin().await.unwrap();
            let _ = begun.send(());
            sqlx::query(ORDER).execute(&mut *tx).await.unwrap();
            store.commit(tx).await.unwrap();
        });
    }
    for _ in 0..9 {
        count.recv().await.unwrap();
    }
    yield_now().await;
    writers
}

#[tokio::test]
async fn the_holder_of_the_lock_reads_while_writers_fill_the_pool() {
    let rig = Rig::new().await;
    let store = rig.another(HOUR).await;
    let (shop, consumer) = (store.clone(), store.clone());
    let ran = run(store, "k", async move |op| {
        let tx = shop.begin(op).await?;
        let writers = fill_with_writers(&shop).await;
        sqlx::query("SELECT 1 FROM orders").fetch_all(shop.pool()).await?;
        let completed = tx.complete(answer()).await?;
        writers.join_all().await;
        Ok(completed)
    });
    assert_matches!(ran.await, Ok(Answer::Executed(_)));
    let task = tokio::spawn(async move {
        let mut tx = consumer.pool().begin().await?;
        assert!(consumer.inbox().once(&mut tx, "ledger", "event").await?);
        let writers = fill_with_writers(&consumer).await;
        sqlx::query("SELECT 1 FROM orders").fetch_all(consumer.pool()).await?;
        consumer.commit(tx).await?;
        writers.join_all().await;
        Ok::<_, BoxError>(())
    });
    task.await.unwrap().unwrap();
    assert_eq!(rig.count("orders").await, 60);
}

#[tokio::test]
async fn a_write_that_is_refused_without_a_wait_says_why() {
    let rig = Rig::new().await;
    let store = rig.another(Duration::from_mins(1)).await;
    let mut tx = store.pool().begin().await.unwrap();
    sqlx::raw_sql("SELECT * FROM orders").execute(&mut *tx).await.unwrap();
    rig.sql(ORDER).await;
    let error = store.inbox().once(&mut tx, "ledger", "event").await.unwrap_err();
    assert!(format!("{error:?}").contains("BEGIN IMMEDIATE"), "{error:?}");
}
