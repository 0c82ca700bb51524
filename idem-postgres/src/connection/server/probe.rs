//! Probes: new connections that read `pg_stat_activity`, to find out whether a wait is in vain.
//!
//! A silent connection proves nothing: its server may be busy, or may have been replaced. Only a new
//! connection can tell which.

use std::{sync::Arc, time::Duration};

use idem_core::error::{StoreError, StoreErrorKind};
use sqlx::{Connection as _, Executor as _, FromRow as _, postgres::PgConnection};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::warn;

use super::{Server, primary::Backend};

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
pub(crate) const LOOK_WITHIN: Duration = Duration::from_secs(2);

const TOO_MANY_CONNECTIONS: &str = "53300";

pub(crate) const REFUSAL_COUNTS_FOR: Duration = Duration::from_mins(1);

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
pub(super) enum Look {
    Primary(Arc<Sight>),
    /// A server answered with an error, or is a standby.
    Unclear,
    Silence,
}

impl Server {
    /// Waits, and then asks on a new connection.
    pub(super) async fn look_after(&self, pause: Duration) -> Look {
        let since = Instant::now();
        sleep_until(since + pause).await;
        // Most callers leave during the pause, and should not pay for this large future.
        Box::pin(self.look(since)).await
    }

    /// Opens a connection only to hear a refusal, unless another caller is at it.
    pub(crate) async fn probe(&self) {
        if self.last.try_lock().is_ok() {
            self.look_after(Duration::ZERO).await;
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
    pub(crate) async fn lost(self: Arc<Self>, backend: Backend) -> StoreError {
        Box::pin(self.gone(backend, false)).await;
        StoreError::new(StoreErrorKind::Unavailable, "commit")
            .because("the transaction's session is gone, or another server is the primary")
    }

    /// Returns after the call timeout, unless and until the server is seen at work on the statement. The server
    /// shows only the start of its text.
    pub(crate) async fn not_running(&self, is_statement: impl Fn(&str) -> bool + Send) {
        let mut pause = self.call_timeout;
        while let Look::Primary(sight) = self.look_after(pause).await
            && sight.running.iter().any(|start| is_statement(start))
        {
            pause = self.call_timeout / 2;
        }
    }
}
