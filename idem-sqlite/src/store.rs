//! The store, and how it is opened.

use std::{fmt, sync::Arc};

use idem_core::{
    encryption::Keyring,
    error::{StoreError, StoreErrorKind},
};
use sqlx::{
    Sqlite, SqlitePool, Transaction,
    sqlite::{SqliteConnectOptions, SqliteTransactionManager},
};
use sqlx_core::transaction::TransactionManager as _;

use crate::{
    Settings,
    connection::{
        Database,
        error::{Failure, named},
        thread,
    },
    records::group::Queue,
};

/// A store that keeps the keys in a SQLite file, beside your own tables. Use it if your service runs on one machine.
///
/// ```
/// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
/// use idem::{Engine, SqliteStore};
///
/// # async fn example() -> Result<(), idem::BoxError> {
/// let store = SqliteStore::connect("sqlite://shop.db").await?;
/// store.migrate().await?; // creates or updates idem's tables
/// store.check().await?; // fails if the database is not fit for use
/// let engine = Engine::new(store.clone());
/// # Ok(()) }
/// ```
///
/// Clones of the store share their connections.
///
/// | to | call |
/// |---|---|
/// | write your rows together with the response | [`begin`](Self::begin), and then [`tx.complete`](crate::OperationTx::complete) |
/// | write your rows before a call, such as a reservation | [`step`](Self::step) |
/// | read, or write outside an operation | [`pool`](Self::pool) |
/// | ignore an event that is delivered twice | [`inbox`](Self::inbox) and [`commit`](Self::commit) |
///
/// `docs/guides/sqlite.md` describes the files and their backups.
///
/// # The write-ahead log
///
/// A thread of the store copies new commits from SQLite's write-ahead log (WAL) into the file once a second.
/// Dropping the last clone does so too, and blocks until that is done.
///
/// An open read makes the WAL grow, and past 32 MB the store pauses all writes for up to a second.
///
/// # Erased content
///
/// Deleted rows are overwritten (`secure_delete`). Copies remain in the WAL for about a minute, or longer if
/// Litestream is running. They can remain in unused parts of pages until you run `VACUUM` or `idem erase`.
///
/// An erase removes those copies, by rewriting idem's tables and emptying the WAL. Other writes wait during
/// the rewrite, and fail after `lock_timeout`. If a long read prevents the WAL from being emptied, the erase
/// fails and has to be repeated. Stop Litestream first, since its read never ends.
///
/// # Failures
///
/// | what happens | what the store does | remedy |
/// |---|---|---|
/// | the disk is full | refuses writes; at-most-once work whose response cannot be stored is in doubt | make room; no restart is needed |
/// | SQLite cannot read a page | fails the calls that need it | restore only if `idem check` finds damage |
/// | the file is deleted or replaced while in use | refuses every further call | restart all processes on the right file |
/// | the file is gone but its WAL exists | refuses to start | put the file back, or restore |
/// | the clock jumps by 10 s or more, or the machine sleeps | logs an error; leases keep their remaining time, no retention shrinks, and no window grows | none |
/// | at startup, the clock is over a minute behind the last write | `check` fails | set the clock |
/// | at startup, the last write is over a day old | `check` warns | stop if the clock is ahead, or keys expire early |
///
/// While no process runs, the store cannot detect that the clock jumped ahead, or that an old backup replaced
/// the file.
#[derive(Clone)]
pub struct SqliteStore {
    pub(crate) database: Arc<Database>,
    pub(crate) queue: Arc<Queue>,
    pub(crate) keyring: Option<Keyring>,
}

impl SqliteStore {
    /// Opens `sqlite://relative.db` or `sqlite:///absolute.db` with the default [`Settings`].
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
    /// use idem::SqliteStore;
    ///
    /// # async fn example() -> Result<(), idem::BoxError> {
    /// let store = SqliteStore::connect("sqlite://shop.db").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// A missing file is created, readable only by its owner, unless the URL ends in `?mode=rw`.
    ///
    /// # Errors
    /// * `Invalid`: the URL is of another kind, or has an unknown parameter.
    /// * The errors of [`with`](Self::with).
    pub async fn connect(url: &str) -> Result<Self, StoreError> {
        Self::open(url, Settings::new()).await
    }

    /// Like [`connect`](Self::connect), with [encryption](idem_core::encryption). [`with`](Self::with) takes
    /// [`Settings::keyring`].
    ///
    /// # Errors
    /// As for [`connect`](Self::connect).
    pub async fn connect_encrypted(url: &str, keyring: Keyring) -> Result<Self, StoreError> {
        Self::open(url, Settings::new().keyring(keyring)).await
    }

    async fn open(url: &str, mut settings: Settings) -> Result<Self, StoreError> {
        let invalid =
            |reason: &str| StoreError::new(StoreErrorKind::Invalid, "connect").because(reason.to_owned());
        let no_url = || invalid("not a SQLite URL, such as sqlite://shop.db");
        // sqlx would take any other text for the name of a file.
        if !url.starts_with("sqlite:") {
            return Err(no_url());
        }
        for parameter in url.split_once('?').into_iter().flat_map(|(_, query)| query.split('&')) {
            match parameter {
                "mode=rw" => settings = settings.must_exist(),
                "mode=ro" | "mode=memory" => return Err(invalid("the mode must be rw or rwc")),
                _ if format!("sqlite:?{parameter}").parse::<SqliteConnectOptions>().is_ok() => {}
                // The error leaves out the parameter's value, which may be the key of an encrypted file.
                _ => {
                    let name = parameter.split('=').next().unwrap_or_default();
                    return Err(invalid(&format!(
                        "the parameter {name:?} or its value is unknown; use only mode=rw or mode=rwc, with \
                         no space or line end after it"
                    )));
                }
            }
        }
        let options = url.parse().map_err(|_| no_url())?;
        Self::with(options, settings).await
    }

    /// Opens the file of `options`. The store overrides journal mode, syncs, locking, `secure_delete` and the
    /// busy timeout.
    ///
    /// # Errors
    /// `Invalid` if the file is in memory, cannot be created, is no database, or is from a newer release. Also
    /// if the version of SQLite can lose commits, or, on Linux, if the file is mounted without its folder.
    /// `Corrupt` if it is damaged. `Unavailable` if it is busy or cannot be written.
    ///
    /// # Cancel safety
    /// A dropped call may have created an empty database.
    pub async fn with(options: SqliteConnectOptions, settings: Settings) -> Result<Self, StoreError> {
        let keyring = settings.keyring.clone();
        let database = Arc::new(named("connect", Database::open(options, settings)).await?);
        Ok(Self { queue: Arc::new(Queue::new(&database)), database, keyring })
    }

    /// Returns a pool of 10 connections for your own statements. The store does not use it.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
    /// # async fn example(store: idem::SqliteStore) -> Result<(), idem::BoxError> {
    /// let select = sqlx::query_scalar("SELECT state FROM orders WHERE id = $1").bind("ORD-5501");
    /// let state: Option<String> = select.fetch_optional(store.pool()).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// In a handler or a job, write through [`begin`](Self::begin) or [`step`](Self::step) instead. A
    /// statement on the pool is committed by itself, so the run after a crash would write its row again.
    ///
    /// A task that has the write lock gets a pool of its own from this call, so that its reads never queue
    /// behind writers that wait for that lock. A clone of the pool that you have made earlier is still the
    /// shared pool. Do not write through either pool while you hold a transaction: the write would wait for
    /// that transaction, and fail.
    ///
    /// # Schema changes
    ///
    /// Name the columns in `SELECT` and `RETURNING`, and do not write `*`. sqlx caches the columns of each
    /// statement, so after `ADD COLUMN` a query with `*` can return no rows although they exist.
    ///
    /// The store prevents this by clearing the cached statements when the schema has changed. It checks in
    /// `begin`, `step` and write sets, and whenever this pool lends a connection. The check does not cover
    /// these cases:
    ///
    /// * The schema changes while you hold a connection of the pool, which includes the time in which your
    ///   statement waits for the write lock.
    /// * The schema of an attached database changes.
    /// * You get the connection from `try_acquire` or `try_begin`.
    ///
    /// The pool's checks cost three more round trips to sqlx's thread each time it lends a connection, so
    /// hold one connection for many small reads.
    ///
    /// # Statements that hang or panic
    ///
    /// sqlx runs each SQLite connection on a thread of its own.
    ///
    /// | what happens | in `begin` or `step` | in a write set | through this pool |
    /// |---|---|---|---|
    /// | a statement runs for too long | dropping or rolling back the transaction interrupts it, so guard it with a timeout and return the error; a commit waits for it | it keeps the write lock until it ends | it keeps its locks until it ends |
    /// | sqlx's thread panics, as it does for the parameter `$0` | the handler's result or refusal is discarded; the request fails with a 5xx, and a retry resumes it | it fails with `RolledBack` | the result looks empty, and the next statement can hang; a drop or [`commit`](Self::commit) frees the lock |
    /// | the SQL text contains a NUL character | sqlx hangs, and **keeps the write lock until the process ends** | it fails with `Invalid` | sqlx hangs, and keeps its locks |
    ///
    /// A bound value may contain NUL, so bind your users' data, and never paste it into the SQL text. In
    /// tests, do not pause tokio's clock: it would jump to a timeout whenever the store or its pool waits for
    /// sqlx's thread.
    pub fn pool(&self) -> &SqlitePool {
        self.database.pools.for_current_task()
    }

    /// Commits a transaction of yours, such as a consumer's. Unlike sqlx's own `commit`, it fails if the file
    /// was deleted meanwhile. If this task has added a job, it wakes the store's relays.
    ///
    /// ```
    /// # mod idem { pub use {idem_core::*, idem_sqlite::SqliteStore}; }
    /// # async fn example(store: idem::SqliteStore, event_id: &str) -> Result<(), idem::BoxError> {
    /// let mut tx = store.pool().begin().await?;
    /// if store.inbox().once(&mut tx, "ledger", event_id).await? {
    ///     sqlx::query("UPDATE account SET balance = balance + 1").execute(&mut *tx).await?;
    /// }
    /// store.commit(tx).await?; // acknowledge the event only after this
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// * `Unknown`: the transaction may be committed. If it processes an event, do not acknowledge the event.
    /// * `Unavailable`: the disk is full.
    /// * `Invalid`: the transaction has ended, or a savepoint is still open.
    ///
    /// # Cancel safety
    /// A dropped call may have committed.
    ///
    /// # If you use savepoints, or recover from errors
    ///
    /// Drop the transaction and return an error if a timeout of yours has cancelled a future that uses a
    /// savepoint. Do the same after an error that rolls back, such as a full disk or `RAISE(ROLLBACK)`. The
    /// transaction may have ended, so later statements would commit alone.
    pub async fn commit(&self, mut tx: Transaction<'static, Sqlite>) -> Result<(), StoreError> {
        named("commit", async {
            self.database.pools.release(tokio::task::try_id());
            // A commit that is sent to a dying thread would never end, and keep the write lock. This also
            // waits for the rollbacks of dropped savepoints, which change the depth.
            thread::verify(&mut tx).await.map_err(|error| Failure::from(error).at_commit())?;
            let depth = SqliteTransactionManager::get_transaction_depth(&tx);
            if depth != 1 {
                // Dropping the transaction ends only one level, and the pooled connection would keep the
                // write lock.
                (1..depth).for_each(|_| SqliteTransactionManager::start_rollback(&mut tx));
                return Err(Failure::invalid("the transaction has ended, or a savepoint is still open"));
            }
            let committed = tx.commit().await.map_err(Failure::from);
            committed.and_then(|()| self.database.files.verify()).map_err(Failure::at_commit)?;
            self.database.job_commits.wake_if_added();
            Ok(())
        })
        .await
    }
}

impl fmt::Debug for SqliteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqliteStore").field("file", &self.database.files.path()).finish_non_exhaustive()
    }
}

idem_core::__forward!(for SqliteStore);
