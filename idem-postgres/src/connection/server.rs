//! What the store knows about the server behind the application's pool.

pub(super) mod citus;
mod confirmation;
pub(super) mod hosts;
pub(super) mod primary;
pub(super) mod probe;
pub(super) mod role;
pub(super) mod standby;

use std::{
    sync::{OnceLock, PoisonError, atomic::AtomicI64},
    time::Duration,
};

use idem_core::store::home::Home;
use sqlx::postgres::{PgConnectOptions, PgPool};
use tokio::{sync::Mutex, time::Instant};

use probe::Look;
use role::Roles;
use standby::Standby;

/// When something has last happened.
#[derive(Default)]
pub(super) struct LastTime(std::sync::Mutex<Option<Instant>>);

impl LastTime {
    pub(super) fn is_within(&self, span: Duration) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|last| last.elapsed() < span)
    }

    /// Sets it to now if this span has passed, and returns whether it did.
    pub(super) fn renew_after(&self, span: Duration) -> bool {
        let is_due = !self.is_within(span);
        if is_due {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
        is_due
    }
}

pub(crate) struct Server {
    /// The application's pool.
    pub(crate) pool: PgPool,
    pub(crate) home: Home,
    pub(super) call_timeout: Duration,
    pub(crate) standby: Standby,
    pub(super) roles: Roles,
    /// The real name of the database, once it was asked for. A pooler may give it another.
    pub(super) database: OnceLock<String>,
    /// The primary that a new connection has last reached, or 0.
    started: AtomicI64,
    /// The last look, with its beginning and its end. All who wait share it.
    last: Mutex<Option<(Look, Instant, Instant)>>,
    pub(super) probed: LastTime,
    asked: LastTime,
    /// A look has met the limit of connections.
    pub(super) refused: LastTime,
}

impl Server {
    pub(super) fn new(pool: &PgPool, call_timeout: Duration) -> Self {
        let standby = Standby::new(call_timeout);
        Self {
            pool: pool.clone(),
            home: Home::here(),
            call_timeout,
            standby,
            roles: Roles::default(),
            database: OnceLock::new(),
            started: 0.into(),
            last: Mutex::default(),
            probed: LastTime::default(),
            asked: LastTime::default(),
            refused: LastTime::default(),
        }
    }

    /// The time for an answer that takes the server no work.
    pub(super) fn moment(&self) -> Duration {
        (self.call_timeout / 5).max(self.call_timeout.min(Duration::from_millis(250)))
    }

    pub(crate) fn options(&self) -> PgConnectOptions {
        (*self.pool.connect_options()).clone().extra_float_digits(None)
    }

    pub(super) fn is_full(&self) -> bool {
        self.pool.size() >= self.pool.options().get_max_connections()
    }

    /// Whether a further caller would have to queue for the pool.
    pub(super) fn is_busy(&self) -> bool {
        self.is_full() && self.pool.num_idle() == 0
    }

    /// Closes idle connections of the pool, since each dead one would cost a request its time.
    pub(super) fn close_idle(&self, most: usize) {
        for mut idle in (0..most.min(self.pool.num_idle())).map_while(|_| self.pool.try_acquire()) {
            idle.close_on_drop();
        }
    }
}
