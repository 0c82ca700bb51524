//! One call of the store: its deadline, and its connection, which is held only during a statement.

use std::sync::OnceLock;

use idem_core::error::StoreError;
use sqlx::{
    Postgres, SqlStr,
    postgres::{PgArguments, PgRow},
    query::Query,
};
use tokio::time::Instant;

use crate::connection::{Columns, Failure, Sessions, Turn};

/// How often a statement is sent if it meets conflicts or its row changes. Then the caller gets an error.
pub(crate) const ATTEMPTS: usize = 16;

/// The calls that need no confirmation of a standby: an operator has to see the records while it is away, and a
/// lost renewal or sweep does no harm.
const UNCONFIRMED: [&str; 9] =
    ["check", "find", "search", "stuck", "decisions", "outbox_depth", "dead_letters", "renew", "sweep"];

/// A statement with its values.
pub(crate) type Bound<'q> = Query<'q, Postgres, PgArguments>;

/// What has connections of its own.
pub(crate) trait Connected: Sync {
    fn sessions(&self) -> &Sessions;
}

/// One call, which may send several statements.
pub(crate) struct Call<'s> {
    sessions: &'s Sessions,
    operation: &'static str,
    turn: Turn,
    since: Instant,
    /// Set when the first statement is sent.
    until: OnceLock<Instant>,
}

impl<'s> Call<'s> {
    pub(crate) fn start(store: &'s impl Connected, operation: &'static str) -> Self {
        Self {
            sessions: store.sessions(),
            operation,
            turn: Turn::of(operation),
            since: Instant::now(),
            until: OnceLock::new(),
        }
    }

    /// The same call with another turn, for which it has been waiting since this moment.
    pub(crate) fn in_turn(self, turn: Turn, since: Instant) -> Self {
        Self { turn, since, ..self }
    }

    /// Sends one statement, and sends it again after a conflict of transactions.
    pub(crate) async fn answer<'q>(
        &self,
        sql: &SqlStr,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, StoreError> {
        for _ in 1..ATTEMPTS {
            match self.send(sql, &bind).await {
                Err(failure) if failure.is_passing() => tokio::task::yield_now().await,
                answer => return answer.map_err(|failure| failure.into_error(self.operation)),
            }
        }
        self.send(sql, &bind).await.map_err(|failure| failure.into_error(self.operation))
    }

    /// Sends one statement once.
    pub(crate) async fn send<'q>(
        &self,
        sql: &SqlStr,
        bind: impl FnOnce(Bound<'q>) -> Bound<'q> + Send,
    ) -> Result<Vec<PgRow>, Failure> {
        // A claim that has begun does not queue behind new ones again.
        let turn = if self.until.get().is_some() { self.turn.min(Turn::Other) } else { self.turn };
        let mut session = self.sessions.enter(turn, self.since).await?;
        let until = *self.until.get_or_init(|| Instant::now() + self.sessions.call_timeout());
        if Instant::now() >= until {
            return Err(Failure::unsent(sqlx::Error::PoolTimedOut));
        }
        let query = bind(sqlx::query(sql.clone()));
        if UNCONFIRMED.contains(&self.operation) {
            session.send(query, until).await
        } else {
            session.decide(query, until).await
        }
    }
}

/// Sends a statement that deletes at most `$1` rows, and returns how many it deleted.
pub(crate) async fn delete(store: &impl Connected, sql: &SqlStr, limit: u64) -> Result<u64, StoreError> {
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let rows = Call::start(store, "sweep").answer(sql, |query| query.bind(limit)).await?;
    rows.first().map_or(Ok(0), |row| {
        let swept: i64 = Columns::of(row, "sweep").value("swept")?;
        Ok(swept.unsigned_abs())
    })
}
