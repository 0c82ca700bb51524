//! A file of each version of the schema opens, whole.

use std::assert_matches;

use idem_core::{
    engine::Answer,
    outbox::{MemoryPublisher, Relay},
};
use idem_sqlite::SqliteStore;

use crate::{
    kills::{buy, ledger},
    rig::{Rig, answer, is_replayed, run},
};

#[tokio::test]
async fn version_1_is_replayed_resumed_and_relayed() {
    let new = Rig::new().await;
    let store = SqliteStore::connect(&format!("{}-1", new.harness.url())).await.unwrap();
    sqlx::raw_sql(include_str!("version_1.sql")).execute(store.pool()).await.unwrap();
    // As if it was written an hour ago.
    let moved = "UPDATE idempotency_key SET lease_until = lease_until + d, repeat_until = repeat_until + d,
        expires_at = expires_at + d FROM (SELECT (unixepoch() - 3600) * 1000000 - written_at AS d FROM idempotency_key_meta);
        UPDATE idempotency_key_outbox SET due_at = 0";
    sqlx::raw_sql(moved).execute(store.pool()).await.unwrap();
    store.migrate().await.unwrap();
    let schema = || sqlx::query_scalar::<_, Option<String>>("SELECT sql FROM sqlite_schema ORDER BY name");
    assert_eq!(
        schema().fetch_all(store.pool()).await.unwrap(),
        schema().fetch_all(new.store.pool()).await.unwrap()
    );

    assert!(is_replayed(&store, "done").await);
    let (publisher, mut received) = MemoryPublisher::bounded(1);
    Relay::new(store.clone(), publisher).pass().await.unwrap();
    assert_eq!(received.try_recv().unwrap().id().to_string(), "040d5483-44c5-8789-8f39-d7d8d42b169c");
    let shop = store.clone();
    assert_matches!(run(store.clone(), "k", |op| buy(op, shop)).await, Ok(Answer::Executed(it)) if it == answer());
    assert_eq!(std::fs::read_to_string(ledger(&store)).unwrap(), "ba974c12f451fe81bcb0efc168828156\n");
    assert_eq!(sqlx::query("SELECT 1 FROM orders").fetch_all(store.pool()).await.unwrap().len(), 4);
}
