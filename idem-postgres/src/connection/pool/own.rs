//! One of the store's own connections, and what is known about its health.

use sqlx::{Postgres, pool::PoolConnection};
use tokio::time::Instant;

/// A connection of the store, in its place of the application's pool.
pub(super) struct Own {
    pub(super) place: PoolConnection<Postgres>,
    pub(super) opened: Instant,
    /// The primary that was known when it was opened.
    pub(super) started: i64,
    /// Whether a statement was sent that may still be at work.
    pub(super) is_awaited: bool,
    /// The moment at which the last statement was sent that it answered.
    pub(super) used: Instant,
    /// Whether its last statement was answered.
    pub(super) is_ready: bool,
    /// Whether it has sent no statement yet.
    pub(super) is_new: bool,
}
