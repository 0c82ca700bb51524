//! The write transaction. A process has one writing connection, for which its tasks queue in order.

use std::{
    ops::{Deref, DerefMut},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use sqlx::{ConnectOptions as _, SqlStr, SqliteConnection, sqlite::SqliteTransactionManager as Manager};
use sqlx_core::transaction::TransactionManager as _;
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, timeout, timeout_at},
};
use tracing::warn;

use super::{
    Database, POLL,
    clock::{self, Reading},
    error::Failure,
    meta::Meta,
    pause,
    turns::Turns,
};

/// SQLite's own waiters only poll for the lock. While the application has a connection, a busy store lets go
/// of the lock after this time.
const TIME_SLICE: Duration = Duration::from_millis(10);
const LONG_WAIT: Duration = Duration::from_secs(2);

const COUNT: &str = "UPDATE idempotency_key_meta SET commits = commits + 1, written_at = $1 RETURNING *";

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
    may_commit: Arc<AtomicBool>,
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
    pub(crate) async fn write(&self, until: Instant) -> Result<Write, Failure> {
        let write = self.lock(until).await?;
        self.verified(write).await
    }

    /// The store's commits that this process has seen.
    pub(crate) fn commits(&self) -> Option<i64> {
        self.witness.latest().map(|meta| meta.commits)
    }

    /// Takes the write lock. A long wait is logged, since its caller may give up before the error comes.
    pub(crate) async fn lock(&self, until: Instant) -> Result<Write, Failure> {
        let mut locking = pin!(self.take_lock(until));
        if let Ok(locked) = timeout(LONG_WAIT, &mut locking).await {
            return locked;
        }
        if !self.has_told_of_wait.swap(true, Ordering::Relaxed) {
            warn!(waited = ?LONG_WAIT, "a write waits for the write lock of the database file, which another transaction holds");
        }
        locking.await
    }

    async fn take_lock(&self, until: Instant) -> Result<Write, Failure> {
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
            let begun = Manager::begin(&mut connection.sqlite, Some(SqlStr::from_static("BEGIN IMMEDIATE")));
            match begun.await.map_err(Failure::from) {
                Ok(()) => {
                    self.has_told_of_wait.store(false, Ordering::Relaxed);
                    return Ok(Write { connection, writer, next: None, has_corrected: false });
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

    pub(crate) async fn verified(&self, mut write: Write) -> Result<Write, Failure> {
        let (reading, known) = (Reading::take(), self.witness.latest());
        let rows = sqlx::query(COUNT).bind(reading.now).fetch_all(&mut *write).await;
        let mut next = Meta::of(rows.map_err(|it| Failure::from(it).after_tables(known.is_some()))?.first())?;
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
        Ok(Write { next: Some((next, reading)), ..write })
    }

    async fn connection(&self) -> Result<Connection, Failure> {
        let mut sqlite = self.options.clone().row_buffer_size(1024).connect().await?;
        // SQLite's own wait sleeps for up to 100 ms at a time, and cannot be cancelled.
        sqlx::raw_sql("PRAGMA busy_timeout = 0; PRAGMA cache_size = -16384").execute(&mut sqlite).await?;
        // Some errors make SQLite roll back. A handler's later statements must not be committed alone then.
        let may_commit = Arc::new(AtomicBool::new(false));
        let hook = Arc::clone(&may_commit);
        sqlite.lock_handle().await?.set_commit_hook(move || hook.load(Ordering::Acquire));
        Ok(Connection { sqlite, may_commit })
    }
}

impl Write {
    /// The store's time. A jump during the transaction is left out, and the next transaction corrects it.
    pub(crate) fn time(&self) -> i64 {
        let now = Reading::take();
        now.now - self.next.and_then(|(_, begun)| now.jump_since(begun)).unwrap_or(0)
    }

    pub(crate) async fn commit(mut self, database: &Database) -> Result<(), Failure> {
        if Manager::get_transaction_depth(&self) != 1 {
            return Err(Failure::invalid("a savepoint is still open"));
        }
        self.connection.may_commit.store(true, Ordering::Release);
        Manager::commit(&mut self).await.map_err(|error| Failure::from(error).at_commit())?;
        self.connection.may_commit.store(false, Ordering::Release);
        database.files.verify().map_err(Failure::at_commit)?;
        if let Some((meta, reading)) = self.next {
            database.witness.saw(meta);
            self.writer.reading = reading;
        }
        self.release();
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
        if Manager::get_transaction_depth(&self) == 1 && Manager::rollback(&mut self).await.is_ok() {
            self.release();
        }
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
