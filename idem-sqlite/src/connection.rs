//! The ways to the file. Every read of the store goes through [`Database::read`], every write through a
//! [`Write`](write::Write).

mod checkpoints;
pub(crate) mod clock;
pub(crate) mod error;
mod fairness;
pub(crate) mod files;
pub(crate) mod meta;
pub(crate) mod pools;
mod rewrite;
mod version;
pub(crate) mod write;

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use idem_core::outbox::JobCommits;
use sqlx::{
    ConnectOptions as _, Sqlite, SqliteConnection, SqlitePool, Transaction,
    query::Query,
    sqlite::{
        SqliteArguments, SqliteConnectOptions, SqliteJournalMode, SqliteLockingMode, SqliteSynchronous,
    },
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until},
};

use crate::Settings;
use checkpoints::Checkpoints;
use error::Failure;
use files::Files;
use meta::{Meta, Witness};
use pools::Pools;
use write::Writer;

/// A statement with its values.
pub(crate) type Bound = Query<'static, Sqlite, SqliteArguments>;

pub(crate) struct Database {
    pub(crate) settings: Settings,
    pub(crate) files: Arc<Files>,
    pub(crate) pools: Arc<Pools>,
    pub(crate) job_commits: JobCommits,
    readers: SqlitePool,
    options: SqliteConnectOptions,
    writer: Arc<Mutex<Writer>>,
    /// One line in the log is enough for all that wait for the same transaction.
    has_told_of_wait: AtomicBool,
    witness: Witness,
    checkpoints: Checkpoints,
}

impl Database {
    pub(crate) async fn open(options: SqliteConnectOptions, settings: Settings) -> Result<Self, Failure> {
        let path = files::prepare(options.get_filename(), settings.must_exist)?;
        let options = options
            .filename(&path)
            .create_if_missing(false)
            .shared_cache(false)
            .locking_mode(SqliteLockingMode::Normal)
            .synchronous(SqliteSynchronous::Full)
            // On macOS an ordinary sync does not reach the disk.
            .pragma("fullfsync", "ON")
            .pragma("secure_delete", "ON")
            .pragma("wal_autocheckpoint", "4000")
            .pragma("journal_size_limit", "67108864")
            .busy_timeout(settings.lock_timeout)
            // Each new connection sets it, so the caller's mode must not stay.
            .journal_mode(SqliteJournalMode::Wal);
        let mut anchor = connect_in_wal(&options, Instant::now() + settings.lock_timeout).await?;
        version::warn_of_bugs(&mut anchor).await?;
        let witness = Witness::default();
        if let Some(meta) = Meta::read(&mut anchor).await? {
            meta.check_version()?;
            witness.saw(meta);
        }
        // A killed process may have left a commit that can be read and is not synced. This syncs the log.
        sqlx::raw_sql("PRAGMA wal_checkpoint(PASSIVE)").execute(&mut anchor).await?;
        let (files, pools) = (Arc::new(Files::watch(path)?), Arc::new(Pools::new(&options)));
        let writer = Arc::default();
        let checkpointer = checkpoints::Checkpointer {
            anchor,
            options: options.clone(),
            files: Arc::clone(&files),
            pools: Arc::clone(&pools),
            writer: Arc::clone(&writer),
            patience: (settings.lock_timeout / 4).min(Duration::from_secs(1)),
        };
        Ok(Self {
            checkpoints: checkpointer.start()?,
            job_commits: JobCommits::default(),
            readers: pools::lazy(&options, 4),
            has_told_of_wait: AtomicBool::new(false),
            files,
            pools,
            writer,
            options,
            settings,
            witness,
        })
    }

    /// When a write that begins to wait now gives up. A checkpoint of the application holds the write lock
    /// while it waits for readers, for all of `lock_timeout`, and must not fail the writes behind it.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.settings.lock_timeout * 6 / 5
    }

    /// Opens a snapshot, whether or not the tables exist.
    pub(crate) async fn snapshot(&self) -> Result<Transaction<'static, Sqlite>, Failure> {
        self.files.verify()?;
        Ok(self.readers.begin().await?)
    }

    /// Opens a snapshot of the tables that this process knows. It waits for no writer.
    pub(crate) async fn read(&self) -> Result<Transaction<'static, Sqlite>, Failure> {
        // Before the snapshot, which may be older than what another task sees meanwhile.
        let known = self.witness.latest();
        let gone = |failure: Failure| failure.after_tables(known.is_some());
        let mut snapshot = self.snapshot().await.map_err(gone)?;
        let meta = Meta::read(&mut snapshot).await.map_err(gone)?;
        let meta = meta.ok_or_else(Failure::no_tables).map_err(gone)?;
        meta.verify(known, &self.files)?;
        Ok(snapshot)
    }

    /// Returns whether SQLite's log could be emptied before the deadline of a write.
    pub(crate) async fn empty_log(&self) -> bool {
        let until = self.deadline();
        loop {
            let began = Instant::now();
            let is_empty = self.checkpoints.empty().await;
            if is_empty || Instant::now() >= until {
                return is_empty;
            }
            // The writers get at least half of the time.
            pause(began.elapsed() + 10 * POLL).await;
        }
    }

    /// Commits one statement, which gets the time. Returns the number of changed rows.
    pub(crate) async fn execute(&self, query: impl FnOnce(i64) -> Bound + Send) -> Result<u64, Failure> {
        let mut write = self.write().await?;
        let changed = query(write.time()).execute(&mut *write).await?.rows_affected();
        write.end(self, changed > 0).await?;
        Ok(changed)
    }
}

/// Connects with options that ask for WAL mode. SQLite does not wait for others when it changes the mode.
pub(crate) async fn connect_in_wal(
    options: &SqliteConnectOptions,
    until: Instant,
) -> Result<SqliteConnection, Failure> {
    let mut connection = loop {
        match options.connect().await.map_err(Failure::from) {
            Err(failure) if failure.is_busy() && Instant::now() < until => pause(POLL).await,
            connected => break connected?,
        }
    };
    if sqlx::query_scalar::<_, String>("PRAGMA journal_mode").fetch_one(&mut connection).await? != "wal" {
        return Err(Failure::invalid("the database must be a file on a local disk, for WAL mode"));
    }
    Ok(connection)
}

/// The pause between two tries for a lock. Other processes cannot wake this one.
pub(crate) const POLL: Duration = Duration::from_millis(1);

pub(crate) async fn pause(span: Duration) {
    sleep_until(Instant::now() + span).await;
}
