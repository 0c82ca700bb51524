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

/// Reads a [`ServerState`]. It resets the role, because a login that has switched to another role cannot see
/// what its own sessions do.
const SERVER_STATE: &str = "
SET LOCAL ROLE NONE;
SELECT NOT pg_is_in_recovery(), current_setting('transaction_read_only') = 'off',
  count(*) FILTER (WHERE wait_event = 'SyncRep' AND state_change < now() - interval '100 ms') > 0,
  array_agg(pid),
  coalesce(array_agg(left(query, 200)) FILTER (WHERE state = 'active' AND state_change < now() - interval '100 ms'), '{}'),
  pg_backend_pid() AS pid,
  ('x' || encode(timestamptz_send(pg_postmaster_start_time()), 'hex'))::bit(64)::bigint AS started
FROM pg_stat_activity WHERE datname = current_database()";

/// The time limit for a new connection and its first reply.
pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

const TOO_MANY_CONNECTIONS: &str = "53300";

pub(crate) const REFUSAL_COUNTS_FOR: Duration = Duration::from_mins(1);

/// What a connection sees of its server.
pub(super) struct ServerState {
    pub(super) started: i64,
    is_primary: bool,
    pub(super) is_writable: bool,
    /// Whether a commit waits long for a standby.
    pub(super) is_stalled: bool,
    pids: Vec<i32>,
    /// The first characters of the statements that take long.
    running: Vec<String>,
}

impl ServerState {
    pub(super) async fn of(connection: &mut PgConnection) -> Result<Self, sqlx::Error> {
        let row = connection.fetch_one(SERVER_STATE).await?;
        let (is_primary, is_writable, is_stalled, pids, running) = <(_, _, _, _, _)>::from_row(&row)?;
        Ok(Self { started: Backend::of(&row)?.started, is_primary, is_writable, is_stalled, pids, running })
    }
}

/// The result of a probe.
#[derive(Clone)]
pub(super) enum Probe {
    Primary(Arc<ServerState>),
    /// The server replied with an error, or is a standby.
    Unclear,
    Silence,
}

impl Server {
    /// Waits for `pause`, and then probes the server.
    pub(super) async fn probe_after(&self, pause: Duration) -> Probe {
        let since = Instant::now();
        sleep_until(since + pause).await;
        // Most callers leave during the pause, and should not pay for this large future.
        Box::pin(self.probe(since)).await
    }

    /// Probes the server to notice a refusal or a new primary, unless another caller is probing already.
    pub(crate) async fn probe_unless_running(&self) {
        if self.last_probe.try_lock().is_ok() {
            self.probe_after(Duration::ZERO).await;
        }
    }

    /// Probes the server, or shares the result of a recent probe that began after `since`.
    async fn probe(&self, since: Instant) -> Probe {
        let mut last = self.last_probe.lock().await;
        if let Some((probe, began, ended)) = &*last
            && *began > since
            && ended.elapsed() < self.reply_timeout() / 2
        {
            return probe.clone();
        }
        self.close_idle(self.is_full().into());
        let began = Instant::now();
        let seen = timeout(PROBE_TIMEOUT, async {
            let mut connection = PgConnection::connect_with(&self.options()).await?;
            let state = ServerState::of(&mut connection).await;
            drop(connection.close().await);
            state
        });
        let probe = match seen.await {
            Ok(Ok(state)) if state.is_primary => {
                self.note_primary(state.started);
                Probe::Primary(Arc::new(state))
            }
            Ok(Err(sqlx::Error::Database(error)))
                if error.code().is_some_and(|it| it == TOO_MANY_CONNECTIONS) =>
            {
                if self.last_refusal.renew_after(REFUSAL_COUNTS_FOR) {
                    warn!(%error, "Postgres refuses new connections; raise its limit, or make the pools smaller");
                }
                Probe::Unclear
            }
            Ok(Ok(_) | Err(sqlx::Error::Database(_))) => Probe::Unclear,
            Ok(Err(_)) | Err(_) => Probe::Silence,
        };
        *last = Some((probe.clone(), began, Instant::now()));
        probe
    }

    /// Returns when the backend's server was replaced, or when the backend has been missing for twelve call
    /// timeouts. That limit is long, because a client whose session was ended usually gets an error without
    /// it. With `or_silent`, a server that does not reply counts like a missing backend.
    pub(crate) async fn until_gone(&self, backend: Backend, or_silent: bool) {
        let (mut seen, mut pause) = (Instant::now(), self.call_timeout / 2);
        loop {
            let probe = self.probe_after(pause).await;
            pause =
                if matches!(probe, Probe::Silence) { self.reply_timeout() } else { self.call_timeout / 2 };
            let is_missing = match probe {
                Probe::Primary(state) if state.started != backend.started => return,
                Probe::Primary(state) => !state.pids.contains(&backend.pid),
                Probe::Unclear => false,
                Probe::Silence => or_silent,
            };
            if !is_missing {
                seen = Instant::now();
            } else if seen.elapsed() >= self.call_timeout * 12 {
                return;
            }
        }
    }

    /// Returns when this session's transaction is lost. The application's statement in it might wait for
    /// ever.
    pub(crate) async fn lost(self: Arc<Self>, backend: Backend) -> StoreError {
        Box::pin(self.until_gone(backend, false)).await;
        StoreError::new(StoreErrorKind::Unavailable, "commit")
            .because("the transaction's session is gone, or another server is the primary")
    }

    /// Returns when the server is not seen running the statement, at the earliest after the call timeout.
    /// `is_statement` gets only the start of a text, since the server shows no more.
    pub(crate) async fn until_not_running(&self, is_statement: impl Fn(&str) -> bool + Send) {
        let mut pause = self.call_timeout;
        while let Probe::Primary(state) = self.probe_after(pause).await
            && state.running.iter().any(|start| is_statement(start))
        {
            pause = self.call_timeout / 2;
        }
    }
}
