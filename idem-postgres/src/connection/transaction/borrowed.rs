//! Statements of the store in a transaction whose connection it has only borrowed.

use futures_util::FutureExt as _;
use sqlx::{
    Connection as _, Row as _, SqlSafeStr as _,
    postgres::{PgConnection, PgRow},
};
use sqlx_core::transaction::TransactionManager as _;
use tokio::time::Instant;

use crate::{
    connection::{
        Bound, Connections, DENIED, Failure, Manager, Priority, after_sending, server::role::Roles,
    },
    sql::Statement,
};

/// The role that has logged in may always end its own session.
const END_SESSION: &str = "BEGIN; SET LOCAL ROLE NONE; SELECT pg_terminate_backend(pg_backend_pid())";

impl Connections {
    /// Sends a statement. After any failure the transaction cannot be committed, and nothing of it was done.
    pub(crate) async fn send_in<'q>(
        &self,
        connection: &mut PgConnection,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, Failure> {
        // Without its transaction, a message or a marker would be committed alone.
        if !connection.is_in_transaction() {
            return Err(Failure::unsent(sqlx::Error::Protocol("the transaction has ended".to_owned())));
        }
        let sent = tokio::select! {
            biased;
            rows = self.fetch_as_store(connection, statement, bind, self.roles().may_differ()) => rows.map_err(after_sending),
            () = Box::pin(self.server().until_not_running(|start| self.sql(statement).starts_with(start))) => Err(Failure::timed_out()),
        };
        sent.map_err(|failure| {
            if failure.is_timeout() || failure.is_read_only() {
                end_session(connection);
                self.server().close_idle(usize::MAX);
            }
            failure.not_done()
        })
    }

    /// Sends a statement in an open transaction. If the role `may_differ` and lacks the right, the statement
    /// runs in the role of the login, and the application's role is restored afterwards. The server checks
    /// rights before a statement starts, so the change is a statement of its own.
    pub(super) async fn fetch_as_store<'q>(
        &self,
        connection: &mut PgConnection,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
        may_differ: bool,
    ) -> Result<Vec<PgRow>, sqlx::Error> {
        let text =
            |statement| sqlx::query(self.sql(statement).text.clone()).persistent(self.has_named_statements());
        let mut application_role: Option<String> = None;
        if may_differ && let Some([schema, table, right]) = self.catalogue().right(statement) {
            let switch = text(Statement::RoleOfStore).bind(schema).bind(table).bind(right);
            application_role = Box::pin(switch.fetch_one(&mut *connection)).await?.try_get("theirs")?;
        }
        let mut rows = Vec::new();
        for sql in self.sql(statement).texts() {
            let query = bind(sqlx::query(sql.clone())).persistent(self.has_named_statements());
            rows = query.fetch_all(&mut *connection).await.inspect_err(|error| {
                if error.as_database_error().is_some_and(|it| it.code().is_some_and(|code| code == DENIED)) {
                    self.roles().note_denied();
                }
            })?;
            if !rows.is_empty() {
                break;
            }
        }
        if let Some(application_role) = application_role {
            Box::pin(text(Statement::RoleOfApplication).bind(application_role).execute(connection)).await?;
        }
        Ok(rows)
    }

    pub(crate) fn roles(&self) -> &Roles {
        &self.server().roles
    }

    /// Confirms that the synchronous standbys have what a statement in an open transaction has seen. Its row
    /// has the columns [`BACKEND`](crate::sql::BACKEND) and [`STANDBYS`](crate::sql::STANDBYS).
    pub(crate) async fn confirm_seen(
        &self,
        connection: &mut PgConnection,
        row: &PgRow,
    ) -> Result<(), Failure> {
        self.confirm_beside(row).await.inspect_err(|_| end_session(connection))
    }

    async fn confirm_beside(&self, row: &PgRow) -> Result<(), Failure> {
        let origin = self.server().origin_of(row).map_err(Failure::unsent)?;
        if !self.server().standby.is_synchronous() {
            return Ok(());
        }
        let mut checkout = self.check_out(Priority::Normal, Instant::now()).await?;
        checkout.confirm(origin, Instant::now() + self.call_timeout()).await.map_err(Failure::not_done)
    }
}

/// Stands in for closing a borrowed connection. Queues a rollback and the end of the session, and does not
/// wait. So a statement that arrives late is never committed, and the pool's next test of the connection
/// fails.
pub(super) fn end_session(connection: &mut PgConnection) {
    while connection.is_in_transaction() {
        Manager::start_rollback(connection);
    }
    // Only this call of the driver queues a text before it waits for earlier replies. If the role may not end its
    // session, the refusal has to stop the next statement. So if this poll has read it, another one is queued.
    let mut end = || Manager::begin(connection, Some(END_SESSION.into_sql_str())).now_or_never();
    while matches!(end(), Some(Err(sqlx::Error::Database(_)))) {}
}
