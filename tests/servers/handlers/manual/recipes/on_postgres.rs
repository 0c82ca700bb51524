//! The recipes with the type of their store changed.

use idem::{PostgresStore as Store, testing::PostgresHarness as Keys};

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
    crate::rig::postgres().await
}

async fn with_tables(keys: &Keys, tables: &'static str) -> Store {
    let store = keys.postgres();
    sqlx::raw_sql(tables).execute(store.pool()).await.unwrap();
    store
}
