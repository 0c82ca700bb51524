//! An erase takes its content out of the samples that Postgres keeps for its planner.

use idem::{PostgresStore, admin::Admin as _};

use crate::{
    id,
    shop::{Kind, order, publish},
};

/// Counts the tables whose statistics have this text.
async fn sampled(store: &PostgresStore, marker: &str) -> i64 {
    let tables = "SELECT count(DISTINCT tablename) FROM pg_stats WHERE schemaname = 'idem_store'
        AND concat(most_common_vals, histogram_bounds) ~ ($1 || '|' || encode($1::bytea, 'hex'))";
    sqlx::query_scalar(tables).bind(marker).fetch_one(store.pool()).await.unwrap()
}

#[tokio::test]
async fn no_marker_is_left_in_the_statistics() {
    let harness = crate::on_postgres().await;
    let store = &harness.postgres();
    for scope in ["first", "last"] {
        for (key, kind) in [Kind::Plain, Kind::Failed, Kind::Decided].repeat(2).into_iter().enumerate() {
            order(store, id(scope, key), kind, if scope == "first" { "person-1" } else { "person-2" }).await;
        }
    }
    publish(store).await;
    let analyse = "ANALYZE idempotency_key, idempotency_key_decision, idempotency_key_outbox";
    sqlx::raw_sql(analyse).execute(store.pool()).await.unwrap();
    let gone = id("first", "any");
    assert_eq!(sampled(store, "person-1").await, 3);
    store.erase_scope(gone.scope(), false).await.unwrap();
    assert_eq!((sampled(store, "person-1").await, sampled(store, "person-2").await), (0, 3));
}

#[tokio::test]
async fn an_erase_does_not_wait_for_the_end_of_a_vacuum() {
    let harness = crate::on_postgres().await;
    let store = &harness.postgres();
    order(store, id("gone", 1), Kind::Plain, "x").await;
    let mut vacuum = store.pool().begin().await.unwrap();
    sqlx::raw_sql("LOCK idempotency_key IN SHARE UPDATE EXCLUSIVE MODE").execute(&mut *vacuum).await.unwrap();
    assert_eq!(store.erase_scope(id("gone", 1).scope(), false).await.unwrap().records, 1);
    vacuum.rollback().await.unwrap();
}
