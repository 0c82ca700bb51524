//! The writing connection, and the hooks with which the store keeps control of it while a handler uses it.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::FutureExt as _;
use sqlx::{ConnectOptions as _, Connection as _, SqliteConnection, sqlite::SqliteConnectOptions};
use tokio::sync::watch;

use crate::connection::thread;

/// SQLite asks after so many instructions whether its statement may go on.
const INSTRUCTIONS_PER_CHECK: i32 = 1000;

pub(super) struct Connection {
    // This field is dropped first, so that the end of the thread is not taken for its death.
    hooks: HooksGuard,
    pub(super) sqlite: SqliteConnection,
    thread_end: watch::Receiver<()>,
    /// The version of the schema for which the cached statements were prepared.
    pub(super) schema_version: Option<i64>,
    pub(super) is_reusable: bool,
}

/// The flags that SQLite's hooks share with the store.
#[derive(Default)]
pub(super) struct Hooks {
    /// Without it, each commit is vetoed. Some errors make SQLite roll back, and a handler's later statements
    /// must not be committed on their own then.
    pub(super) may_commit: AtomicBool,
    pub(super) has_rolled_back: AtomicBool,
    is_interrupting: AtomicBool,
    is_closed: AtomicBool,
}

/// Tells the hooks when their connection is dropped.
struct HooksGuard(Arc<Hooks>);

impl Drop for HooksGuard {
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::Release);
    }
}

impl Hooks {
    fn allows_commit(&self) -> bool {
        self.may_commit.load(Ordering::Acquire) && !self.has_rolled_back.load(Ordering::Acquire)
    }

    /// sqlx closes a connection only after its statement, which may never end.
    fn allows_progress(&self) -> bool {
        let is_unwanted =
            self.is_interrupting.load(Ordering::Acquire) || self.is_closed.load(Ordering::Acquire);
        !is_unwanted || self.may_commit.load(Ordering::Acquire)
    }
}

impl Connection {
    pub(super) async fn open(options: &SqliteConnectOptions) -> sqlx::Result<Self> {
        let options = options.clone().row_buffer_size(1024).optimize_on_close(false, None);
        let mut sqlite = options.connect().await?;
        // SQLite's own wait sleeps for up to 100 ms at a time, and cannot be cancelled.
        sqlx::raw_sql("PRAGMA busy_timeout = 0; PRAGMA cache_size = -16384").execute(&mut sqlite).await?;
        let thread_end = thread::watch(&mut sqlite).await?;
        let hooks = Arc::new(Hooks::default());
        let at_commit = Arc::clone(&hooks);
        let at_rollback = Arc::clone(&hooks);
        let at_progress = Arc::clone(&hooks);
        let mut handle = sqlite.lock_handle().await?;
        handle.set_commit_hook(move || at_commit.allows_commit());
        handle.set_rollback_hook(move || at_rollback.has_rolled_back.store(true, Ordering::Release));
        handle.set_progress_handler(INSTRUCTIONS_PER_CHECK, move || at_progress.allows_progress());
        drop(handle);
        Ok(Self { hooks: HooksGuard(hooks), sqlite, thread_end, schema_version: None, is_reusable: true })
    }

    pub(super) fn hooks(&self) -> &Hooks {
        &self.hooks.0
    }

    /// Forgets the cached statements if the schema has changed, since sqlx keeps their old columns.
    pub(super) async fn adapt_to_schema(&mut self, version: i64) -> sqlx::Result<()> {
        if self.schema_version.is_some_and(|known| known != version) {
            self.sqlite.clear_cached_statements().await?;
        }
        self.schema_version = Some(version);
        Ok(())
    }

    /// Interrupts the statements that were sent, and waits for their end. Fails if the thread has died. If
    /// the future is dropped, the connection has to be dropped too.
    pub(super) async fn interrupt(&mut self) -> sqlx::Result<()> {
        self.hooks().is_interrupting.store(true, Ordering::Release);
        thread::verify(&mut self.sqlite).await?;
        self.hooks().is_interrupting.store(false, Ordering::Release);
        Ok(())
    }

    /// Returns a future that ends if the thread dies while the connection is open.
    pub(super) fn death(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut thread_end = self.thread_end.clone();
        let hooks = Arc::clone(&self.hooks.0);
        async move {
            while thread_end.changed().await.is_ok() {}
            if hooks.is_closed.load(Ordering::Acquire) {
                pending::<()>().await;
            }
        }
    }

    /// Closes the connection at once. The returned future only reports whether its thread was still alive.
    pub(super) fn close(self) -> impl Future<Output = sqlx::Result<()>> + Send + use<> {
        drop(self.hooks);
        let mut closing = Box::pin(self.sqlite.close());
        // The first poll sends the command, and drops the connection.
        let closed = closing.as_mut().now_or_never();
        async move {
            match closed {
                Some(closed) => closed,
                None => closing.await,
            }
        }
    }
}
