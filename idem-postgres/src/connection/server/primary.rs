//! The identity of the primary, which is the time of its start, and what the store does when it changes.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use sqlx::{Row as _, postgres::PgRow};
use tracing::warn;

use super::Server;

/// A process of a server. The time of the server's start stands for the server.
#[derive(Clone, Copy, Debug, Default, serde::Deserialize)]
pub(crate) struct Backend {
    pub(super) pid: i32,
    pub(crate) started: i64,
}

impl Backend {
    pub(crate) fn of(row: &PgRow) -> Result<Self, sqlx::Error> {
        let started = match row.try_get::<&[u8], _>("started") {
            Ok(bytes) => bytes.try_into().map_or(0, i64::from_be_bytes),
            // A simple query has it as a number.
            Err(_) => row.try_get("started")?,
        };
        Ok(Self { pid: row.try_get("pid")?, started })
    }
}

impl Server {
    pub(crate) fn started(&self) -> i64 {
        self.started.load(Relaxed)
    }

    /// Notes the primary that a new connection has reached.
    pub(crate) fn reached(&self, started: i64) {
        if ![0, started].contains(&self.started.swap(started, Relaxed)) {
            warn!("Postgres has restarted, or another server is the primary; replacing the connections");
            self.close_idle(usize::MAX);
        }
    }

    /// Asks which server is the primary, after a transaction has named another one. Connections to a pooler outlive a
    /// server, so nothing else may tell of the new one.
    pub(crate) fn ask_for_primary(self: &Arc<Self>) {
        if self.asked.renew_after(self.moment()) {
            let server = Arc::clone(self);
            self.home.runtime().spawn(async move { server.probe().await });
        }
    }
}
