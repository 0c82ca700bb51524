//! The journal's only way to the server: one checked transaction for each call, within a deadline.
//!
//! The connections are the application's, so each may carry a transaction, a role or a setting. The
//! transaction also keeps a pooler from giving the server to another client between Parse and Bind.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use idem_core::{
    BoxError,
    error::{StoreError, StoreErrorKind},
};
use sqlx::{
    AssertSqlSafe, Executor as _, FromRow as _, PgConnection, PgPool, Postgres, Row as _,
    pool::PoolConnection, postgres::PgRow,
};
use tokio::time::{Instant, interval, timeout_at};

use super::Value;

/// A cancelled wait for the standby succeeds, with a warning that sqlx does not pass on. So each call waits
/// twice, and is not believed after this time, in which a watchdog could have cancelled both waits.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);

/// Writes WAL, so that the commit waits until the standby has all that was visible before it.
const WRITE_WAL: &str = "SELECT pg_logical_emit_message(true, 'idem', '')";

/// Undoes a session's weaker setting (NULL means the configured value), and waits at least for the disk.
const DURABLE: &str = "
    SELECT set_config('synchronous_commit', NULL, true)
      WHERE current_setting('synchronous_commit') IN ('off', 'local');
    SELECT set_config('synchronous_commit', 'local', true) WHERE current_setting('synchronous_commit') = 'off'";

/// The two times are equal only in the message that began the transaction.
const STATE: &str = "SELECT transaction_timestamp() = statement_timestamp(),
    current_setting('transaction_read_only') = 'off',
    current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') <> 'local',
    pg_backend_pid()";

/// The state of another role's backend is hidden, but its transaction id is not.
const STILL_WAITING: &str = "SELECT pid FROM pg_stat_activity
    WHERE pid = ANY ($1) AND (wait_event = 'SyncRep' OR state IS NULL AND backend_xid IS NOT NULL)";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// A read of the catalog, which needs no standby.
    Catalog,
    Read,
    Write,
    /// Several statements without parameters.
    Script,
}

#[derive(Clone, Debug)]
pub(super) struct Connections {
    pool: PgPool,
    pub(super) call_timeout: Duration,
    /// Backends that were left while they waited for the standby. A closed socket does not end that wait.
    abandoned: Arc<Mutex<Vec<i32>>>,
}

/// The number of rows that were written, and the rows that were read.
type Rows = (u64, Vec<PgRow>);

/// How far a call has come, which decides whether it may be repeated and what its failure means.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Connect,
    Begin,
    Standby,
    Statement,
    /// With the backend, if it waits for a standby.
    Commit(Option<i32>),
}

/// One call. A connection that it holds at its end is spoiled or has a statement under way, and is closed.
struct Call<'a> {
    connections: &'a Connections,
    kind: Kind,
    sql: &'a str,
    values: &'a [Value],
    until: Instant,
    stage: Stage,
    held: Option<PoolConnection<Postgres>>,
}

impl Connections {
    pub(super) fn new(pool: PgPool) -> Self {
        Self { pool, call_timeout: Duration::from_secs(10), abandoned: Arc::default() }
    }

    /// One new connection with the pool's hooks, on which nobody has left a role or a search path.
    pub(super) fn fresh(pool: &PgPool) -> Self {
        let options = pool.options().clone().min_connections(0).max_connections(1);
        let options = options.idle_timeout(None).max_lifetime(None);
        Self::new(options.connect_lazy_with((*pool.connect_options()).clone()))
    }

    pub(super) async fn run(&self, kind: Kind, sql: &str, values: &[Value]) -> Result<Rows, StoreError> {
        let until = Instant::now() + self.call_timeout;
        // Each open connection may be spoiled. After them comes a new one.
        let mut others = self.pool.size().max(1);
        loop {
            let mut call =
                Call { connections: self, kind, sql, values, until, stage: Stage::Connect, held: None };
            match timeout_at(until, call.run(others == 0)).await {
                Ok(Ok(rows)) => return Ok(rows),
                Ok(Err(failure)) if others > 0 && call.blames_connection(&failure) => others -= 1,
                Ok(Err(failure)) => return Err(call.error(text(&failure))),
                Err(_) => {
                    let missing = match call.stage {
                        Stage::Connect => "no working connection",
                        Stage::Standby | Stage::Commit(Some(_)) => {
                            "no confirmation by the synchronous standby"
                        }
                        Stage::Begin | Stage::Statement | Stage::Commit(None) => "no answer",
                    };
                    return Err(call.error(format!("{missing} within {:?}", self.call_timeout)));
                }
            }
        }
    }

    fn abandoned(&self) -> MutexGuard<'_, Vec<i32>> {
        self.abandoned.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until the abandoned backends have gone. Otherwise each call would leave another one behind,
    /// until the server takes no more connections.
    async fn outlast_abandoned(&self, connection: &mut PgConnection) -> Result<(), sqlx::Error> {
        let mut backends = self.abandoned().clone();
        let mut look = interval(Duration::from_millis(50));
        while !backends.is_empty() {
            look.tick().await;
            connection.execute("SELECT pg_stat_clear_snapshot()").await?;
            let rows =
                connection.fetch_all(sqlx::query(STILL_WAITING).bind(&backends).persistent(false)).await?;
            let waiting: Vec<i32> = rows.iter().map(|row| row.try_get(0)).collect::<Result<_, _>>()?;
            self.abandoned().retain(|it| waiting.contains(it) || !backends.contains(it));
            backends = waiting;
        }
        Ok(())
    }
}

impl Call<'_> {
    async fn run(&mut self, is_last: bool) -> Result<Rows, BoxError> {
        let writes = self.writes();
        let connection: &mut PgConnection = self.held.insert(self.connections.pool.acquire().await?);
        self.stage = Stage::Begin;
        let state = connection.fetch_all(begin(self.until)).await?.pop().ok_or(sqlx::Error::RowNotFound)?;
        let (is_ours, is_writable, has_standby, backend) = <(bool, bool, bool, i32)>::from_row(&state)?;
        if !is_ours {
            return Err("the pool's connections are inside a transaction".into());
        }
        // A read prefers the primary too, because a standby may lag.
        if !is_writable && (writes || !is_last) {
            return Err("the server or its connections are read-only".into());
        }
        let needs_standby = has_standby && is_writable && self.kind != Kind::Catalog;
        if needs_standby {
            self.stage = Stage::Standby;
            self.connections.outlast_abandoned(connection).await?;
        }

        self.stage = Stage::Statement;
        let sql = || AssertSqlSafe(self.sql.to_owned());
        let query =
            self.values.iter().fold(sqlx::query(sql()).persistent(false), |query, value| match value {
                Value::Text(text) => query.bind(text),
                Value::Number(number) => query.bind(number),
                Value::Bytes(bytes) => query.bind(bytes),
            });
        let rows = match self.kind {
            Kind::Catalog | Kind::Read => (0, connection.fetch_all(query).await?),
            Kind::Write => (connection.execute(query).await?.rows_affected(), Vec::new()),
            Kind::Script => (connection.execute(sql()).await?.rows_affected(), Vec::new()),
        };

        self.stage = Stage::Commit(needs_standby.then_some(backend));
        let sent = Instant::now();
        if needs_standby {
            // One message, so that a pooler gives both commits to the same server.
            let twice = format!("{WRITE_WAL}; COMMIT; BEGIN; {DURABLE}; {WRITE_WAL}; COMMIT");
            connection.execute(AssertSqlSafe(twice)).await?;
        } else {
            connection.execute("COMMIT").await?;
        }
        self.held = None;
        if needs_standby && sent.elapsed() >= CONFIRMED_WITHIN {
            return Err("the wait for the standby took over 2s, and may have been cancelled".into());
        }
        Ok(rows)
    }

    fn writes(&self) -> bool {
        matches!(self.kind, Kind::Write | Kind::Script)
    }

    /// Whether nothing was done, and another connection may do better.
    fn blames_connection(&self, failure: &BoxError) -> bool {
        match (self.stage, failure.downcast_ref()) {
            (Stage::Connect | Stage::Commit(_), _) => false,
            // A lost connection, a shutdown, or a left-over role without rights.
            (Stage::Statement, Some(sqlx::Error::Database(answer))) => {
                answer.code().is_some_and(|code| ["08", "57P", "42501"].iter().any(|it| code.starts_with(it)))
            }
            (Stage::Begin | Stage::Standby | Stage::Statement, _) => true,
        }
    }

    fn error(&self, cause: String) -> StoreError {
        let may_be_done = self.writes() && matches!(self.stage, Stage::Commit(_));
        let kind = if may_be_done { StoreErrorKind::Unknown } else { StoreErrorKind::Unavailable };
        StoreError::new(kind, "postgres").with_source(cause)
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let Some(held) = self.held.take() else { return };
        if let Stage::Commit(Some(backend)) = self.stage {
            self.connections.abandoned().push(backend);
        }
        // An orderly close would wait for a server that may be silent.
        drop(held.detach());
    }
}

/// The server's details are left out, because they quote rows.
fn text(failure: &BoxError) -> String {
    if let Some(sqlx::Error::Database(answer)) = failure.downcast_ref() {
        return format!("{} (code {})", answer.message(), answer.code().unwrap_or_default());
    }
    failure.to_string()
}

/// The server gives up shortly before the caller, so that no lock outlives the call. Under another encoding
/// or with hidden rows, a name would miss its intent.
fn begin(until: Instant) -> AssertSqlSafe<String> {
    let millis = (until.saturating_duration_since(Instant::now()).as_millis() * 9 / 10).max(1);
    AssertSqlSafe(format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL statement_timeout = {millis};
         SET LOCAL idle_in_transaction_session_timeout = {millis}; SET LOCAL lock_timeout = 0;
         SET LOCAL client_encoding = 'UTF8'; SET LOCAL row_security = off; {DURABLE}; {STATE}"
    ))
}
