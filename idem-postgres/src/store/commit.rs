//! Commits a transaction that the application has begun.

use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::{Connection as _, Postgres, Transaction};
use tokio::time::Instant;

use super::PostgresStore;
use crate::{
    connection::{Failure, Tx},
    sql::Statement,
};

impl PostgresStore {
    /// Commits a transaction of yours, such as a consumer's, within
    /// [`Settings::call_timeout`](crate::Settings::call_timeout).
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_postgres::PostgresStore}; }
    /// # async fn example(store: idem::PostgresStore, event_id: &str) -> Result<(), idem::BoxError> {
    /// let mut tx = store.pool().begin().await?;
    /// if store.inbox().once(&mut tx, "ledger", event_id).await? {
    ///     sqlx::query("UPDATE account SET balance = balance + 1").execute(&mut *tx).await?;
    /// }
    /// store.commit(tx).await?; // acknowledge the event only after this
    /// # Ok(()) }
    /// ```
    ///
    /// sqlx's own `commit` also succeeds if an earlier error has rolled the transaction back, or if the wait
    /// for a synchronous standby was cancelled. This method fails in both cases, and it overrides
    /// `synchronous_commit = off`. It costs one more round trip, and two with such a standby. If this task
    /// has added a job, it wakes the store's relays.
    ///
    /// # Errors
    /// * `Unknown`: the transaction may be committed. If it processes an event, do not acknowledge the event.
    /// * `Invalid`: a savepoint is still open.
    ///
    /// After any error but `Unknown`, the transaction is rolled back. But if it had ended before this call,
    /// the statements that you have sent since then were committed alone, and stay committed.
    ///
    /// # Cancel safety
    /// A dropped call may have committed.
    ///
    /// # If you use savepoints, or recover from errors
    ///
    /// Drop the transaction and return an error if the `begin` of a savepoint fails, or if a timeout of yours has
    /// cancelled a future that uses a savepoint. sqlx may have ended the transaction, so later statements would
    /// commit alone, which this call cannot undo.
    pub async fn commit(&self, tx: Transaction<'static, Postgres>) -> Result<(), StoreError> {
        let failed = |failure: Failure| failure.into_error("commit");
        let refused = |kind, reason: &'static str| Err(StoreError::new(kind, "commit").because(reason));
        if !tx.is_in_transaction() {
            return refused(StoreErrorKind::Unavailable, "transaction rolled back");
        }
        let joined = Tx::join(&self.connections, tx, Statement::BeforeCommit, |query| query);
        let (tx, _) = joined.await.map_err(failed)?;
        if tx.has_savepoint() {
            return refused(StoreErrorKind::Invalid, "a savepoint is still open");
        }
        self.connections.learn_primary().await.map_err(failed)?;
        tx.commit(Instant::now() + self.settings.call_timeout).await.map_err(failed)?;
        self.connections.job_commits().wake_if_added();
        Ok(())
    }
}
