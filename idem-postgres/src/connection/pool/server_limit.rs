//! Copes with a server that allows fewer connections than the application's pool has slots.

use std::{sync::Arc, time::Duration};

use idem_core::error::StoreError;
use sqlx::{Connection as _, PgConnection, Postgres, pool::PoolConnection, postgres::PgConnectOptions};
use tokio::time::{Instant, sleep_until, timeout};

use super::{Connections, call::Call};
use crate::connection::{
    Columns, Kind, Server,
    server::probe::{PROBE_TIMEOUT, REFUSAL_COUNTS_FOR},
};

/// Reads the limit of connections. A superuser may take the reserved connections, and has no other limit.
const LIMIT: &str = "
SELECT CASE WHEN r.rolsuper THEN current_setting('max_connections')::int
  ELSE least(nullif(r.rolconnlimit, -1), nullif(d.datconnlimit, -1),
    current_setting('max_connections')::int - current_setting('superuser_reserved_connections')::int
      - coalesce(current_setting('reserved_connections', true)::int, 0)) END AS most
FROM pg_roles r, pg_database d WHERE r.rolname = session_user AND d.datname = current_database()";

/// An attempt to connect that takes longer than this may have been refused.
const SLOW: Duration = Duration::from_millis(250);
const POLL_EVERY: Duration = Duration::from_millis(10);
const PROBE_EVERY: Duration = Duration::from_secs(1);

/// Returns the error with which the server refuses a new connection. A pool of sqlx tries again until its
/// timeout, and then reports only the timeout.
pub(crate) async fn refusal(options: &PgConnectOptions) -> Option<sqlx::Error> {
    let tried = async { PgConnection::connect_with(options).await?.close().await };
    let error = timeout(PROBE_TIMEOUT, Box::pin(tried)).await.ok()?.err()?;
    error.as_database_error().is_some().then_some(error)
}

impl Connections {
    /// How many connections the server, the database and the role allow. A pooler's limit is unknown.
    pub(crate) async fn limit(&self) -> Result<Option<u32>, StoreError> {
        let rows = Call::start(self, Kind::Check).inspect(LIMIT, |query| query).await?;
        let Some(row) = rows.first().filter(|_| self.is_direct()) else { return Ok(None) };
        Ok(Columns::of(row, "check").value::<i32>("most")?.try_into().ok())
    }
}

impl Server {
    /// Takes a connection of the pool. Once sqlx has decided to open a connection, it silently repeats a
    /// refused attempt until its timeout, and overlooks the connections that come free.
    pub(crate) async fn acquire(self: &Arc<Self>) -> Result<PoolConnection<Postgres>, sqlx::Error> {
        let acquire = || self.creating_thread.open(self.pool.acquire());
        let second = async {
            self.refuses_beside_idle().await;
            Box::pin(acquire()).await
        };
        // The connection of the attempt that loses is closed. So there is no second attempt while the first
        // may only be testing an idle connection.
        tokio::select! {
            biased;
            acquired = acquire() => acquired,
            acquired = second, if self.pool.num_idle() == 0 => acquired,
        }
    }

    /// Returns when the server refuses new connections while the pool has an idle one.
    pub(super) async fn refuses_beside_idle(self: &Arc<Self>) {
        let mut pause = SLOW;
        loop {
            sleep_until(Instant::now() + pause).await;
            let is_refused = self.last_refusal.is_within(REFUSAL_COUNTS_FOR);
            pause = if is_refused { POLL_EVERY } else { SLOW };
            if self.pool.num_idle() == 0 {
                continue;
            }
            if is_refused {
                return;
            }
            if self.last_limit_probe.renew_after(PROBE_EVERY) {
                let server = Arc::clone(self);
                self.creating_thread.runtime().spawn(async move { server.probe_unless_running().await });
            }
        }
    }
}
