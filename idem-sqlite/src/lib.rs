//! The embedded store for idempotency keys: one SQLite file for keys, your own tables, outbox and inbox.
//!
//! Any number of tasks and processes on one machine may share the file. Each write that a call or a response
//! depends on is synced to the disk first, and all calls that wait share one commit.
//!
//! ```no_run
//! # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
//! # async fn open() -> Result<(), Box<dyn std::error::Error>> {
//! use idem::SqliteStore;
//!
//! let store = SqliteStore::connect("sqlite://shop.db").await?;
//! store.migrate().await?;
//! store.check().await?;
//! # Ok(()) }
//! ```
//!
//! SQLite has one writer at a time. While a transaction is open, other writes wait for about
//! [`Settings::lock_timeout`]. Retries still get their replays, and other operations keep their leases.
//! `docs/guides/sqlite.md` describes the files and backups, and [`SqliteStore`] describes failures.

mod connection;
mod copy;
#[cfg(feature = "__test")]
mod hooks;
mod inbox;
// `KeyStore` is implemented here, and `begin` and `complete` in its `operation_tx.rs`.
mod keys;
mod outbox;
mod records;
mod schema;
mod settings;
mod store;

pub use inbox::Inbox;
pub use keys::{operation_tx::OperationTx, step::StepTx, write_set::WriteSet};
pub use outbox::Outbox;
pub use settings::Settings;
pub use store::SqliteStore;
