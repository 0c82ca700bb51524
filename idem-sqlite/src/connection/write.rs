//! The write transaction. A process has one writing connection, for which its tasks queue in order.
//!
//! sqlx runs each connection on a thread of its own. A round trip to that thread takes longer than a
//! statement, so several statements are sent together.
//!
//! The `Writer` keeps that connection between transactions. A task locks it, sends an `Opening`, and then holds
//! a `Write` until its commit. Each transaction takes a `Reading` of the clocks, to notice that one has jumped.

mod connection;

use std::{
    mem,
    ops::{Deref, DerefMut},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use futures_util::TryStreamExt as _;
use idem_core::error::StoreErrorKind;
use sqlx::{
    AssertSqlSafe, Connection as _, Executor as _, Row as _, SqlSafeStr as _, SqliteConnection,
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
    fairness::Fairness,
    meta::Meta,
    pause,
};
use connection::Connection;

/// While the application uses a connection, a busy store pauses after writing for this long. SQLite's waiting
/// connections only poll for the lock, and would otherwise never find it free.
const TIME_SLICE: Duration = Duration::from_millis(10);
const LONG_WAIT: Duration = Duration::from_secs(2);

/// Counts the commit in the meta row, and returns that row and the version of the schema. The update also
/// makes SQLite load a changed schema, which the pragma alone does not.
const COUNT: &str = "UPDATE idempotency_key_meta SET commits = commits + 1, written_at = $1 RETURNING *; \
    PRAGMA schema_version; ";

/// A query that is sent together with `BEGIN`, and the values of its `$2` and `$3`.
#[derive(Clone, Copy)]
pub(crate) struct FirstRead<'a>(pub(crate) &'a str, pub(crate) [&'a str; 2]);

/// The rows of a [`FirstRead`]. They are `None` if the stored times were corrected for a clock jump after the
/// read.
pub(crate) type FirstRows = Option<Vec<SqliteRow>>;

/// Each transaction sets whether it syncs, so that it does not inherit the setting of the previous
/// transaction.
const SYNCED: &str = "PRAGMA synchronous = FULL; BEGIN IMMEDIATE; ";
const UNSYNCED: &str = "PRAGMA synchronous = NORMAL; BEGIN IMMEDIATE; ";

/// The first statements of a transaction.
#[derive(Clone, Copy)]
struct Opening<'a> {
    begin: &'static str,
    counts: bool,
    read: Option<FirstRead<'a>>,
}

/// The process's writing connection, with the state that outlasts a transaction.
pub(crate) struct Writer {
    /// The connection between two transactions. It is `None` after a transaction that did not end cleanly,
    /// which was rolled back by closing its connection, and after [`Write::close_at_end`].
    idle: Option<Connection>,
    pub(super) reading: Reading,
    busy_since: Instant,
    ended_at: Instant,
    fairness: Fairness,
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
            fairness: Fairness::default(),
            began_at: now,
        }
    }
}

/// An open transaction that has the write lock. Dropping it interrupts its statement and rolls back,
/// unless its commit has begun.
pub(crate) struct Write {
    connection: Connection,
    writer: OwnedMutexGuard<Writer>,
    /// The meta row and the clock reading that become the latest ones when this transaction commits.
    next: Option<(Meta, Reading)>,
    /// Whether this transaction has corrected the stored times for a clock jump.
    has_corrected: bool,
}

impl Database {
    /// Takes the write lock, and verifies file, tables and clock.
    pub(crate) async fn write(&self) -> Result<Write, Failure> {
        let (write, rows) = self.begin(Opening { begin: SYNCED, counts: true, read: None }).await?;
        Ok(self.verified(write, rows).await?.0)
    }

    /// Works like [`write`](Self::write), and sends a first read together with `BEGIN`. Without a sync, the
    /// commit survives a crash of the process, and gets to the disk with the next sync or WAL checkpoint.
    pub(crate) async fn write_after(
        &self,
        read: FirstRead<'_>,
        needs_sync: bool,
    ) -> Result<(Write, FirstRows), Failure> {
        let begin = if needs_sync { SYNCED } else { UNSYNCED };
        let (write, rows) = self.begin(Opening { begin, counts: true, read: Some(read) }).await?;
        self.verified(write, rows).await
    }

    /// Returns the number of the store's commits, as this process has last seen it.
    pub(crate) fn commits(&self) -> Option<i64> {
        self.last_seen.latest().map(|meta| meta.commits)
    }

    /// Takes the write lock, whether or not the tables exist.
    pub(crate) async fn lock(&self) -> Result<Write, Failure> {
        Ok(self.begin(Opening { begin: SYNCED, counts: false, read: None }).await?.0)
    }

    /// Takes the write lock. A long wait is logged, since the caller may stop waiting before the timeout returns
    /// an error.
    async fn begin(&self, opening: Opening<'_>) -> Result<(Write, Vec<SqliteRow>), Failure> {
        let mut locking = pin!(self.take_lock(opening));
        if let Ok(locked) = timeout(LONG_WAIT, &mut locking).await {
            return locked;
        }
        if !self.has_logged_wait.swap(true, Ordering::Relaxed) {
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
            None => Connection::open(&self.options).await?,
        };
        loop {
            let backoff = writer.fairness.remaining_backoff(clock::now());
            if !backoff.is_zero() && Instant::now() + 2 * backoff < until {
                pause(backoff).await;
            }
            writer.began_at = Instant::now();
            match opening.send(&mut connection.sqlite).await.map_err(Failure::from) {
                Ok(rows) => {
                    self.has_logged_wait.store(false, Ordering::Relaxed);
                    connection.hooks().has_rolled_back.store(false, Ordering::Release);
                    return Ok((Write { connection, writer, next: None, has_corrected: false }, rows));
                }
                Err(failure) if failure.is_busy() && Instant::now() < until => {
                    pause(POLL).await;
                    let waited = writer.began_at.elapsed();
                    writer.fairness.note_busy(waited);
                    writer.fairness.note_contention();
                }
                Err(failure) => return Err(failure.after_tables(self.last_seen.latest().is_some())),
            }
        }
    }

    /// Verifies the meta row, and corrects the stored times after a clock jump. `rows` begin with the two of
    /// [`COUNT`], unless the meta table has lost its row.
    async fn verified(&self, mut write: Write, rows: Vec<SqliteRow>) -> Result<(Write, FirstRows), Failure> {
        let (reading, known) = (Reading::take(), self.last_seen.latest());
        let mut rows = rows.into_iter();
        let meta_row = rows.next().filter(|row| row.try_column("commits").is_ok());
        let mut next = Meta::of(meta_row.as_ref())?;
        // `COUNT` has already added this transaction's commit, so the file had one less.
        let mut found = next;
        found.commits -= 1;
        found.verify(known, &self.files)?;
        let pragma_row = rows.next().ok_or(sqlx::Error::WorkerCrashed)?;
        let schema_version = pragma_row.try_get(0)?;
        write.connection.adapt_to_schema(schema_version).await?;
        // If the number of jumps has changed, another process has seen the jump first, and has corrected the
        // times.
        if known.map_or(0, |known| known.jumps) == found.jumps {
            write.has_corrected = reading.correct(write.writer.reading, &mut write).await?;
        }
        if write.has_corrected {
            next.jumps += 1;
        } else {
            write.writer.reading = reading;
        }
        self.last_seen.set(found);
        let rows = (!write.has_corrected).then(|| rows.collect());
        Ok((Write { next: Some((next, reading)), ..write }, rows))
    }
}

impl Opening<'_> {
    /// Sends the first statements. sqlx turns a handler's nested transactions into savepoints only while it
    /// counts a transaction as open. So the connection's first transaction is begun through sqlx, and sqlx is
    /// never told of a commit or rollback.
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
    /// Returns the store's time. A clock jump during the transaction is subtracted, and the next transaction
    /// corrects the stored times for it.
    pub(crate) fn time(&self) -> i64 {
        let now = Reading::take();
        now.now - self.next.and_then(|(_, begun)| now.jump_since(begun)).unwrap_or(0)
    }

    /// Whether an error or the handler has ended the transaction.
    pub(crate) fn has_rolled_back(&self) -> bool {
        self.connection.hooks().has_rolled_back.load(Ordering::Acquire)
    }

    /// Returns the version of the schema at the beginning of the transaction, if the tables were verified.
    pub(crate) fn schema_version(&self) -> Option<i64> {
        self.connection.schema_version
    }

    /// See [`Connection::interrupt`].
    pub(crate) async fn interrupt(&mut self) -> sqlx::Result<()> {
        self.connection.interrupt().await
    }

    /// See [`Connection::death`].
    pub(crate) fn death(&self) -> impl Future<Output = ()> + Send + use<> {
        self.connection.death()
    }

    /// Has the same effect as a drop. The returned future fails if the connection's thread had died.
    pub(crate) fn close(self) -> impl Future<Output = sqlx::Result<()>> + Send + use<> {
        self.connection.close()
    }

    /// Closes the connection after this transaction, so that the next one gets a new connection.
    pub(crate) fn close_at_end(&mut self) {
        self.connection.is_reusable = false;
    }

    pub(crate) async fn commit(self, database: &Database) -> Result<(), Failure> {
        self.commit_by(database, sqlx::query("COMMIT"), 0).await
    }

    /// Commits with a query that ends in `COMMIT`. `before` is the number of statements that precede the
    /// `COMMIT`.
    pub(crate) async fn commit_by(
        mut self,
        database: &Database,
        query: Bound,
        before: usize,
    ) -> Result<(), Failure> {
        if self.has_savepoint().await? {
            return Err(Failure::invalid("a savepoint is still open"));
        }
        // sqlx has ended the transaction, or no longer counts as `Opening::send` expects.
        if Manager::get_transaction_depth(&self) == 0 {
            return Err(Failure::new(StoreErrorKind::Unavailable, "sqlx counts no open transaction"));
        }
        self.connection.hooks().may_commit.store(true, Ordering::Release);
        let (mut results, mut done) = (self.connection.sqlite.execute_many(query), 0);
        let failed =
            |error, done| if done < before { Failure::from(error) } else { Failure::from(error).at_commit() };
        while results.try_next().await.map_err(|error| failed(error, done))?.is_some() {
            done += 1;
        }
        drop(results);
        // The stream of results also ends, without an error, if the connection's thread dies.
        if done <= before {
            return Err(failed(sqlx::Error::WorkerCrashed, before));
        }
        self.connection.hooks().may_commit.store(false, Ordering::Release);
        database.files.verify().map_err(Failure::at_commit)?;
        if let Some((meta, reading)) = self.next {
            database.last_seen.set(meta);
            self.writer.reading = reading;
        }
        self.release();
        // The next writer starts before this task goes on, so that the connection does not idle.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Commits if anything was written. Otherwise it rolls back, which saves a sync.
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
        // The rollback of a dropped savepoint may still be queued for the connection's thread. The ping waits
        // for it.
        if Manager::get_transaction_depth(self) > 1 {
            self.ping().await?;
        }
        Ok(Manager::get_transaction_depth(self) > 1)
    }

    fn release(mut self) {
        self.writer.idle = Some(self.connection).filter(|connection| connection.is_reusable);
        self.writer.ended_at = Instant::now();
        let held = self.writer.began_at.elapsed();
        self.writer.fairness.note_busy(held);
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
