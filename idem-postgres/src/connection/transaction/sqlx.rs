//! Transactions on connections of the application's pool.

use std::{
    ops::{Deref, DerefMut},
    sync::Arc,
};

use idem_core::error::StoreError;
use sqlx::{
    Connection as _, Postgres, Row as _, SqlSafeStr as _, Transaction,
    pool::PoolConnection,
    postgres::{PgConnection, PgRow},
};
use sqlx_core::transaction::TransactionManager as _;
use tokio::{
    runtime::Handle,
    time::{Instant, timeout, timeout_at},
};

use super::borrowed::end_session;
use crate::{
    connection::{
        BEGIN, Backend, Bound, CONNECTIONS, DENIED, Failure, Manager, Origin, Queue, Server, Sessions,
        after_sending, in_time, server::standby::Sharing,
    },
    sql::Statement,
};

/// An open transaction. It is rolled back when it is dropped.
pub(crate) struct Tx {
    held: Held,
    server: Arc<Server>,
    backend: Backend,
    origin: Origin,
    _open: Arc<()>,
}

enum Held {
    /// Begun here.
    Ours { connection: PoolConnection<Postgres>, is_spoiled: bool },
    /// Begun by the application.
    Theirs(Transaction<'static, Postgres>),
}

impl Tx {
    /// Begins a transaction and sends its first statement, which has the columns `has_written`,
    /// [`BACKEND`](crate::sql::BACKEND) and [`STANDBYS`](crate::sql::STANDBYS).
    ///
    /// Other code uses these connections too, and may have left a transaction open or a setting that spoils this
    /// one. Nothing is done before the commit, so the connection is closed, and the next one is tried.
    ///
    /// If it `has_failed` before, the fault may be its own, such as a hook that fails for its tenant. Then it holds
    /// new claims back only while the pool is full.
    pub(crate) async fn begin<'q>(
        sessions: &Sessions,
        first: Statement,
        has_failed: bool,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<(Self, PgRow), Failure> {
        let (server, since) = (sessions.server(), Instant::now());
        let (mut failed, mut spoiled) = (0, 0);
        loop {
            let failure = match Self::begun(sessions, first, &bind, since, (failed == 0, has_failed)).await {
                begun @ (Ok(_) | Err(Failure::Locked(_))) => {
                    sessions.overload().store_breaker.reset();
                    return begun;
                }
                Err(failure) => failure,
            };
            if failure.has_code(DENIED) {
                sessions.roles().note_set_by_pool();
            }
            *if failure.is_passing() { &mut spoiled } else { &mut failed } += 1;
            // One broken connection may be an accident. Silence and a second one are not.
            if failure.is_timeout() || failed + spoiled == 2 {
                server.close_idle(usize::MAX);
            }
            if failed == CONNECTIONS
                || spoiled > server.pool.options().get_max_connections()
                || since.elapsed() >= server.call_timeout * if server.is_busy() { CONNECTIONS } else { 1 }
            {
                sessions.overload().store_breaker.trip();
                return Err(failure);
            }
        }
    }

    async fn begun<'q>(
        sessions: &Sessions,
        first: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
        since: Instant,
        (is_hasty, has_failed): (bool, bool),
    ) -> Result<(Self, PgRow), Failure> {
        let server = sessions.server();
        let is_idle = is_hasty && server.pool.num_idle() > 0;
        let within = if is_idle { server.moment() } else { server.call_timeout };
        // The operation may have charged already, so it keeps its place in the queue for longer than a claim.
        let until = if server.is_busy() {
            since + server.call_timeout * CONNECTIONS
        } else {
            Instant::now() + within
        };
        let queued =
            (!has_failed || server.is_busy()).then(|| sessions.overload().backpressure.enqueue(Queue::Pool));
        let connection = timeout_at(until, server.acquire()).await;
        let connection = connection.unwrap_or(Err(sqlx::Error::PoolTimedOut)).map_err(Failure::unsent)?;
        let mut tx = Self::of(sessions, Held::Ours { connection, is_spoiled: false });
        let begun =
            in_time(Instant::now() + within, Manager::begin(&mut tx, Some(BEGIN.into_sql_str()))).await;
        drop(queued);
        begun.map_err(|failure| tx.spoiled(failure.not_done()))?;
        match tx.first(sessions, first, bind).await {
            Ok(row) if row.try_get("has_written").unwrap_or(true) => {
                let stray = "other code has left a transaction open on a connection of the pool";
                Err(tx.spoiled(Failure::Outdated(Arc::new(sqlx::Error::Protocol(stray.to_owned())))))
            }
            Ok(row) => Ok((tx, row)),
            Err(failure @ Failure::Locked(_)) => Err(failure),
            Err(failure) => Err(tx.spoiled(failure)),
        }
    }

    /// Takes a transaction of the application over, and sends the store's first statement in it.
    pub(crate) async fn join<'q>(
        sessions: &Sessions,
        transaction: Transaction<'static, Postgres>,
        first: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<(Self, PgRow), Failure> {
        let mut tx = Self::of(sessions, Held::Theirs(transaction));
        let row = tx.first(sessions, first, bind).await?;
        Ok((tx, row))
    }

    fn of(sessions: &Sessions, held: Held) -> Self {
        Self {
            held,
            server: Arc::clone(sessions.server()),
            backend: Backend::default(),
            origin: Origin::default(),
            _open: sessions.overload().sqlx_transactions.count_one(),
        }
    }

    async fn first<'q>(
        &mut self,
        sessions: &Sessions,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<PgRow, Failure> {
        let roles = sessions.roles();
        let may_differ =
            if matches!(self.held, Held::Ours { .. }) { roles.is_set_by_pool() } else { roles.may_differ() };
        let until = Instant::now() + self.server.call_timeout;
        let rows = in_time(until, sessions.fetch_as_store(self, statement, bind, may_differ)).await;
        let mut rows = rows.map_err(|failure| self.failed(failure))?;
        let row = rows.pop().ok_or_else(|| Failure::unsent(sqlx::Error::RowNotFound))?;
        self.backend = Backend::of(&row).map_err(Failure::unsent)?;
        self.origin = self.server.origin_of(&row).map_err(Failure::unsent)?;
        if ![0, self.backend.started].contains(&self.server.started()) {
            self.server.ask_for_primary();
        }
        Ok(row)
    }

    /// Sends a statement, and waits as long as the server is seen at work on it. After any failure, nothing of
    /// the transaction was done.
    pub(crate) async fn send<'q>(
        &mut self,
        sessions: &Sessions,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, Failure> {
        let may_differ = sessions.roles().may_differ();
        let rows = tokio::select! {
            biased;
            rows = sessions.fetch_as_store(self, statement, bind, may_differ) => rows.map_err(after_sending),
            () = Box::pin(sessions.server().not_running(|start| sessions.sql(statement).starts_with(start))) => Err(Failure::timed_out()),
        };
        rows.map_err(|failure| self.failed(failure))
    }

    fn failed(&mut self, failure: Failure) -> Failure {
        if failure.spares_connection() { failure } else { self.spoiled(failure.not_done()) }
    }

    /// Returns when the transaction is lost although its connection has not said so.
    pub(crate) fn lost(&self) -> impl Future<Output = StoreError> + Send + use<> {
        Arc::clone(&self.server).lost(self.backend)
    }

    /// With an open savepoint, the driver would release the savepoint instead of committing.
    pub(crate) fn has_savepoint(&self) -> bool {
        Manager::get_transaction_depth(self) != 1
    }

    /// Commits, and has the commit confirmed by the synchronous standbys.
    pub(crate) async fn commit(mut self, until: Instant) -> Result<(), Failure> {
        let server = Arc::clone(&self.server);
        let origin = self.origin;
        let mut committed = in_time(until, Manager::commit(&mut self)).await;
        if committed.is_ok() {
            committed = server.confirm(&mut self, origin, Sharing::Shared, until).await;
        }
        if committed.as_ref().is_err_and(|failure| !failure.spares_connection()) {
            Handle::current().spawn(async move {
                if server.standby.is_synchronous() {
                    server.outwait(&mut self, origin.started).await;
                }
                self.spoil();
            });
        }
        committed
    }

    /// Rolls back. If the server does not answer in time, the connection is closed, which rolls back too.
    pub(crate) async fn roll_back(mut self) {
        let until = Instant::now() + self.server.call_timeout;
        while self.is_in_transaction() {
            if in_time(until, Manager::rollback(&mut self)).await.is_err() {
                return self.spoil();
            }
        }
    }

    fn spoil(&mut self) {
        match &mut self.held {
            Held::Ours { is_spoiled, .. } => *is_spoiled = true,
            Held::Theirs(transaction) => end_session(transaction),
        }
    }

    fn spoiled(&mut self, failure: Failure) -> Failure {
        self.spoil();
        failure
    }
}

impl Drop for Tx {
    /// Starts the rollback. The pool tests each connection that returns, and a silent network or a dropped
    /// statement can make that test endless. Here it has a time limit, after which the connection is closed.
    fn drop(&mut self) {
        let Held::Ours { connection, is_spoiled } = &mut self.held else { return };
        // Such a session was ended, or its server replaced, or it has not answered yet.
        if *is_spoiled
            || connection.should_flush() && !connection.is_in_transaction()
            || ![0, self.backend.started].contains(&self.server.started())
        {
            return connection.close_on_drop();
        }
        while connection.is_in_transaction() {
            Manager::start_rollback(connection);
        }
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(timeout(self.server.call_timeout, connection.return_to_pool()));
        }
    }
}

impl Deref for Tx {
    type Target = PgConnection;

    fn deref(&self) -> &PgConnection {
        match &self.held {
            Held::Ours { connection, .. } => connection,
            Held::Theirs(transaction) => transaction,
        }
    }
}

impl DerefMut for Tx {
    fn deref_mut(&mut self) -> &mut PgConnection {
        match &mut self.held {
            Held::Ours { connection, .. } => connection,
            Held::Theirs(transaction) => transaction,
        }
    }
}
