//! One of the store's own connections, while a call has it.

use std::{mem, time::Duration};

use sqlx::{
    Column as _, Connection as _, Row as _,
    postgres::{PgConnection, PgRow},
};
use tokio::time::Instant;

use super::{Sessions, own::Own};
use crate::{
    connection::{
        Backend, Bound, Failure, Kind, Origin, after_sending, in_time,
        server::{citus, standby::Sharing},
    },
    sql::Sql,
};

/// A connection that was idle for this long is tested before it is used.
const TESTED_AFTER: Duration = Duration::from_secs(1);

/// A connection for one call. Dropping it gives it back. It is closed unless its last statement was answered, because a dropped
/// future does not stop a statement that was sent.
pub(crate) struct Session {
    pub(super) sessions: Sessions,
    pub(super) own: Option<Own>,
}

impl Session {
    /// Sends one statement. If its rows decide something, it returns them once they would survive a failover.
    pub(crate) async fn send<'q>(
        &mut self,
        kind: Kind,
        sql: &Sql,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send,
        until: Instant,
    ) -> Result<Vec<PgRow>, Failure> {
        // Few statements name their server. One that is known before the statement and still confirms after it
        // has also run it, since a pooler never goes back to an old primary.
        let known = self.own.as_ref().map_or(0, |own| own.started);
        let mut origin = self.sessions.server().standby.origin(known);
        let mut rows = Vec::new();
        for text in sql.texts() {
            if rows.is_empty() {
                rows = self.exchange(bind(sqlx::query(text.clone())), until).await?;
            }
        }
        if let Some(row) = rows.first().filter(|_| kind.needs_standby()) {
            if row.columns().iter().any(|column| column.name() == "started") {
                origin.started = Backend::of(row).map_err(after_sending)?.started;
            }
            self.confirm(origin, until).await?;
            // Behind a pooler, the next statement would otherwise be taken for one of the old server.
            if origin.started != known && self.sessions.server().started() == known {
                self.sessions.server().reached(origin.started);
            }
        }
        Ok(rows)
    }

    async fn exchange(&mut self, query: Bound<'_>, until: Instant) -> Result<Vec<PgRow>, Failure> {
        let is_distributed = self.sessions.citus().is_distributed();
        let Some(own) = &mut self.own else { return Err(Failure::unsent(sqlx::Error::PoolClosed)) };
        let is_new = mem::replace(&mut own.is_new, false);
        (own.is_ready, own.is_awaited) = (false, true);
        let sent = Instant::now();
        let connection: &mut PgConnection = &mut own.place;
        let has_names = self.sessions.has_names();
        let query = query.persistent(has_names);
        let answer = async {
            if has_names {
                query.fetch_all(connection).await
            } else {
                in_transaction(connection, query).await
            }
        };
        let failure = match in_time(until, answer).await {
            Ok(rows) => {
                (own.is_ready, own.is_awaited, own.used) = (true, false, sent);
                if let Some(row) = rows.first() {
                    self.sessions.server().standby.note(row);
                }
                return Ok(rows);
            }
            Err(failure) => citus::judged(failure, is_distributed, is_new),
        };
        // Without names, the rollback of the statement's transaction is only queued, and a pooler waits for it.
        own.is_ready =
            failure.spares_connection() && (has_names || in_time(until, own.place.ping()).await.is_ok());
        own.is_awaited = failure.is_timeout();
        if failure.is_read_only() && !is_new {
            self.sessions.server().close_idle(usize::MAX);
        }
        // Another connection would not be better than a new one.
        Err(if is_new { failure.lasting() } else { failure })
    }

    /// Confirms that the synchronous standbys have everything that was visible on the `origin`.
    pub(crate) async fn confirm(&mut self, origin: Origin, until: Instant) -> Result<(), Failure> {
        let Some(own) = &mut self.own else { return Err(Failure::unsent(sqlx::Error::PoolClosed)) };
        (own.is_ready, own.is_awaited) = (false, true);
        let confirmed = self.sessions.server().confirm(&mut own.place, origin, Sharing::Alone, until).await;
        (own.is_ready, own.is_awaited) =
            (confirmed.is_ok(), confirmed.as_ref().is_err_and(Failure::is_timeout));
        confirmed
    }

    pub(super) async fn is_alive(&mut self) -> bool {
        let server = self.sessions.server();
        let Some(own) = &mut self.own else { return false };
        let broken = self.sessions.0.state().broken;
        if own.started != server.started() {
            own.is_ready = false;
        } else if own.used.elapsed() >= TESTED_AFTER || broken.is_some_and(|broken| own.used <= broken) {
            // Another connection would not be faster than a new one.
            let is_fresh = own.is_new && own.opened.elapsed() < server.call_timeout;
            let limit = if is_fresh { server.call_timeout } else { server.moment() };
            own.is_ready = false;
            own.is_ready = in_time(Instant::now() + limit, own.place.ping()).await.is_ok();
        }
        own.is_ready
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(own) = self.own.take() {
            let _runtime = self.sessions.0.runtime.enter();
            self.sessions.release(own);
        }
    }
}

/// Prepares an unnamed statement and runs it.
///
/// The driver does this in two round trips. Between them, a pooler may give the server's connection to another client, whose
/// unnamed statement would then run with our values. Within a transaction the pooler keeps the connection.
async fn in_transaction(connection: &mut PgConnection, query: Bound<'_>) -> Result<Vec<PgRow>, sqlx::Error> {
    let mut transaction = connection.begin().await?;
    let rows = query.fetch_all(&mut *transaction).await?;
    transaction.commit().await?;
    Ok(rows)
}
