//! One of the store's own connections, and what is known about its health.

use sqlx::{Postgres, pool::PoolConnection};
use tokio::time::Instant;

/// A connection of the store, in its slot of the application's pool.
pub(super) struct OwnConnection {
    pub(super) slot: PoolConnection<Postgres>,
    pub(super) opened: Instant,
    /// The start time of the primary that was known when the connection was opened.
    pub(super) started: i64,
    /// Whether a statement was sent that the server may still be running.
    pub(super) may_be_running: bool,
    /// The moment at which the last successful statement was sent.
    pub(super) used: Instant,
    /// Whether the last statement got a reply, so that the connection can be used again.
    pub(super) is_ready: bool,
    /// Whether the connection has sent no statement yet.
    pub(super) is_new: bool,
}
