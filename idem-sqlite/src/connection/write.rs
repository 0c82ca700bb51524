//! The write transaction. A process has one writing connection, for which its tasks queue in order.
//!
//! A trip to the connection's thread takes longer than a statement, so statements go there together.

use std::{
    mem,
    ops::{Deref, DerefMut},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::TryStreamExt as _;
use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, Executor as _, Row as _, SqlSafeStr as _,
    SqliteConnection,
    sqlite::{SqliteRow, SqliteTransactionManager as Manager},
};
use sqlx_core::transaction::TransactionManager as _;
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, timeout, timeout_at},
};
use tracing::warn;

use super::{
    Bound, Database, POLL,
    clock::{self, Reading},
    error::Failure,
    fairness::Turns,
    meta::Meta,
    pause,
};

/// SQLite's own waiters only poll for the lock. While the application has a connection, a busy store lets go
/// of the lock after this time.
const TIME_SLICE: Duration = Duration::from_millis(10);
const LONG_WAIT: Duration = Duration::from_secs(2);

const COUNT: &str = "UPDATE idempotency_key_meta SET commits = commits + 1, written_at = $1 RETURNING *; ";

/// The first query of a transaction, with the values of `$2` and `$3`.
#[derive(Clone, Copy)]
pub(crate) struct FirstRead<'a>(pub(crate) &'a str, pub(crate) [&'a str; 2]);

/// The rows of a [`FirstRead`], unless the stored times were corrected after it.
pub(crate) type FirstRows = Option<Vec<SqliteRow>>;

/// Each transaction says whether it syncs, so that none depends on the one before.
const SYNCED: &str = "PRAGMA synchronous = FULL; BEGIN IMMEDIATE; ";
const UNSYNCED: &str = "PRAGMA synchronous = NORMAL; BEGIN IMMEDIATE; ";

/// The first statements of a transaction.
#[derive(Clone, Copy)]
struct Opening<'a> {
    begin: &'static str,
    counts: bool,
    read: Option<FirstRead<'a>>,
}

pub(crate) struct Writer {
    /// Missing after a transaction that did not end well. Closing its connection has rolled it back.
    idle: Option<Connection>,
    pub(super) reading: Reading,
    busy_since: Instant,
    ended_at: Instant,
    turns: Turns,
    began_at: Instant,
}

impl Default for Writer {
    fn default() -> Self {
        let now = Instant::now();
        Self {
            idle: None,
            reading: Reading::take(),
            busy_since: now,
            ended_at: now,
            turns: Turns::default(),
            began_at: now,
        }
    }
}

struct Connection {
    sqlite: SqliteConnection,
    hooks: Arc<Hooks>,
}

/// Some errors make SQLite roll back. A handler's later statements must not be committed alone then.
#[derive(Default)]
struct Hooks {
    may_commit: AtomicBool,
    has_rolled_back: AtomicBool,
}

/// An open transaction that has the write lock. Dropping it rolls back.
pub(crate) struct Write {
    connection: Connection,
    writer: OwnedMutexGuard<Writer>,
    /// What the process knows once this transaction is committed.
    next: Option<(Meta, Reading)>,
    has_corrected: bool,
}

impl Database {
    /// Takes the write lock, and verifies file, tables and clock.
    pub(crate) async fn write(&self) -> Result<Write, Failure> {
        let (write, rows) = self.begin(Opening { begin: SYNCED, counts: true, read: None }).await?;
        Ok(self.verified(write, rows).await?.0)
    }

    /// The same, with a first read. Without a sync, the commit survives the process, and gets to the disk with
    /// the next sync or checkpoint.
    pub(crate) async fn write_after(
        &self,
        read: FirstRead<'_>,
        needs_sync: bool,
    ) -> Result<(Write, FirstRows), Failure> {
        let begin = if needs_sync { SYNCED } else { UNSYNCED };
        let (write, rows) = self.begin(Opening { begin, counts: true, read: Some(read) }).await?;
        self.verified(write, rows).await
    }

    /// The store's commits that this process has seen.
    pub(crate) fn commits(&self) -> Option<i64> {
        self.witness.latest().map(|meta| meta.commits)
    }

    /// Takes the write lock, whether or not the tables exist.
    pub(crate) async fn lock(&self) -> Result<Write, Failure> {
        Ok(self.begin(Opening { begin: SYNCED, counts: false, read: None }).await?.0)
    }

    /// A long wait is logged, since its caller may give up before the error comes.
    async fn begin(&self, opening: Opening<'_>) -> Result<(Write, Vec<SqliteRow>), Failure> {
        let mut locking = pin!(self.take_lock(opening));
        if let Ok(locked) = timeout(LONG_WAIT, &mut locking).await {
            return locked;
        }
        if !self.has_told_of_wait.swap(true, Ordering::Relaxed) {
            warn!(waited = ?LONG_WAIT, "a write waits for the write lock of the database file, which another transaction holds");
        }
        locking.await
    }

    async fn take_lock(&self, opening: Opening<'_>) -> Result<(Write, Vec<SqliteRow>), Failure> {
        let until = self.deadline();
        let writer = timeout_at(until, Arc::clone(&self.writer).lock_owned()).await;
        let mut writer = writer.map_err(|_| Failure::busy())?;
        if writer.ended_at.elapsed() > POLL {
            writer.busy_since = Instant::now();
        } else if writer.busy_since.elapsed() > TIME_SLICE && self.pools.is_in_use() {
            pause(2 * POLL).await;
            writer.busy_since = Instant::now();
        }
        self.files.verify()?;
        let mut connection = match writer.idle.take() {
            Some(connection) => connection,
            None => self.connection().await?,
        };
        loop {
            let rest = writer.turns.rest(clock::now());
            if !rest.is_zero() && Instant::now() + 2 * rest < until {
                pause(rest).await;
            }
            writer.began_at = Instant::now();
            match opening.send(&mut connection.sqlite).await.map_err(Failure::from) {
                Ok(rows) => {
                    self.has_told_of_wait.store(false, Ordering::Relaxed);
                    connection.hooks.has_rolled_back.store(false, Ordering::Release);
                    return Ok((Write { connection, writer, next: None, has_corrected: false }, rows));
                }
                Err(failure) if failure.is_busy() && Instant::now() < until => {
                    pause(POLL).await;
                    let waited = writer.began_at.elapsed();
                    writer.turns.used(waited);
                    writer.turns.met_another();
                }
                Err(failure) => return Err(failure.after_tables(self.witness.latest().is_some())),
            }
        }
    }

    /// The first row is that of [`COUNT`], unless its table has lost it.
    async fn verified(&self, mut write: Write, rows: Vec<SqliteRow>) -> Result<(Write, FirstRows), Failure> {
        let (reading, known) = (Reading::take(), self.witness.latest());
        let mut rows = rows.into_iter();
        let mut next = Meta::of(rows.next().filter(|row| row.try_column("commits").is_ok()).as_ref())?;
        let mut found = next;
        found.commits -= 1;
        found.verify(known, &self.files)?;
        // If the count has changed, another process has seen the jump first.
        if known.map_or(0, |known| known.jumps) == found.jumps {
            write.has_corrected = reading.correct(write.writer.reading, &mut write).await?;
        }
        if write.has_corrected {
            next.jumps += 1;
        } else {
            write.writer.reading = reading;
        }
        self.witness.saw(found);
        let rows = (!write.has_corrected).then(|| rows.collect());
        Ok((Write { next: Some((next, reading)), ..write }, rows))
    }

    async fn connection(&self) -> Result<Connection, Failure> {
        let mut sqlite = self.options.clone().row_buffer_size(1024).connect().await?;
        // SQLite's own wait sleeps for up to 100 ms at a time, and cannot be cancelled.
        sqlx::raw_sql("PRAGMA busy_timeout = 0; PRAGMA cache_size = -16384").execute(&mut sqlite).await?;
        let hooks = Arc::new(Hooks::default());
        let (at_commit, at_rollback) = (Arc::clone(&hooks), Arc::clone(&hooks));
        let mut handle = sqlite.lock_handle().await?;
        handle.set_commit_hook(move || {
            at_commit.may_commit.load(Ordering::Acquire) && !at_commit.has_rolled_back.load(Ordering::Acquire)
        });
        handle.set_rollback_hook(move || at_rollback.has_rolled_back.store(true, Ordering::Release));
        drop(handle);
        Ok(Connection { sqlite, hooks })
    }
}

impl Opening<'_> {
    /// The driver makes savepoints of a handler's nested transactions only while it counts one as open. So it
    /// begins the first one itself, and is told of no end.
    async fn send(self, sqlite: &mut SqliteConnection) -> sqlx::Result<Vec<SqliteRow>> {
        let mut begin = self.begin;
        if Manager::get_transaction_depth(sqlite) == 0 {
            Manager::begin(sqlite, Some(mem::take(&mut begin).into_sql_str())).await?;
        }
        let FirstRead(read, [first, second]) = self.read.unwrap_or(FirstRead("", [""; 2]));
        let sql = [begin, if self.counts { COUNT } else { "" }, read].concat();
        sqlx::query(AssertSqlSafe(sql)).bind(clock::now()).bind(first).bind(second).fetch_all(sqlite).await
    }
}

impl Write {
    /// The store's time. A jump during the transaction is left out, and the next transaction corrects it.
    pub(crate) fn time(&self) -> i64 {
        let now = Reading::take();
        now.now - self.next.and_then(|(_, begun)| now.jump_since(begun)).unwrap_or(0)
    }

    /// Whether an error or the handler has ended the transaction.
    pub(crate) fn has_rolled_back(&self) -> bool {
        self.connection.hooks.has_rolled_back.load(Ordering::Acquire)
    }

    pub(crate) async fn commit(self, database: &Database) -> Result<(), Failure> {
        self.commit_by(database, sqlx::query("COMMIT"), 0).await
    }

    /// Commits with a query that has so many statements `before` its `COMMIT`.
    pub(crate) async fn commit_by(
        mut self,
        database: &Database,
        query: Bound,
        before: usize,
    ) -> Result<(), Failure> {
        if self.has_savepoint().await? {
            return Err(Failure::invalid("a savepoint is still open"));
        }
        self.connection.hooks.may_commit.store(true, Ordering::Release);
        let (mut results, mut done) = (self.connection.sqlite.execute_many(query), 0);
        let failed =
            |error, done| if done < before { Failure::from(error) } else { Failure::from(error).at_commit() };
        while results.try_next().await.map_err(|error| failed(error, done))?.is_some() {
            done += 1;
        }
        drop(results);
        // The results also end if the connection's thread does.
        if done <= before {
            return Err(failed(sqlx::Error::WorkerCrashed, before));
        }
        self.connection.hooks.may_commit.store(false, Ordering::Release);
        database.files.verify().map_err(Failure::at_commit)?;
        if let Some((meta, reading)) = self.next {
            database.witness.saw(meta);
            self.writer.reading = reading;
        }
        self.release();
        // The next writer starts before this task goes on, so that the connection does not idle.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Commits, unless there is nothing to sync.
    pub(crate) async fn end(self, database: &Database, has_written: bool) -> Result<(), Failure> {
        if has_written || self.has_corrected {
            return self.commit(database).await;
        }
        self.roll_back().await;
        Ok(())
    }

    pub(crate) async fn roll_back(mut self) {
        let is_outermost = matches!(self.has_savepoint().await, Ok(false));
        if is_outermost && sqlx::query("ROLLBACK").execute(&mut *self).await.is_ok() {
            self.release();
        }
    }

    async fn has_savepoint(&mut self) -> sqlx::Result<bool> {
        // The rollback of a dropped one may still be on its way.
        if Manager::get_transaction_depth(self) > 1 {
            self.ping().await?;
        }
        Ok(Manager::get_transaction_depth(self) > 1)
    }

    fn release(mut self) {
        self.writer.idle = Some(self.connection);
        self.writer.ended_at = Instant::now();
        let held = self.writer.began_at.elapsed();
        self.writer.turns.used(held);
    }
}

impl Deref for Write {
    type Target = SqliteConnection;

    fn deref(&self) -> &SqliteConnection {
        &self.connection.sqlite
    }
}

impl DerefMut for Write {
    fn deref_mut(&mut self) -> &mut SqliteConnection {
        &mut self.connection.sqlite
    }
}
