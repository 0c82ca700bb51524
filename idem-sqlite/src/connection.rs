//! The ways to the file. Every read of the store goes through [`Database::read`], every write through a
//! [`Write`](write::Write).

pub(crate) mod clock;
pub(crate) mod error;
pub(crate) mod files;
pub(crate) mod meta;
pub(crate) mod write;

use std::{sync::Arc, time::Duration};

use sqlx::{
    ConnectOptions as _, Sqlite, SqliteConnection, SqlitePool, Transaction,
    query::Query,
    sqlite::{
        SqliteArguments, SqliteConnectOptions, SqliteLockingMode, SqlitePoolOptions, SqliteSynchronous,
    },
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until},
};

use crate::Settings;
use error::Failure;
use files::Files;
use meta::{Meta, Witness};
use write::Writer;

/// A statement with its values.
pub(crate) type Bound = Query<'static, Sqlite, SqliteArguments>;

pub(crate) struct Database {
    pub(crate) settings: Settings,
    pub(crate) files: Files,
    /// The application's connections.
    pub(crate) pool: SqlitePool,
    readers: SqlitePool,
    options: SqliteConnectOptions,
    writer: Arc<Mutex<Writer>>,
    witness: Witness,
    /// SQLite deletes its log when the last connection closes, which would look like a deleted file.
    _anchor: Mutex<SqliteConnection>,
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
            .pragma("wal_autocheckpoint", "4000")
            .pragma("journal_size_limit", "67108864")
            .busy_timeout(settings.lock_timeout);
        let mut anchor = options.connect().await?;
        use_wal(&mut anchor, Instant::now() + settings.lock_timeout).await?;
        let witness = Witness::default();
        if let Some(meta) = Meta::read(&mut anchor).await? {
            meta.check_version()?;
            witness.saw(meta);
        }
        // A killed process may have left a commit that can be read and is not synced. This syncs the log.
        sqlx::raw_sql("PRAGMA wal_checkpoint(PASSIVE)").execute(&mut anchor).await?;
        let pool = SqlitePoolOptions::new().test_before_acquire(false);
        Ok(Self {
            files: Files::watch(path)?,
            pool: pool.clone().connect_lazy_with(options.clone()),
            readers: pool.max_connections(4).connect_lazy_with(options.clone()),
            writer: Arc::default(),
            _anchor: Mutex::new(anchor),
            options,
            settings,
            witness,
        })
    }

    /// When a write that begins to wait now gives up.
    pub(crate) fn deadline(&self) -> Instant {
        Instant::now() + self.settings.lock_timeout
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
        let mut snapshot = self.snapshot().await?;
        let meta = Meta::read(&mut snapshot).await?.ok_or_else(Failure::no_tables)?;
        meta.verify(known, &self.files)?;
        Ok(snapshot)
    }

    /// Commits one statement, which gets the time. Returns the number of changed rows.
    pub(crate) async fn execute(&self, query: impl FnOnce(i64) -> Bound + Send) -> Result<u64, Failure> {
        let mut write = self.write(self.deadline()).await?;
        let changed = query(write.time()).execute(&mut *write).await?.rows_affected();
        write.end(self, changed > 0).await?;
        Ok(changed)
    }
}

/// SQLite does not wait for other connections when it changes the journal mode.
pub(crate) async fn use_wal(connection: &mut SqliteConnection, until: Instant) -> Result<(), Failure> {
    loop {
        let mode = sqlx::query_scalar::<_, String>("PRAGMA journal_mode = WAL").fetch_one(&mut *connection);
        match mode.await.map_err(Failure::from) {
            Ok(mode) if mode == "wal" => return Ok(()),
            Ok(_) => {
                return Err(Failure::invalid("the database must be a file on a local disk, for WAL mode"));
            }
            Err(failure) if failure.is_busy() && Instant::now() < until => pause(POLL).await,
            Err(failure) => return Err(failure),
        }
    }
}

/// The pause between two tries for a lock. Other processes cannot wake this one.
pub(crate) const POLL: Duration = Duration::from_millis(1);

pub(crate) async fn pause(span: Duration) {
    sleep_until(Instant::now() + span).await;
}
