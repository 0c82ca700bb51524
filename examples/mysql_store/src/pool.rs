//! Connections: their settings, the time limit of a call, and the meaning of each error.

use std::time::Duration;

use idem::{
    BoxError,
    error::{StoreError, StoreErrorKind},
};
use sqlx::{
    ConnectOptions as _, Connection as _, Executor as _, MySql, MySqlConnection, MySqlPool,
    mysql::{MySqlConnectOptions, MySqlDatabaseError, MySqlPoolOptions},
    pool::PoolConnection,
};
use tokio::time::timeout;

/// The longest wait for a connection, and then for the call on it.
const TIME_LIMIT: Duration = Duration::from_secs(10);

/// The store relies on no default of the server. Lock waits end well within [`TIME_LIMIT`], and
/// `wait_timeout` frees the locks of a process that has frozen in a transaction.
const SESSION: &str = "
    SET SESSION autocommit = 1, completion_type = 'NO_CHAIN',
        sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION',
        innodb_lock_wait_timeout = 3, lock_wait_timeout = 3, wait_timeout = 60;
    SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED";

const DUPLICATE_KEY: u16 = 1062;
const LOCK_WAIT_TIMEOUT: u16 = 1205;
const DEADLOCK: u16 = 1213;

/// Why a call has no result.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The rules refuse the call, or a row is damaged. The connection is sound.
    Store(StoreError),
    Driver(sqlx::Error),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<sqlx::Error> for Failure {
    fn from(error: sqlx::Error) -> Self {
        Self::Driver(error)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Pool(MySqlPool);

impl Pool {
    pub(crate) async fn open(options: MySqlConnectOptions, connections: u32) -> Result<Self, BoxError> {
        timeout(TIME_LIMIT, check_durability(&options)).await.map_err(|_| "the server does not answer")??;
        let pool = MySqlPoolOptions::new()
            .max_connections(connections)
            .acquire_timeout(TIME_LIMIT)
            .idle_timeout(Duration::from_secs(20)) // before `wait_timeout` cuts the connection
            .after_connect(|connection, _| Box::pin(async { connection.execute(SESSION).await.map(drop) }));
        Ok(Self(pool.connect_lazy_with(options)))
    }

    /// Runs `work` on a connection. An error is `Unavailable` only if it proves that nothing was written.
    pub(crate) async fn call<T>(
        &self,
        method: &'static str,
        work: impl AsyncFnOnce(&mut MySqlConnection) -> Result<T, Failure>,
    ) -> Result<T, StoreError> {
        let unavailable = StoreError::new(StoreErrorKind::Unavailable, method);
        let unknown = StoreError::new(StoreErrorKind::Unknown, method);
        let mut guard = match self.0.acquire().await {
            Ok(connection) => Guard { connection, has_ended: false },
            Err(error) => return Err(unavailable.because("no connection").with_source(error)),
        };
        let result = match timeout(TIME_LIMIT, work(&mut guard.connection)).await {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(Failure::Store(error))) => Err(error),
            Ok(Err(Failure::Driver(error))) if number(&error) == Some(LOCK_WAIT_TIMEOUT) => {
                return Err(unavailable.because("a lock was held for too long").with_source(error));
            }
            Ok(Err(Failure::Driver(error))) => {
                // The log has the reason but not the source, whose text may quote a key.
                let reason = number(&error)
                    .map_or("the connection failed".to_owned(), |it| format!("the server's error {it}"));
                return Err(unknown.because(reason).with_source(error));
            }
            Err(_) => return Err(unknown.because("the server does not answer")),
        };
        guard.has_ended = true;
        result
    }
}

/// Closes a connection unless its call has ended.
///
/// If `begin()` of sqlx is dropped while it waits for the reply, it sends no `ROLLBACK`. Back in the pool,
/// that connection would acknowledge later claims and never commit them.
struct Guard {
    connection: PoolConnection<MySql>,
    has_ended: bool,
}

impl Drop for Guard {
    fn drop(&mut self) {
        if !self.has_ended {
            self.connection.close_on_drop();
        }
    }
}

/// Whether the server has undone a write because another caller was faster.
pub(crate) fn is_lost_race(error: &sqlx::Error) -> bool {
    matches!(number(error), Some(DUPLICATE_KEY | DEADLOCK))
}

fn number(error: &sqlx::Error) -> Option<u16> {
    error.as_database_error()?.try_downcast_ref().map(MySqlDatabaseError::number)
}

/// A claim that a crash takes back lets its request run again.
async fn check_durability(options: &MySqlConnectOptions) -> Result<(), BoxError> {
    let sql = "SELECT @@innodb_flush_log_at_trx_commit = 1, @@log_bin = 0 OR @@sync_binlog = 1";
    let mut connection = options.connect().await?;
    let is_flushed: (bool, bool) = sqlx::query_as(sql).fetch_one(&mut connection).await?;
    connection.close().await?;
    match is_flushed {
        (false, _) => Err("a crash could lose keys; set innodb_flush_log_at_trx_commit to 1".into()),
        // Recovery can roll back a commit that is missing from the binary log.
        (_, false) => Err("a crash could lose keys; set sync_binlog to 1".into()),
        (true, true) => Ok(()),
    }
}
