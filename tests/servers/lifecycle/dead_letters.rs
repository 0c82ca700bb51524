//! A repeated erase finds the dead letters of its scope, also after the retention.

use idem::conformance::SqliteHarness;
use idem_test_kit::TestStore;

use crate::{
    id,
    shop::{self, Kind},
};

/// `ago` is a time long past, in the store's SQL.
async fn outlive(store: &impl TestStore, ago: &str) {
    let left = async |scope| store.erase_scope(id(scope, "any").scope(), false).await.unwrap().unpublished;
    for id in [id("gone", "dead"), id("stays", "dead")] {
        shop::order(store, id, Kind::Plain, "x").await;
    }
    store.execute(&format!("UPDATE idempotency_key_outbox SET dead_at = {ago}")).await;
    assert_eq!(left("gone").await, 1);

    store.execute(&format!("UPDATE idempotency_key SET expires_at = {ago}")).await;
    store.sweep(100).await.unwrap();
    assert_eq!((left("gone").await, left("third").await), (1, 0));
    assert!(store.find(&id("stays", "dead")).await.unwrap().is_none(), "no content outlives its retention");

    // Like messages from `Outbox::add`, which must not stop the sweep.
    store.execute("UPDATE idempotency_key_outbox SET operation = NULL").await;
    assert_eq!(store.sweep(100).await.unwrap(), 1);
}

#[tokio::test]
async fn sqlite_keeps_the_tombstone_of_a_dead_letter() {
    let harness = SqliteHarness::new().await.unwrap();
    outlive(&harness.sqlite(), "1").await;
}

#[tokio::test]
async fn postgres_keeps_the_tombstone_of_a_dead_letter() {
    let harness = crate::on_postgres().await;
    outlive(&harness.postgres(), "'2001-01-01'").await;
}
