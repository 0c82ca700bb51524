//! The keys and the tables are in one Postgres database, and the repository uses tokio-postgres.

#![allow(dead_code, reason = "the example's own repository is for SQLite")]

use std::sync::Arc;

use idem::{PostgresStore as Store, testing::PostgresHarness as Keys};
use idem_test_support::postgres;

shop_and_tests!();

mod postgres_repository;

type Pool = sqlx::PgPool;

async fn keys() -> Keys {
    Keys::connect(&postgres().url()).await.unwrap()
}

fn store_of(keys: &Keys) -> Store {
    keys.postgres()
}

/// Returns the URLs of the keys and of the tables.
async fn urls(keys: &Keys, _folder: &std::path::Path) -> (String, String) {
    let store = keys.postgres();
    let name: String =
        sqlx::query_scalar("SELECT current_database()::text").fetch_one(store.pool()).await.unwrap();
    let server = postgres().url();
    let joint = if server.contains('?') { '&' } else { '?' };
    let tables = format!("{server}{joint}dbname={name}");
    (format!("{tables}&options=-csearch_path%3Didem_store"), tables)
}

async fn repository_at(url: &str) -> Arc<dyn Repository> {
    Arc::new(postgres_repository::PostgresRepository(url.to_owned()))
}
