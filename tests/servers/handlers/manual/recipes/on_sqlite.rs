//! The recipes as they stand.

use idem::{
    SqliteStore as Store,
    testing::{Harness as _, SqliteHarness as Keys},
};

#[path = "batch.rs"]
mod batch;
#[path = "payout.rs"]
mod payout;
#[path = "pending.rs"]
mod pending;
#[path = "seat.rs"]
mod seat;
#[path = "server.rs"]
mod server;
#[path = "withdrawal.rs"]
mod withdrawal;

async fn keys() -> Keys {
    Keys::start().await
}

async fn with_tables(keys: &Keys, tables: &'static str) -> Store {
    let store = keys.sqlite();
    sqlx::raw_sql(tables).execute(store.pool()).await.unwrap();
    store
}
