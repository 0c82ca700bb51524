//! One call of the store: its deadline, and its connection, which is held only during a statement.

use std::sync::OnceLock;

use idem_core::{KeyId, error::StoreError};
use sqlx::postgres::PgRow;
use tokio::time::Instant;

use super::Connections;
use crate::{
    connection::{Bound, Failure, Kind, Priority, counted},
    sql::{Sql, Statement},
};

/// How often a statement is sent if it meets conflicts or its row changes. Then the caller gets an error.
pub(crate) const ATTEMPTS: usize = 16;

/// One call, which may send several statements.
pub(crate) struct Call<'s> {
    connections: &'s Connections,
    kind: Kind,
    priority: Priority,
    since: Instant,
    /// The deadline is set when the first statement is sent.
    deadline: OnceLock<Instant>,
}

impl<'s> Call<'s> {
    pub(crate) fn start(connections: &'s Connections, kind: Kind) -> Self {
        Self {
            connections,
            kind,
            priority: kind.priority(),
            since: Instant::now(),
            deadline: OnceLock::new(),
        }
    }

    /// Returns the same call with another priority. `since` is the moment at which it began to wait.
    pub(crate) fn with_priority(self, priority: Priority, since: Instant) -> Self {
        Self { priority, since, ..self }
    }

    /// Sends one statement, and sends it again after a conflict of transactions.
    pub(crate) fn fetch<'q>(
        &self,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> impl Future<Output = Result<Vec<PgRow>, StoreError>> + Send {
        self.repeat(move || self.connections.sql(statement), bind, statement.has_on_conflict())
    }

    /// Like [`fetch`](Self::fetch), for a statement whose values are a scope and a key.
    pub(crate) async fn fetch_for_key(
        &self,
        statement: Statement,
        id: &KeyId,
    ) -> Result<Vec<PgRow>, StoreError> {
        self.fetch(statement, |query| query.bind(id.scope().as_str()).bind(id.key().as_str())).await
    }

    /// Like [`fetch`](Self::fetch), for a query about the server, its catalogs or the migrations.
    pub(crate) async fn inspect<'q>(
        &self,
        sql_text: impl Into<String> + Send,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, StoreError> {
        let sql = Sql::new(sql_text.into(), None);
        self.repeat(|| &sql, bind, false).await
    }

    /// Sends one statement once.
    pub(crate) fn send<'q>(
        &self,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> impl Future<Output = Result<Vec<PgRow>, Failure>> + Send {
        self.once(move || self.connections.sql(statement), bind)
    }

    async fn repeat<'q, 't>(
        &self,
        sql: impl Fn() -> &'t Sql + Send + Sync,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
        has_on_conflict: bool,
    ) -> Result<Vec<PgRow>, StoreError> {
        let may_pass =
            |failure: &Failure| failure.is_transient() || has_on_conflict && failure.is_unique_violation();
        let mut left = ATTEMPTS;
        loop {
            left -= 1;
            match self.once(&sql, &bind).await {
                Err(failure) if may_pass(&failure) && left > 0 => tokio::task::yield_now().await,
                result => return result.map_err(|failure| failure.into_error(self.kind.label())),
            }
        }
    }

    /// The text is chosen after the wait for a connection, since a new connection may find that Citus has
    /// distributed the tables.
    async fn once<'q, 't>(
        &self,
        sql: impl Fn() -> &'t Sql + Send,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, Failure> {
        // A claim that has begun does not queue behind new ones again.
        let priority =
            if self.deadline.get().is_some() { self.priority.min(Priority::Normal) } else { self.priority };
        let mut checkout = self.connections.check_out(priority, self.since).await?;
        let deadline = *self.deadline.get_or_init(|| Instant::now() + self.connections.call_timeout());
        if Instant::now() >= deadline {
            return Err(Failure::unsent(sqlx::Error::PoolTimedOut));
        }
        checkout.send(self.kind, sql(), bind, deadline).await
    }
}

/// Sends a statement that deletes at most `$1` rows, and returns how many it deleted.
pub(crate) async fn delete(
    connections: &Connections,
    statement: Statement,
    limit: u64,
) -> Result<u64, StoreError> {
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let rows = Call::start(connections, Kind::Sweep).fetch(statement, |query| query.bind(limit)).await?;
    counted(&rows, Kind::Sweep, "swept")
}
