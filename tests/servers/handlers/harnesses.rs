//! The Postgres harness keeps to its own database.

use idem::testing::{Harness as _, PostgresHarness};

use crate::rig::{number, postgres};

#[tokio::test]
async fn the_database_of_the_url_stays_as_it_is_and_the_new_one_is_dropped() {
    let database = idem_test_support::postgres().database().await;
    let real = database.pool(1).await;
    sqlx::query("CREATE TABLE orders AS SELECT 1 AS id").execute(&real).await.unwrap();

    let harness = PostgresHarness::connect(&database.url()).await.unwrap().emptied().await;
    let store = harness.postgres();
    sqlx::query("DELETE FROM public.orders").execute(store.pool()).await.expect_err("no such table");
    let name: String = sqlx::query_scalar("SELECT current_database()").fetch_one(store.pool()).await.unwrap();
    drop(harness);

    let left = "SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM pg_stat_user_tables),
        (SELECT count(*) FROM pg_database WHERE datname = $1)";
    let left: (i64, i64, i64) = sqlx::query_as(left).bind(name).fetch_one(&real).await.unwrap();
    assert_eq!(left, (1, 1, 0));
}

#[tokio::test]
async fn schemas_and_types_of_a_test_can_be_created_again() {
    let mut harness = postgres().await;
    for _ in 0..4 {
        let store = harness.postgres();
        store.migrate().await.unwrap();
        let create = "CREATE SCHEMA shop; CREATE TYPE stage AS ENUM ('paid');
            CREATE TABLE shop.orders AS SELECT 'paid'::stage AS stage";
        sqlx::raw_sql(create).execute(store.pool()).await.unwrap();
        assert_eq!(number(&store, "SELECT count(*), min(stage) FROM shop.orders").await, 1);
        harness = harness.emptied().await;
    }
}
