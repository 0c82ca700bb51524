//! One call of the store: its deadline, and its connection, which is held only during a statement.

use std::sync::OnceLock;

use idem_core::{KeyId, error::StoreError};
use sqlx::postgres::PgRow;
use tokio::time::Instant;

use super::Sessions;
use crate::{
    connection::{Bound, Failure, Kind, Turn, counted},
    sql::{Sql, Statement},
};

/// How often a statement is sent if it meets conflicts or its row changes. Then the caller gets an error.
pub(crate) const ATTEMPTS: usize = 16;

/// One call, which may send several statements.
pub(crate) struct Call<'s> {
    sessions: &'s Sessions,
    kind: Kind,
    turn: Turn,
    since: Instant,
    /// Set when the first statement is sent.
    until: OnceLock<Instant>,
}

impl<'s> Call<'s> {
    pub(crate) fn start(sessions: &'s Sessions, kind: Kind) -> Self {
        Self { sessions, kind, turn: kind.turn(), since: Instant::now(), until: OnceLock::new() }
    }

    /// The same call with another turn, for which it has been waiting since this moment.
    pub(crate) fn in_turn(self, turn: Turn, since: Instant) -> Self {
        Self { turn, since, ..self }
    }

    /// Sends one statement, and sends it again after a conflict of transactions.
    pub(crate) fn answer<'q>(
        &self,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> impl Future<Output = Result<Vec<PgRow>, StoreError>> + Send {
        self.repeat(move || self.sessions.sql(statement), bind)
    }

    /// The same for a statement whose values are a scope and a key.
    pub(crate) async fn about(&self, statement: Statement, id: &KeyId) -> Result<Vec<PgRow>, StoreError> {
        self.answer(statement, |query| query.bind(id.scope().as_str()).bind(id.key().as_str())).await
    }

    /// The same for a question about the server, its catalogs or the migrations.
    pub(crate) async fn inspect<'q>(
        &self,
        question: impl Into<String> + Send,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, StoreError> {
        let sql = Sql::new(question.into(), None);
        self.repeat(|| &sql, bind).await
    }

    /// Sends one statement once.
    pub(crate) fn send<'q>(
        &self,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> impl Future<Output = Result<Vec<PgRow>, Failure>> + Send {
        self.once(move || self.sessions.sql(statement), bind)
    }

    async fn repeat<'q, 't>(
        &self,
        sql: impl Fn() -> &'t Sql + Send + Sync,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, StoreError> {
        let mut left = ATTEMPTS;
        loop {
            left -= 1;
            match self.once(&sql, &bind).await {
                Err(failure) if failure.is_passing() && left > 0 => tokio::task::yield_now().await,
                answer => return answer.map_err(|failure| failure.into_error(self.kind.label())),
            }
        }
    }

    /// The text is chosen after the wait for a connection, since a new one may tell of Citus.
    async fn once<'q, 't>(
        &self,
        sql: impl Fn() -> &'t Sql + Send,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, Failure> {
        // A claim that has begun does not queue behind new ones again.
        let turn = if self.until.get().is_some() { self.turn.min(Turn::Other) } else { self.turn };
        let mut session = self.sessions.enter(turn, self.since).await?;
        let until = *self.until.get_or_init(|| Instant::now() + self.sessions.call_timeout());
        if Instant::now() >= until {
            return Err(Failure::unsent(sqlx::Error::PoolTimedOut));
        }
        session.send(self.kind, sql(), bind, until).await
    }
}

/// Sends a statement that deletes at most `$1` rows, and returns how many it deleted.
pub(crate) async fn delete(sessions: &Sessions, statement: Statement, limit: u64) -> Result<u64, StoreError> {
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let rows = Call::start(sessions, Kind::Sweep).answer(statement, |query| query.bind(limit)).await?;
    counted(&rows, Kind::Sweep, "swept")
}
