//! The keys and the tables are in two SQLite databases.

mod copied;
mod module;
mod shop;
mod switch;

use idem::testing::SqliteHarness as Keys;
use sqlx::{SqliteExecutor as Executor, SqlitePool as Pool, SqliteTransaction as Transaction};

async fn keys() -> Keys {
    Keys::new().await.unwrap()
}

fn store_of(keys: &Keys) -> idem::SqliteStore {
    keys.sqlite()
}

async fn pool(_: &Keys) -> Pool {
    sqlx::sqlite::SqlitePoolOptions::new().max_connections(1).connect("sqlite::memory:").await.unwrap()
}
