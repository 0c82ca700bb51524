//! The Postgres store for idempotency keys. Only the database decides whether a request has run and what its answer was.
//!
//! Most calls send one SQL statement, which is its own transaction. A claim sends two statements if it takes over an operation,
//! retries a failed one, replaces an expired record, or is sent again after a lost reply. Under load, many calls share one
//! statement. The store supports Postgres 14 to 18.
//!
//! The store keeps two connections of your pool for itself, or one if the pool has two or three, and takes more while calls wait
//! for longer than 100 ms. Beside a pool of one connection it opens another one. Behind a pooler it keeps up to half of your pool,
//! because calls cannot share a statement there.
//!
//! Use [`PostgresStore::begin`] for the transaction that ends an operation, and [`PostgresStore::step`] for one in its middle.
//! Both lock the operation's record and commit your rows together with it. Messages to other systems go into the [`Outbox`] in
//! the same transaction. A [`Relay`] publishes them, and the [`Inbox`] of a consumer recognises duplicates.
//!
//! ```no_run
//! # async fn open() -> Result<(), Box<dyn std::error::Error>> {
//! use idem_postgres::PostgresStore;
//!
//! let store = PostgresStore::connect("postgres://localhost/shop").await?;
//! store.migrate().await?;
//! store.check().await?;
//! # Ok(()) }
//! ```

// Unit tests share helpers with the integration tests, and these import `idem_postgres`.
#[cfg(test)]
extern crate self as idem_postgres;

mod connection;
mod inbox;
#[cfg(feature = "jetstream")]
mod jetstream;
mod keys;
mod message;
mod outbox;
mod publisher;
mod relay;
mod schema;
mod search;
mod settings;
mod store;

pub use inbox::Inbox;
#[cfg(feature = "jetstream")]
pub use jetstream::JetStream;
pub use keys::{OperationTx, StepTx};
pub use message::{MAX_MESSAGE, Message, MessageId};
pub use outbox::{DeadLetter, Depth, Outbox};
pub use publisher::{MemoryPublisher, Outgoing, Publisher};
pub use relay::{Relay, RelayReport};
pub use schema::{Checked, Warning};
pub use search::Wanted;
pub use settings::Settings;
pub use store::PostgresStore;
