//! A repeated erase finds the dead letters of its scope, also after the retention.

use idem::{admin::Admin, conformance::SqliteHarness};

use crate::{id, postgres::shop as on_postgres, sqlite::shop as on_sqlite};

/// `ago` is a time long past, in the store's SQL.
async fn outlive(store: &dyn Admin, ago: &str, order: impl AsyncFn(idem::KeyId), sql: impl AsyncFn(String)) {
    let left = async |scope| store.erase_scope(id(scope, "any").scope(), false).await.unwrap().unpublished;
    for id in [id("gone", "dead"), id("stays", "dead")] {
        order(id).await;
    }
    sql(format!("UPDATE idempotency_key_outbox SET dead_at = {ago}")).await;
    assert_eq!(left("gone").await, 1);

    sql(format!("UPDATE idempotency_key SET expires_at = {ago}")).await;
    store.sweep(100).await.unwrap();
    assert_eq!((left("gone").await, left("third").await), (1, 0));
    assert!(store.find(&id("stays", "dead")).await.unwrap().is_none(), "no content outlives its retention");

    // Like messages from `Outbox::add`, which must not stop the sweep.
    sql("UPDATE idempotency_key_outbox SET operation = NULL".to_owned()).await;
    assert_eq!(store.sweep(100).await.unwrap(), 1);
}

#[tokio::test]
async fn sqlite_keeps_the_tombstone_of_a_dead_letter() {
    let harness = SqliteHarness::new().await.unwrap();
    let store = &harness.sqlite();
    let order = async |id| drop(on_sqlite::order(store, id, on_sqlite::Kind::Plain, "x").await);
    outlive(store, "1", order, async |sql| {
        sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(store.pool()).await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn postgres_keeps_the_tombstone_of_a_dead_letter() {
    let harness = crate::on_postgres().await;
    let store = &harness.postgres();
    let order = async |id| drop(on_postgres::order(store, id, on_postgres::Kind::Plain, "x").await);
    outlive(store, "'2001-01-01'", order, async |sql| {
        sqlx::raw_sql(sqlx::AssertSqlSafe(sql)).execute(store.pool()).await.unwrap();
    })
    .await;
}
