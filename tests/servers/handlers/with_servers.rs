//! The example that needs servers. It asserts its own result.

#[path = "../../../examples/postgres_redis.rs"]
#[expect(dead_code, reason = "its `main` only reads the URLs")]
mod postgres_redis;

use idem_test_support::{Postgres, Redis};

#[tokio::test]
async fn postgres_behind_redis_charges_once_with_and_without_redis() {
    // The example checks the store, which the shared server would fail.
    let postgres = Postgres::builder().setting("fsync", "on").start().await;
    let redis = Redis::own().await;
    postgres_redis::run(&postgres.url(), &redis.url()).await.unwrap();
    redis.pause().await;
    postgres_redis::run(&postgres.url(), &redis.url()).await.unwrap();
}
