//! The keys and the tables are in one Postgres database.

mod copied;
mod module;
mod shop;
mod switch;

use idem::testing::PostgresHarness as Keys;
use idem_test_support::postgres;
use sqlx::{PgExecutor as Executor, PgPool as Pool, PgTransaction as Transaction};

async fn keys() -> Keys {
    Keys::connect(&postgres().url()).await.unwrap()
}

fn store_of(keys: &Keys) -> idem::PostgresStore {
    keys.postgres()
}

/// Its tables are temporary, so that the crash test sees only the store's own commits.
async fn pool(keys: &Keys) -> Pool {
    let options = keys.postgres().pool().connect_options().as_ref().clone();
    sqlx::postgres::PgPoolOptions::new().max_connections(1).connect_with(options).await.unwrap()
}
