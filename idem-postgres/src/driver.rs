//! Transactions of any Postgres driver, such as tokio-postgres, diesel-async or another version of sqlx.
//!
//! Implement [`Transaction`] for the transaction of your driver. The store keeps its own pool for the keys.
//!
//! | with sqlx 0.9 | with any driver |
//! |---|---|
//! | `begin` | [`begin_with`](crate::PostgresStore::begin_with) |
//! | `step` | [`step_with`](crate::PostgresStore::step_with) |
//! | `inbox`, `outbox` and `commit` | [`transaction_with`](crate::PostgresStore::transaction_with) |
//!
//! The feature `tokio-postgres` has the adapter for that driver. `docs/guides/drivers.md` leads to others.

mod error;
mod operation;
#[cfg(feature = "tokio-postgres")]
mod tokio_postgres;
mod tx;

#[cfg(feature = "tokio-postgres")]
pub use self::tokio_postgres::TokioPostgres;
pub use error::DriverError;
pub use operation::OperationTx;
pub use tx::Tx;

/// An open transaction that owns its connection. It must not be a savepoint of another one.
///
/// The store adds the time limits, calls [`rollback`](Self::rollback) when the handler drops the transaction,
/// and verifies the commit. If a call is dropped or fails, no other code may get the connection with the
/// transaction still open: roll it back, or have the pool discard the connection.
pub trait Transaction: Send + Sized + 'static {
    /// Runs one statement. All its parameters have the type `text`. It returns no row, or one row with the
    /// `text` column `value`.
    ///
    /// The statements are no stable interface. Do not log the parameters, which have keys and answers.
    fn fetch(
        &mut self,
        sql: &str,
        parameters: &[Option<String>],
    ) -> impl Future<Output = Result<Option<String>, DriverError>> + Send;

    /// Sends `COMMIT`.
    fn commit(self) -> impl Future<Output = Result<(), DriverError>> + Send;

    /// Sends `ROLLBACK`.
    fn rollback(self) -> impl Future<Output = Result<(), DriverError>> + Send;
}
