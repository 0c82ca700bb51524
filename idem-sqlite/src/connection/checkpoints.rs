//! Makes WAL checkpoints: copies SQLite's write-ahead log into the database file, and empties the log. These
//! are not the checkpoints of a journal, and no call of the store depends on them.
//!
//! By itself, SQLite copies the log only after 16 MB, and restarts the log only at a moment without readers.
//! The work has its own thread, so that it outlives any runtime and can finish while the store is dropped.

use std::{
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use idem_core::error::StoreErrorKind;
use sqlx::{
    AssertSqlSafe, ConnectOptions as _, Connection as _, SqliteConnection, sqlite::SqliteConnectOptions,
};
use tokio::{
    runtime,
    sync::{Mutex, mpsc, oneshot},
    time::{Instant, timeout},
};
use tracing::warn;

use super::{POLL, error::Failure, files::Files, pause, pools::Pools, write::Writer};

const EVERY: Duration = Duration::from_secs(1);
/// The log keeps old copies of deleted responses, so even the log of a busy service is emptied at this
/// interval.
const EMPTY_EVERY: Duration = Duration::from_mins(1);
/// When the log has so many pages, writers pause until the readers have left the log. This is twice the size
/// at which SQLite makes its own checkpoint.
const LONG: i64 = 8000;
/// A warning is logged when a long read keeps so many pages in the log, and again at each doubling.
const TOO_LONG: i64 = 16 * LONG;
/// The wait for readers when the store is dropped. The store's own readers end their transactions on other
/// threads, so they may still be open.
const LAST_WAIT: Duration = Duration::from_millis(100);

/// The handle of the checkpoint thread. Dropping the handle makes the last checkpoint, and waits for it.
pub(super) struct Checkpoints(Option<(mpsc::UnboundedSender<Request>, JoinHandle<()>)>);

/// Asks to empty the log now. The reply says whether it is empty.
type Request = oneshot::Sender<bool>;

pub(super) struct Checkpointer {
    /// The connection that makes the checkpoints. It stays open for the life of the store, because SQLite
    /// deletes its log when the last connection closes, which would look like a deleted file.
    pub(super) anchor: SqliteConnection,
    pub(super) options: SqliteConnectOptions,
    pub(super) files: Arc<Files>,
    pub(super) pools: Arc<Pools>,
    pub(super) writer: Arc<Mutex<Writer>>,
    /// The longest pause of the writers.
    pub(super) max_pause: Duration,
}

/// The number of pages in the log, and how many of them are copied into the database file.
#[derive(Clone, Copy, Default)]
struct Log {
    pages: i64,
    copied: i64,
}

/// What earlier rounds have seen.
struct History {
    log: Log,
    /// SQLite's counter, which changes with each commit.
    data_version: i64,
    emptied_at: Instant,
    may_pause_at: Instant,
    warn_at: i64,
}

impl Checkpointer {
    pub(super) fn start(self) -> Result<Checkpoints, Failure> {
        let (stop, mut stopped) = mpsc::unbounded_channel();
        let thread = thread::Builder::new().name("idem-checkpoints".to_owned()).spawn(move || {
            match runtime::Builder::new_current_thread().enable_time().build() {
                Ok(runtime) => runtime.block_on(self.run(stopped)),
                Err(error) => {
                    warn!(%error, "the store makes no checkpoints of its own");
                    // The anchor has to stay open.
                    while stopped.blocking_recv().is_some() {}
                }
            }
        });
        let failed =
            |error| Failure::new(StoreErrorKind::Unavailable, format!("cannot start a thread: {error}"));
        Ok(Checkpoints(Some((stop, thread.map_err(failed)?))))
    }

    async fn run(mut self, mut requests: mpsc::UnboundedReceiver<Request>) {
        let (now, mut has_failed) = (Instant::now(), false);
        let mut history = History {
            log: Log::default(),
            data_version: 0,
            emptied_at: now,
            may_pause_at: now,
            warn_at: TOO_LONG,
        };
        let writer = Arc::clone(&self.writer);
        loop {
            let next_round = async {
                pause(EVERY).await;
                // The writers wait during a round. While they commit, the copy would never be complete, and
                // so the log would never restart.
                writer.lock().await
            };
            let _writer_lock = tokio::select! {
                guard = next_round => guard,
                request = requests.recv() => {
                    let Some(reply) = request else { break };
                    let Ok(_writer_lock) = timeout(self.max_pause, writer.lock()).await else { continue };
                    let _ = reply.send(!self.has_work() || matches!(self.empty_in_a_pause().await, Ok(true)));
                    continue;
                }
            };
            let failure = self.round(&mut history).await.err().filter(|failure| !failure.is_busy());
            let was_logged = std::mem::replace(&mut has_failed, failure.is_some());
            if let Some(failure) = failure.filter(|_| !was_logged) {
                warn!(error = %failure.of("checkpoint"), "the log could not be copied into the database file; no commit is lost");
            }
        }
        // What is not copied stays in the log, where the next process finds it.
        if self.has_work() && matches!(self.copy_within(LAST_WAIT).await, Ok(true)) {
            drop(self.empty(Duration::ZERO).await);
        }
    }

    fn has_work(&self) -> bool {
        self.files.has_log() && self.files.are_in_place()
    }

    async fn round(&mut self, history: &mut History) -> Result<(), Failure> {
        if !self.has_work() {
            return Ok(());
        }
        let Some(log) = self.copy().await? else { return Ok(()) };
        let data_version = sqlx::query_scalar("PRAGMA data_version").fetch_one(&mut self.anchor).await?;
        let (now, is_copied) = (Instant::now(), log.copied == log.pages);
        // Like a commit, emptying the log fails any transaction that has read and then writes. So it is best
        // done while the database is idle.
        let is_idle = data_version == history.data_version && !self.pools.is_in_use();
        // If the copy has not advanced since the last round, a long read blocks it, and that read would
        // outlast a pause of the writers too.
        let has_moved = is_copied || log.copied != history.log.copied;
        (history.log, history.data_version) = (log, data_version);
        let mut is_emptied = false;
        if log.pages >= LONG && has_moved && now >= history.may_pause_at {
            is_emptied = self.empty_in_a_pause().await?;
            // Pauses that achieve nothing take a tenth of the time at most.
            history.may_pause_at = if is_emptied { now } else { now + 10 * now.elapsed() };
        } else if is_copied && (is_idle || now >= history.emptied_at + EMPTY_EVERY) {
            is_emptied = self.empty(Duration::ZERO).await?;
        }
        if is_emptied {
            (history.log, history.emptied_at, history.warn_at) = (Log::default(), now, TOO_LONG);
        } else if !is_copied && log.pages >= history.warn_at {
            warn!(pages = log.pages, "the log of the database file grows, because a long read is open");
            history.warn_at = 2 * log.pages;
        }
        Ok(())
    }

    /// Empties the log while the writers pause, and returns whether that succeeded. It holds the write lock
    /// until the readers of older commits have ended. Later readers read only the database file.
    ///
    /// SQLite's own wait is not enough: it waits for a reader's slot in the log's index, which the next
    /// reader takes at once.
    async fn empty_in_a_pause(&mut self) -> Result<bool, Failure> {
        let mut lock = self.options.clone().busy_timeout(Duration::ZERO).connect().await?;
        let until = Instant::now() + self.max_pause;
        let rest = || until.saturating_duration_since(Instant::now());
        while let Err(failure) =
            sqlx::raw_sql("BEGIN IMMEDIATE").execute(&mut lock).await.map_err(Failure::from)
        {
            if !failure.is_busy() || rest().is_zero() {
                return Ok(false);
            }
            pause(POLL).await;
        }
        let is_copied = self.copy_within(rest()).await?;
        lock.close().await?;
        Ok(is_copied && self.empty(rest()).await?)
    }

    /// Copies the log for at most `wait`, and returns whether the whole log is in the database file.
    async fn copy_within(&mut self, wait: Duration) -> Result<bool, Failure> {
        let until = Instant::now() + wait;
        while self.copy().await?.is_none_or(|log| log.copied < log.pages) {
            if Instant::now() >= until {
                return Ok(false);
            }
            pause(2 * POLL).await;
        }
        Ok(true)
    }

    /// Copies the pages that no reader needs, without waiting. Returns `None` during a checkpoint of another
    /// connection.
    async fn copy(&mut self) -> Result<Option<Log>, Failure> {
        let copy = sqlx::query_as("PRAGMA wal_checkpoint(PASSIVE)").fetch_one(&mut self.anchor);
        let (is_busy, pages, copied): (bool, i64, i64) = copy.await?;
        Ok((!is_busy).then_some(Log { pages, copied }))
    }

    /// Truncates the log, and returns whether that succeeded within `wait`.
    async fn empty(&mut self, wait: Duration) -> Result<bool, Failure> {
        let wait = AssertSqlSafe(format!("PRAGMA busy_timeout = {}", wait.as_millis()));
        sqlx::raw_sql(wait).execute(&mut self.anchor).await?;
        let is_busy: bool =
            sqlx::query_scalar("PRAGMA wal_checkpoint(TRUNCATE)").fetch_one(&mut self.anchor).await?;
        Ok(!is_busy)
    }
}

impl Checkpoints {
    /// Makes one attempt to empty the log, during which the writers pause.
    pub(super) async fn empty(&self) -> bool {
        let (request, reply) = oneshot::channel();
        self.0.as_ref().is_some_and(|(requests, _)| requests.send(request).is_ok()) && reply.await == Ok(true)
    }
}

impl Drop for Checkpoints {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            // A panic of the thread has been printed.
            drop(thread.join());
        }
    }
}
