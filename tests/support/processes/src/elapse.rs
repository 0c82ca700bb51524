//! Lets time pass for the tables of a Postgres store. The functions panic if a table is missing.

#[path = "../../../../idem-conformance/src/harness/postgres/clock.rs"]
mod clock;

use std::time::Duration;

use sqlx::{AssertSqlSafe, PgPool};

/// Lets `by` pass for the records in this table.
pub async fn elapse(pool: &PgPool, table: &str, by: Duration) {
    run(pool, clock::moved_back(table, clock::KEYS, by)).await;
}

/// Lets `by` pass for the records, their parts, the inbox and the outbox.
pub async fn elapse_all(pool: &PgPool, table: &str, by: Duration) {
    run(pool, clock::moved_back(table, &[clock::KEYS, clock::OTHERS].concat(), by)).await;
}

async fn run(pool: &PgPool, sql: String) {
    let moved = sqlx::raw_sql(AssertSqlSafe(sql)).execute(pool).await;
    moved.unwrap_or_else(|error| panic!("cannot move the stored times: {error}"));
}
