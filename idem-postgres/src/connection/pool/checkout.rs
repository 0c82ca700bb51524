//! One of the store's own connections, while it is checked out by a call.

use std::{mem, time::Duration};

use sqlx::{
    Column as _, Connection as _, Row as _,
    postgres::{PgConnection, PgRow},
};
use tokio::time::Instant;

use super::{Connections, own::OwnConnection};
use crate::{
    connection::{
        Backend, Bound, Failure, Kind, Origin, after_sending, by_deadline,
        server::{citus, standby::Sharing},
    },
    sql::Sql,
};

/// A connection that was idle for this long is tested before it is used.
const TESTED_AFTER: Duration = Duration::from_secs(1);

/// A connection that one call has checked out. Dropping the checkout returns the connection to the store. The
/// connection is closed unless its last statement got a reply, because a dropped future does not stop a
/// statement that was sent.
pub(crate) struct Checkout {
    pub(super) connections: Connections,
    pub(super) own: Option<OwnConnection>,
}

impl Checkout {
    /// Sends one statement. If the `kind` of call needs the standbys' confirmation, the rows are returned
    /// only once they would survive a failover.
    pub(crate) async fn send<'q>(
        &mut self,
        kind: Kind,
        sql: &Sql,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send,
        deadline: Instant,
    ) -> Result<Vec<PgRow>, Failure> {
        // Few statements return their server's start time. A server that was the primary before the statement
        // and confirms after it has also run it, since a pooler never goes back to an old primary.
        let known = self.own.as_ref().map_or(0, |own| own.started);
        let mut origin = self.connections.server().standby.origin(known);
        let mut rows = Vec::new();
        for text in sql.texts() {
            if rows.is_empty() {
                rows = self.exchange(bind(sqlx::query(text.clone())), deadline).await?;
            }
        }
        // Only new records are exempt. Any other row, such as that of a replay, is confirmed.
        let is_new = |row: &PgRow| row.try_get::<&str, _>("judged").is_ok_and(|judged| judged == "new");
        let is_exempt = kind == Kind::UnsyncedClaim && rows.iter().all(is_new);
        if let Some(row) = rows.first().filter(|_| kind.needs_standby() && !is_exempt) {
            if row.columns().iter().any(|column| column.name() == "started") {
                origin.started = Backend::of(row).map_err(after_sending)?.started;
            }
            self.confirm(origin, deadline).await?;
            // Behind a pooler, the next statement would otherwise be attributed to the old server.
            if origin.started != known && self.connections.server().started() == known {
                self.connections.server().note_primary(origin.started);
            }
        }
        Ok(rows)
    }

    async fn exchange(&mut self, query: Bound<'_>, deadline: Instant) -> Result<Vec<PgRow>, Failure> {
        let is_distributed = self.connections.citus().is_distributed();
        let Some(own) = &mut self.own else { return Err(Failure::unsent(sqlx::Error::PoolClosed)) };
        let is_new = mem::replace(&mut own.is_new, false);
        (own.is_ready, own.may_be_running) = (false, true);
        let sent = Instant::now();
        let connection: &mut PgConnection = &mut own.slot;
        let has_named_statements = self.connections.has_named_statements();
        let query = query.persistent(has_named_statements);
        let reply = async {
            if has_named_statements {
                query.fetch_all(connection).await
            } else {
                in_transaction(connection, query).await
            }
        };
        let failure = match by_deadline(deadline, reply).await {
            Ok(rows) => {
                (own.is_ready, own.may_be_running, own.used) = (true, false, sent);
                if let Some(row) = rows.first() {
                    self.connections.server().standby.note(row);
                }
                return Ok(rows);
            }
            Err(failure) => citus::classify(failure, is_distributed, is_new),
        };
        // After an unnamed statement, the rollback of the statement's transaction is only queued, and a
        // pooler waits for it.
        own.is_ready = failure.leaves_connection_usable()
            && (has_named_statements || by_deadline(deadline, own.slot.ping()).await.is_ok());
        own.may_be_running = failure.is_timeout();
        if failure.is_read_only() && !is_new {
            self.connections.server().close_idle(usize::MAX);
        }
        // If a new connection fails, a repeat on another connection would fail in the same way.
        Err(if is_new { failure.lasting() } else { failure })
    }

    /// Confirms that the synchronous standbys have everything that was visible on the `origin`.
    pub(crate) async fn confirm(&mut self, origin: Origin, deadline: Instant) -> Result<(), Failure> {
        let Some(own) = &mut self.own else { return Err(Failure::unsent(sqlx::Error::PoolClosed)) };
        (own.is_ready, own.may_be_running) = (false, true);
        let confirmed =
            self.connections.server().confirm(&mut own.slot, origin, Sharing::Alone, deadline).await;
        (own.is_ready, own.may_be_running) =
            (confirmed.is_ok(), confirmed.as_ref().is_err_and(Failure::is_timeout));
        confirmed
    }

    /// Returns whether the connection leads to the current primary and works. It is tested only after it was
    /// idle, or after another connection broke.
    pub(super) async fn is_alive(&mut self) -> bool {
        let server = self.connections.server();
        let Some(own) = &mut self.own else { return false };
        let broken = self.connections.0.state().last_broken;
        if own.started != server.started() {
            own.is_ready = false;
        } else if own.used.elapsed() >= TESTED_AFTER || broken.is_some_and(|broken| own.used <= broken) {
            // A new connection gets the whole call timeout, since a replacement would be no faster.
            let is_fresh = own.is_new && own.opened.elapsed() < server.call_timeout;
            let limit = if is_fresh { server.call_timeout } else { server.reply_timeout() };
            own.is_ready = false;
            own.is_ready = by_deadline(Instant::now() + limit, own.slot.ping()).await.is_ok();
        }
        own.is_ready
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        if let Some(own) = self.own.take() {
            let _runtime = self.connections.0.runtime.enter();
            self.connections.release(own);
        }
    }
}

/// Prepares an unnamed statement and runs it.
///
/// The driver does this in two round trips. Between them, a pooler may give the server's connection to
/// another client, whose unnamed statement would then run with our values. Within a transaction the pooler
/// keeps the connection.
async fn in_transaction(connection: &mut PgConnection, query: Bound<'_>) -> Result<Vec<PgRow>, sqlx::Error> {
    let mut transaction = connection.begin().await?;
    let rows = query.fetch_all(&mut *transaction).await?;
    transaction.commit().await?;
    Ok(rows)
}
