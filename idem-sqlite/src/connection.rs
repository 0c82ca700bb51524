//! Opens the database file, and holds its connections. Every read of the store goes through
//! [`Database::read`], and every write through a [`Write`](write::Write).

mod checkpoints;
pub(crate) mod clock;
pub(crate) mod error;
mod fairness;
pub(crate) mod files;
pub(crate) mod meta;
pub(crate) mod pools;
mod rewrite;
mod schema_notes;
pub(crate) mod thread;
mod version;
pub(crate) mod write;

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use idem_core::store::__private::{JobCommits, check_mount};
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
use meta::{LastSeen, Meta};
use pools::Pools;
use write::Writer;

/// A statement with its values.
pub(crate) type Bound = Query<'static, Sqlite, SqliteArguments>;

pub(crate) struct Database {
    pub(crate) settings: Settings,
    pub(crate) files: Arc<Files>,
    /// The connections for the application's own statements.
    pub(crate) pools: Arc<Pools>,
    pub(crate) job_commits: JobCommits,
    /// The connections for the store's reads.
    readers: SqlitePool,
    options: SqliteConnectOptions,
    writer: Arc<Mutex<Writer>>,
    /// Whether a long wait for the write lock has been logged. One line is enough for all writes that wait
    /// for the same transaction.
    has_logged_wait: AtomicBool,
    last_seen: LastSeen,
    checkpoints: Checkpoints,
}

impl Database {
    pub(crate) async fn open(options: SqliteConnectOptions, settings: Settings) -> Result<Self, Failure> {
        let path = files::prepare(options.get_filename(), settings.must_exist)?;
        check_mount(&path).map_err(Failure::invalid)?;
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
            // Each new connection sets the journal mode, so the mode in the caller's options has to be
            // replaced.
            .journal_mode(SqliteJournalMode::Wal);
        let mut anchor = connect_in_wal(&options, Instant::now() + settings.lock_timeout).await?;
        version::check(&mut anchor).await?;
        let last_seen = LastSeen::default();
        if let Some(meta) = Meta::read(&mut anchor).await? {
            meta.check_version()?;
            last_seen.set(meta);
        }
        // A killed process may have left a commit that is readable but not synced. This checkpoint syncs the
        // write-ahead log.
        sqlx::raw_sql("PRAGMA wal_checkpoint(PASSIVE)").execute(&mut anchor).await?;
        let (files, pools) = (Arc::new(Files::watch(path)?), Arc::new(Pools::new(&options)));
        let writer = Arc::default();
        let checkpointer = checkpoints::Checkpointer {
            anchor,
            options: options.clone(),
            files: Arc::clone(&files),
            pools: Arc::clone(&pools),
            writer: Arc::clone(&writer),
            max_pause: (settings.lock_timeout / 4).min(Duration::from_secs(1)),
        };
        Ok(Self {
            checkpoints: checkpointer.start()?,
            job_commits: JobCommits::default(),
            readers: pools::of_size(4).connect_lazy_with(options.clone()),
            has_logged_wait: AtomicBool::new(false),
            files,
            pools,
            writer,
            options,
            settings,
            last_seen,
        })
    }

    /// Returns the deadline of a write that begins to wait now. It is a fifth longer than `lock_timeout`,
    /// because a WAL checkpoint of the application may hold the write lock for all of `lock_timeout` while it
    /// waits for readers, and that must not fail the writes behind it.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.settings.lock_timeout * 6 / 5
    }

    /// Opens a snapshot, whether or not the tables exist.
    pub(crate) async fn snapshot(&self) -> Result<Transaction<'static, Sqlite>, Failure> {
        self.files.verify()?;
        Ok(self.readers.begin().await?)
    }

    /// Opens a snapshot, and verifies that its tables are those that this process has seen before. It waits
    /// for no writer.
    pub(crate) async fn read(&self) -> Result<Transaction<'static, Sqlite>, Failure> {
        // This is read before the snapshot begins. Otherwise another task could note a later commit
        // meanwhile, and the snapshot would look like a replaced file.
        let known = self.last_seen.latest();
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
            // Each attempt pauses the writers, so this pause leaves them at least half of the time.
            pause(began.elapsed() + 10 * POLL).await;
        }
    }

    /// Commits one statement, for which `query` gets the store's time. Returns the number of changed rows.
    pub(crate) async fn execute(&self, query: impl FnOnce(i64) -> Bound + Send) -> Result<u64, Failure> {
        let mut write = self.write().await?;
        let changed = query(write.time()).execute(&mut *write).await?.rows_affected();
        write.end(self, changed > 0).await?;
        Ok(changed)
    }
}

/// Connects with options that ask for WAL mode. It retries while the file is busy, because SQLite does not
/// wait for other connections when it changes the mode.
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

/// The pause between two tries for a lock. The store polls, because other processes cannot wake it.
pub(crate) const POLL: Duration = Duration::from_millis(1);

pub(crate) async fn pause(span: Duration) {
    sleep_until(Instant::now() + span).await;
}
