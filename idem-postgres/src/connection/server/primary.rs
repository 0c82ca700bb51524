//! The identity of the primary, which is the time of its start, and what the store does when it changes.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use sqlx::{Row as _, postgres::PgRow};
use tracing::warn;

use super::Server;

/// The process that serves one connection. The time of the server's start identifies the server.
#[derive(Clone, Copy, Debug, Default, serde::Deserialize)]
pub(crate) struct Backend {
    pub(super) pid: i32,
    pub(crate) started: i64,
}

impl Backend {
    pub(crate) fn of(row: &PgRow) -> Result<Self, sqlx::Error> {
        let started = match row.try_get::<&[u8], _>("started") {
            Ok(bytes) => bytes.try_into().map_or(0, i64::from_be_bytes),
            // A simple query returns the start time as a number.
            Err(_) => row.try_get("started")?,
        };
        Ok(Self { pid: row.try_get("pid")?, started })
    }
}

impl Server {
    /// The start time of the known primary, or 0 if no connection has reached one.
    pub(crate) fn started(&self) -> i64 {
        self.started.load(Relaxed)
    }

    /// Notes the start time of the primary that a connection has reached. After a change, the idle
    /// connections are closed.
    pub(crate) fn note_primary(&self, started: i64) {
        if ![0, started].contains(&self.started.swap(started, Relaxed)) {
            warn!("Postgres has restarted, or another server is the primary; replacing the connections");
            self.close_idle(usize::MAX);
        }
    }

    /// Starts a probe for the primary, after a transaction has run on another server than the known one.
    /// Connections to a pooler outlive a server, so nothing else may reveal the new primary.
    pub(crate) fn ask_for_primary(self: &Arc<Self>) {
        if self.last_primary_probe.renew_after(self.reply_timeout()) {
            let server = Arc::clone(self);
            self.creating_thread.runtime().spawn(async move { server.probe_unless_running().await });
        }
    }
}
