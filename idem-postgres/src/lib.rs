//! The Postgres store for idempotency keys. Only the database decides whether a request has run and what its
//! response was.
//!
//! Most calls send one SQL statement, which is its own transaction. A claim sends two statements if it takes
//! over an operation, retries a failed one, replaces an expired record, or is sent again after a lost reply.
//! Under load, many calls share one statement. The store supports Postgres 14 to 18, and tables that Citus
//! has [distributed](PostgresStore::distribute).
//!
//! The store keeps two connections of your pool for itself, or one if the pool has two or three. It takes
//! more while its calls wait for longer than 100 ms. If your pool has only one connection, the store opens
//! another outside the pool. Behind a pooler such as `PgBouncer`, the store keeps up to half of your pool,
//! because calls cannot share a statement there.
//!
//! Use [`PostgresStore::begin`] for the transaction that ends an operation, and [`PostgresStore::step`] for
//! one in its middle. Both lock the operation's record and commit your rows together with it. Messages to
//! other systems go into the [`Outbox`] in the same transaction. A [`Relay`](idem_core::outbox::Relay) publishes them, and the
//! [`Inbox`] of a consumer recognises duplicates.
//!
//! ```no_run
//! # mod idem { pub use {idem_core::*, idem_postgres::PostgresStore}; }
//! # async fn open() -> Result<(), Box<dyn std::error::Error>> {
//! use idem::PostgresStore;
//!
//! let store = PostgresStore::connect("postgres://localhost/shop").await?;
//! store.migrate().await?;
//! store.check().await?;
//! # Ok(()) }
//! ```

#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    not(feature = "tokio-postgres"),
    allow(rustdoc::broken_intra_doc_links, reason = "some lead to features that are off")
)]

// Unit tests share helpers with the integration tests, and these import `idem_postgres`.
#[cfg(test)]
#[cfg(feature = "__test")]
extern crate self as idem_postgres;

mod batch;
mod citus;
mod connection;
pub mod driver;
#[cfg(feature = "__test")]
mod hooks;
mod inbox;
mod keys;
mod outbox;
mod relay;
mod row;
mod schema;
mod settings;
mod sql;
mod store;

pub use connection::{Distribution, Hosts};
pub use inbox::Inbox;
pub use keys::{OperationTx, StepTx, WriteSet};
pub use outbox::Outbox;
pub use schema::{Checked, Replication, Warning};
pub use settings::Settings;
pub use store::PostgresStore;
