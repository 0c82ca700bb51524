//! Data that idem 7dc7878 wrote. The program that wrote them is `tests/compat/pre_0_1/write.rs` in the commit 00e7b12a.

mod client;
mod requests;
mod server;
mod tables;

use std::collections::BTreeMap;

use idem::PostgresStore;
use idem_test_support::{Database, postgres};
use sqlx::{AssertSqlSafe, PgPool};

/// What a provider, a broker, a client or a server saw of 7dc7878.
fn seen(what: &str) -> String {
    let mut all: BTreeMap<String, String> = serde_json::from_str(include_str!("seen.json")).unwrap();
    all.remove(what).unwrap_or_else(|| panic!("no {what}"))
}

/// The old tables, ten minutes after their last write.
async fn restored() -> (Database, PostgresStore) {
    let database = postgres().database().await;
    let pool = database.pool(6).await;
    run(&pool, include_str!("postgres.sql")).await;
    let shift = "CREATE TEMP TABLE shift ON COMMIT DROP AS
            SELECT now() - max(created_at) - interval '10 minutes' AS d FROM idempotency_key_outbox;
        UPDATE idempotency_key SET locked_at = locked_at + d, lease_until = lease_until + d,
            rerun_until = rerun_until + d, created_at = created_at + d, ended_at = ended_at + d,
            expires_at = expires_at + d FROM shift;
        UPDATE idempotency_key_outbox SET created_at = created_at + d, due_at = due_at + d,
            published_at = published_at + d, expires_at = expires_at + d, parked_at = parked_at + d FROM shift;
        UPDATE idempotency_key_inbox SET received_at = received_at + d, expires_at = expires_at + d FROM shift";
    run(&pool, shift).await;
    (database, PostgresStore::with(pool, idem_test_support::patient().durable_without_fsync()).await.unwrap())
}

async fn run(pool: &PgPool, sql: &str) {
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(pool).await.unwrap();
}

async fn texts(pool: &PgPool, sql: &str) -> Vec<String> {
    sqlx::query_scalar(AssertSqlSafe(sql)).fetch_all(pool).await.unwrap()
}
