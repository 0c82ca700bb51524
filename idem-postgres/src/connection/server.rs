//! What the store knows about the server behind its pool, and how it finds out that a wait is in vain.
//!
//! A silent connection tells nothing: its server may be busy, or may have been replaced. Only a new connection
//! can tell which.

pub(super) mod citus;
pub(super) mod hosts;
pub(super) mod role;
pub(super) mod standby;

use std::{
    ops::DerefMut,
    sync::{
        Arc, OnceLock, PoisonError,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use idem_core::{
    error::{StoreError, StoreErrorKind},
    store::home::Home,
};
use sqlx::{
    Connection as _, Executor as _, FromRow as _, Row as _,
    postgres::{PgConnectOptions, PgConnection, PgPool, PgRow},
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep_until, timeout},
};
use tracing::warn;

use crate::connection::Failure;
use role::Roles;
use standby::{Origin, Sharing, Standby, Unconfirmed};

/// A login that has switched to another role cannot see what its own sessions do.
const SIGHT: &str = "
SET LOCAL ROLE NONE;
SELECT NOT pg_is_in_recovery(), current_setting('transaction_read_only') = 'off',
  count(*) FILTER (WHERE wait_event = 'SyncRep' AND state_change < now() - interval '100 ms') > 0,
  array_agg(pid),
  coalesce(array_agg(left(query, 200)) FILTER (WHERE state = 'active' AND state_change < now() - interval '100 ms'), '{}'),
  pg_backend_pid() AS pid,
  ('x' || encode(timestamptz_send(pg_postmaster_start_time()), 'hex'))::bit(64)::bigint AS started
FROM pg_stat_activity WHERE datname = current_database()";

/// The time for a new connection and its first answer.
pub(super) const LOOK_WITHIN: Duration = Duration::from_secs(2);

const TOO_MANY_CONNECTIONS: &str = "53300";
pub(super) const REFUSAL_COUNTS_FOR: Duration = Duration::from_mins(1);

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

/// A process of a server. The time of the server's start stands for the server.
#[derive(Clone, Copy, Debug, Default, serde::Deserialize)]
pub(crate) struct Backend {
    pid: i32,
    pub(super) started: i64,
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

/// What a connection sees of its server.
pub(super) struct Sight {
    pub(super) started: i64,
    is_primary: bool,
    pub(super) is_writable: bool,
    /// Whether a commit waits long for a standby.
    pub(super) is_stalled: bool,
    pids: Vec<i32>,
    /// The beginnings of the statements that take long.
    running: Vec<String>,
}

impl Sight {
    pub(super) async fn of(connection: &mut PgConnection) -> Result<Self, sqlx::Error> {
        let row = connection.fetch_one(SIGHT).await?;
        let (is_primary, is_writable, is_stalled, pids, running) = <(_, _, _, _, _)>::from_row(&row)?;
        Ok(Self { started: Backend::of(&row)?.started, is_primary, is_writable, is_stalled, pids, running })
    }
}

#[derive(Clone)]
enum Look {
    Primary(Arc<Sight>),
    /// A server answered with an error, or is a standby.
    Unclear,
    Silence,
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

    pub(crate) fn started(&self) -> i64 {
        self.started.load(Relaxed)
    }

    /// Notes the primary that a new connection has reached.
    pub(super) fn reached(&self, started: i64) {
        if ![0, started].contains(&self.started.swap(started, Relaxed)) {
            warn!("Postgres has restarted, or another server is the primary; replacing the connections");
            self.close_idle(usize::MAX);
        }
    }

    /// The origin of a row that has the columns [`BACKEND`](crate::sql::BACKEND) and
    /// [`STANDBYS`](crate::sql::STANDBYS).
    pub(crate) fn origin_of(&self, row: &PgRow) -> Result<Origin, sqlx::Error> {
        self.standby.note(row);
        Ok(self.standby.origin(Backend::of(row)?.started))
    }

    /// Confirms that the synchronous standbys have everything that was visible on the `origin`.
    pub(super) async fn confirm(
        &self,
        connection: &mut PgConnection,
        origin: Origin,
        sharing: Sharing,
        until: Instant,
    ) -> Result<(), Failure> {
        let confirmed = self.standby.confirm(connection, origin, sharing, until).await;
        // Connections to a pooler outlive a server, so nothing else may tell of the new one.
        if let Err(Unconfirmed::OtherServer { started }) = confirmed {
            self.reached(started);
        }
        Ok(confirmed?)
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

    /// Waits, and then asks on a new connection.
    async fn look_after(&self, pause: Duration) -> Look {
        let since = Instant::now();
        sleep_until(since + pause).await;
        // Most callers leave during the pause, and should not pay for this large future.
        Box::pin(self.look(since)).await
    }

    /// Opens a connection only to hear a refusal, unless another caller is at it.
    pub(super) async fn probe(&self) {
        if self.last.try_lock().is_ok() {
            self.look_after(Duration::ZERO).await;
        }
    }

    /// Asks which server is the primary, after a transaction has named another one. Connections to a pooler outlive a
    /// server, so nothing else may tell of the new one.
    pub(super) fn ask_for_primary(self: &Arc<Self>) {
        if self.asked.renew_after(self.moment()) {
            let server = Arc::clone(self);
            self.home.runtime().spawn(async move { server.probe().await });
        }
    }

    async fn look(&self, since: Instant) -> Look {
        let mut last = self.last.lock().await;
        if let Some((look, began, ended)) = &*last
            && *began > since
            && ended.elapsed() < self.moment() / 2
        {
            return look.clone();
        }
        self.close_idle(self.is_full().into());
        let began = Instant::now();
        let seen = timeout(LOOK_WITHIN, async {
            let mut connection = PgConnection::connect_with(&self.options()).await?;
            let sight = Sight::of(&mut connection).await;
            drop(connection.close().await);
            sight
        });
        let look = match seen.await {
            Ok(Ok(sight)) if sight.is_primary => {
                self.reached(sight.started);
                Look::Primary(Arc::new(sight))
            }
            Ok(Err(sqlx::Error::Database(error)))
                if error.code().is_some_and(|it| it == TOO_MANY_CONNECTIONS) =>
            {
                if self.refused.renew_after(REFUSAL_COUNTS_FOR) {
                    warn!(%error, "Postgres refuses new connections; raise its limit, or make the pools smaller");
                }
                Look::Unclear
            }
            Ok(Ok(_) | Err(sqlx::Error::Database(_))) => Look::Unclear,
            Ok(Err(_)) | Err(_) => Look::Silence,
        };
        *last = Some((look.clone(), began, Instant::now()));
        look
    }

    /// Returns when the backend's server was replaced, or when the backend has been missing for twelve call
    /// timeouts. A client that the server has dismissed usually hears of it, and needs no help. With
    /// `or_silent`, a server that does not answer counts like a missing backend.
    pub(crate) async fn gone(&self, backend: Backend, or_silent: bool) {
        let (mut seen, mut pause) = (Instant::now(), self.call_timeout / 2);
        loop {
            let look = self.look_after(pause).await;
            pause = if matches!(look, Look::Silence) { self.moment() } else { self.call_timeout / 2 };
            let is_missing = match look {
                Look::Primary(sight) if sight.started != backend.started => return,
                Look::Primary(sight) => !sight.pids.contains(&backend.pid),
                Look::Unclear => false,
                Look::Silence => or_silent,
            };
            if !is_missing {
                seen = Instant::now();
            } else if seen.elapsed() >= self.call_timeout * 12 {
                return;
            }
        }
    }

    /// Returns when this session's transaction is lost. The application's statement in it might wait for ever.
    pub(super) async fn lost(self: Arc<Self>, backend: Backend) -> StoreError {
        Box::pin(self.gone(backend, false)).await;
        StoreError::new(StoreErrorKind::Unavailable, "commit")
            .because("the transaction's session is gone, or another server is the primary")
    }

    /// Returns after the call timeout, unless and until the server is seen at work on the statement. The server
    /// shows only the start of its text.
    pub(super) async fn not_running(&self, is_statement: impl Fn(&str) -> bool + Send) {
        let mut pause = self.call_timeout;
        while let Look::Primary(sight) = self.look_after(pause).await
            && sight.running.iter().any(|start| is_statement(start))
        {
            pause = self.call_timeout / 2;
        }
    }

    /// Keeps a connection whose commit may wait for a standby, and so its place in the pool. Closing it would
    /// not end its backend, and each replacement would add one.
    pub(super) async fn outwait(
        &self,
        held: &mut (impl DerefMut<Target = PgConnection> + Send),
        started: i64,
    ) {
        let over = async {
            loop {
                if let Look::Primary(sight) = self.look_after(self.moment()).await
                    && (sight.started != started || !sight.is_stalled)
                {
                    return;
                }
            }
        };
        tokio::select! {
            _ = held.ping() => {}
            () = over => {}
            () = self.pool.close_event() => {}
        }
    }
}
