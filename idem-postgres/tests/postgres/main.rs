//! Postgres passes the suite, and keeps its promises when networks, servers, poolers and clocks fail.

#![expect(
    clippy::expect_used,
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test itself, and a race needs tasks"
)]

mod acts;
mod booking;
mod cancel;
mod completing;
mod connections;
mod crashes;
mod deaths;
mod discipline;
mod doubts;
#[cfg(feature = "tokio-postgres")]
mod driver;
mod faults;
mod groups;
mod inbox;
mod jetstream;
mod outbox;
mod overload;
mod parts;
mod pooler;
mod races;
mod rig;
mod rights;
mod schemas;
mod statements;
mod strays;
mod suite;
mod syncs;
mod table;
mod tenants;
mod transactions;
mod unchecked;

use idem_postgres::{PostgresStore, Settings};
use sqlx::PgPool;

/// Opens the store that the rig uses.
async fn open(pool: PgPool, settings: Settings) -> PostgresStore {
    PostgresStore::with(pool, settings).await.expect("a store")
}
