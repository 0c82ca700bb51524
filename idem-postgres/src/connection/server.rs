//! What the store knows about the server behind the application's pool.

pub(super) mod citus;
mod confirmation;
pub(super) mod hosts;
pub(super) mod primary;
pub(super) mod probe;
pub(super) mod role;
pub(super) mod standby;

use std::{
    sync::{
        OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use idem_core::store::__private::CreatingThread;
use sqlx::postgres::{PgConnectOptions, PgPool};
use tokio::{sync::Mutex, time::Instant};

use probe::Probe;
use role::Roles;
use standby::Standby;

/// The last time at which an event happened.
#[derive(Default)]
pub(super) struct LastTime(std::sync::Mutex<Option<Instant>>);

impl LastTime {
    pub(super) fn is_within(&self, span: Duration) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|last| last.elapsed() < span)
    }

    /// Records the current time if the event was not within this span, and returns whether it was recorded.
    pub(super) fn renew_after(&self, span: Duration) -> bool {
        let is_due = !self.is_within(span);
        if is_due {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
        is_due
    }
}

/// The server behind the application's pool, as the store's connections and probes have seen it.
pub(crate) struct Server {
    /// The application's pool.
    pub(crate) pool: PgPool,
    /// Chooses the runtime on which connections are opened and shared tasks run.
    pub(crate) creating_thread: CreatingThread,
    pub(super) call_timeout: Duration,
    pub(crate) standby: Standby,
    pub(super) roles: Roles,
    pub(super) is_pooled: AtomicBool,
    /// The real name of the database, once it was asked for. A pooler may give the database another name.
    pub(super) database: OnceLock<String>,
    /// The start time of the primary that a new connection has last reached, or 0.
    started: AtomicI64,
    /// The last probe, with the moments of its beginning and its end. All waiting callers share it.
    last_probe: Mutex<Option<(Probe, Instant, Instant)>>,
    /// The last probe that was started to find out whether the server refuses connections.
    pub(super) last_limit_probe: LastTime,
    /// The last probe that was started because a transaction ran on an unexpected server.
    last_primary_probe: LastTime,
    /// The last probe that the server refused because of its limit of connections.
    pub(super) last_refusal: LastTime,
}

impl Server {
    pub(super) fn new(pool: &PgPool, call_timeout: Duration) -> Self {
        let standby = Standby::new(call_timeout);
        Self {
            pool: pool.clone(),
            creating_thread: CreatingThread::here(),
            call_timeout,
            standby,
            roles: Roles::default(),
            is_pooled: AtomicBool::new(false),
            database: OnceLock::new(),
            started: 0.into(),
            last_probe: Mutex::default(),
            last_limit_probe: LastTime::default(),
            last_primary_probe: LastTime::default(),
            last_refusal: LastTime::default(),
        }
    }

    /// Whether the connections lead to the server and not to a pooler.
    pub(super) fn is_direct(&self) -> bool {
        !self.is_pooled.load(Relaxed)
    }

    /// The time limit for a reply that takes the server no work. A slower reply means a dead connection.
    pub(super) fn reply_timeout(&self) -> Duration {
        (self.call_timeout / 5).max(self.call_timeout.min(Duration::from_millis(250)))
    }

    pub(crate) fn options(&self) -> PgConnectOptions {
        (*self.pool.connect_options()).clone().extra_float_digits(None)
    }

    pub(super) fn is_full(&self) -> bool {
        self.pool.size() >= self.pool.options().get_max_connections()
    }

    /// Whether a further caller would have to queue for the pool.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_full() && self.pool.num_idle() == 0
    }

    /// Closes idle connections of the pool, since each dead one would cost a request its time.
    pub(super) fn close_idle(&self, most: usize) {
        for mut idle in (0..most.min(self.pool.num_idle())).map_while(|_| self.pool.try_acquire()) {
            idle.close_on_drop();
        }
    }
}
