//! The adapter for tokio-postgres.

use std::fmt;

use futures_util::FutureExt as _;
use idem_core::BoxError;
use tokio_postgres::{
    Client, SimpleQueryMessage,
    types::{ToSql, Type},
};

use super::{DriverError, Transaction};
use crate::connection::BEGIN;

/// A transaction on a connection of tokio-postgres 0.7, from any pool. It is rolled back when it is dropped.
///
/// The store's statements are unnamed, so they work behind a pooler in transaction mode.
pub struct TokioPostgres<C> {
    connection: C,
    client: fn(&mut C) -> &mut Client,
    is_open: bool,
}

impl<C: Send> TokioPostgres<C> {
    /// Waits for a connection, and begins a READ COMMITTED transaction on it.
    ///
    /// `client` finds the client in the connection. `|it| it` fits a `Client` and whatever dereferences to
    /// one: `TokioPostgres::begin(pool.get(), |it| it)`. The reference is exclusive, because the statements
    /// of other tasks on a shared client would become a part of the transaction.
    ///
    /// # Errors
    /// Those of `connection` and of the driver. Also if other code has left uncommitted writes on the
    /// connection, which are then rolled back.
    ///
    /// # Cancel safety
    /// A dropped call leaves no transaction open.
    pub async fn begin<E: Into<BoxError>>(
        connection: impl Future<Output = Result<C, E>> + Send,
        client: fn(&mut C) -> &mut Client,
    ) -> Result<Self, BoxError> {
        let mut tx = Self { connection: connection.await.map_err(Into::into)?, client, is_open: true };
        let begin =
            format!("{BEGIN} READ WRITE; SELECT 1 WHERE pg_current_xact_id_if_assigned() IS NOT NULL");
        let replies = tx.client().simple_query(&begin).await?;
        if replies.iter().any(|reply| matches!(reply, SimpleQueryMessage::Row(_))) {
            return Err("other code has left a transaction open on this connection".into());
        }
        Ok(tx)
    }

    /// Returns the client, for your statements. Do not send `COMMIT` or `ROLLBACK`.
    pub fn client(&mut self) -> &Client {
        (self.client)(&mut self.connection)
    }

    async fn end(mut self, sql: &str) -> Result<(), DriverError> {
        self.is_open = false;
        self.client().batch_execute(sql).await.map_err(|error| failed(&error))
    }
}

impl<C: Send + 'static> Transaction for TokioPostgres<C> {
    async fn fetch(
        &mut self,
        sql: &str,
        parameters: &[Option<String>],
    ) -> Result<Option<String>, DriverError> {
        let typed: Vec<(&(dyn ToSql + Sync), _)> =
            parameters.iter().map(|it| (it as _, Type::TEXT)).collect();
        let rows = self.client().query_typed(sql, &typed).await;
        rows.and_then(|rows| rows.first().map(|row| row.try_get(0)).transpose())
            .map_err(|error| failed(&error))
    }

    async fn commit(self) -> Result<(), DriverError> {
        self.end("COMMIT").await
    }

    async fn rollback(self) -> Result<(), DriverError> {
        self.end("ROLLBACK").await
    }
}

fn failed(error: &tokio_postgres::Error) -> DriverError {
    match error.as_db_error() {
        Some(reply) => DriverError::new(reply.message(), Some(reply.code().code())),
        None => DriverError::new(error, None),
    }
}

impl<C> Drop for TokioPostgres<C> {
    fn drop(&mut self) {
        if self.is_open {
            // The first poll queues it, ahead of the statements of the connection's next user.
            drop((self.client)(&mut self.connection).batch_execute("ROLLBACK").now_or_never());
        }
    }
}

impl<C> fmt::Debug for TokioPostgres<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokioPostgres").finish_non_exhaustive()
    }
}
