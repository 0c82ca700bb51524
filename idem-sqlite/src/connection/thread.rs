//! Notices the death of the thread on which sqlx runs a connection.
//!
//! That thread panics for the parameter `$0`, and for a row with more columns than its cached statement had.
//! The statement's results then end without an error, as if there were no rows. A command that is queued
//! while the thread unwinds never gets a reply, and later ones fail at once. The connection keeps its locks
//! until it is dropped.

use std::{cell::RefCell, time::Duration};

use sqlx::{Connection as _, SqliteConnection};
use tokio::{sync::watch, time::timeout};

const PING_AGAIN_AFTER: Duration = Duration::from_millis(100);

thread_local! {
    /// It is dropped when its thread ends, which closes the channel.
    static ALIVE: RefCell<Option<watch::Sender<()>>> = const { RefCell::new(None) };
}

/// Waits until the thread has done all earlier commands, and fails if it has died.
pub(crate) async fn verify(sqlite: &mut SqliteConnection) -> sqlx::Result<()> {
    let mut wait = PING_AGAIN_AFTER;
    loop {
        if let Ok(reply) = timeout(wait, sqlite.ping()).await {
            return reply;
        }
        // Behind a slow statement, the pings must not fill the queue. sqlx blocks on a full one.
        wait = wait.saturating_mul(2);
    }
}

/// Returns a channel that closes when the thread ends, also after a normal close. This replaces the
/// connection's progress handler, which is how code gets to run on that thread.
pub(super) async fn watch(sqlite: &mut SqliteConnection) -> sqlx::Result<watch::Receiver<()>> {
    let (alive, end) = watch::channel(());
    let mut alive = Some(alive);
    sqlite.lock_handle().await?.set_progress_handler(1, move || {
        if let Some(alive) = alive.take() {
            ALIVE.set(Some(alive));
        }
        true
    });
    sqlx::raw_sql("SELECT 1").execute(sqlite).await?;
    Ok(end)
}
