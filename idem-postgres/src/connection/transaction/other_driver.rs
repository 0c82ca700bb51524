//! Transactions of other drivers.
//!
//! Drivers report a success for a COMMIT that rolled back, released a savepoint, or ended its wait for a
//! standby. So the store notes the id of the transaction, and asks for its outcome on a connection of its
//! own.

use std::{
    ops::{Deref, DerefMut},
    sync::Arc,
    time::Duration,
};

use idem_core::{
    BoxError,
    error::{StoreError, StoreErrorKind},
};
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use sqlx::postgres::PgRow;
use tokio::{
    runtime::Handle,
    time::{Instant, timeout},
};

use super::adapter::{DriverError, Transaction};
use crate::{
    connection::{Backend, Bind as _, Call, Columns, Connections, DENIED, Failure, Kind, Priority, Texts},
    sql::{CLOSE_GUARD, DECLARE_GUARD, Statement},
};

const BEGINNING: &str = "begin";
const COMMITTING: &str = "commit";
const ASK_EVERY: Duration = Duration::from_millis(10);

#[derive(Default, Deserialize)]
struct Identity {
    xid: String,
    database: String,
    #[serde(flatten)]
    backend: Backend,
    has_standbys: bool,
    has_role: bool,
}

#[derive(Deserialize)]
struct Role {
    theirs: Option<String>,
}

/// An open transaction. It is rolled back when it is dropped.
pub(crate) struct OtherDriverTx<T: Transaction> {
    /// This is `None` only after a commit or a rollback has taken the transaction.
    transaction: Option<T>,
    connections: Connections,
    identity: Identity,
    /// A statement has failed, or may still arrive.
    is_spoiled: bool,
    is_guarded: bool,
    _open: Arc<()>,
}

impl<T: Transaction> OtherDriverTx<T> {
    /// Awaits the driver's transaction. After the outer error, `begin` may be awaited again.
    pub(crate) async fn await_begin<E: Into<BoxError>>(
        connections: &Connections,
        begin: impl Future<Output = Result<T, E>> + Send,
    ) -> Result<Result<T, StoreError>, StoreError> {
        let failed = |error: BoxError| {
            StoreError::new(StoreErrorKind::Unavailable, BEGINNING)
                .because("the driver began no transaction")
                .with_source(error)
        };
        let waited = timeout(connections.pool_timeout(), Box::pin(begin)).await;
        waited
            .map(|result| result.map_err(|error| failed(error.into())))
            .map_err(|timed_out| failed(timed_out.into()))
    }

    pub(crate) async fn begin(connections: &Connections, transaction: T) -> Result<Self, StoreError> {
        let mut tx = Self {
            transaction: Some(transaction),
            connections: connections.clone(),
            identity: Identity::default(),
            is_spoiled: false,
            is_guarded: false,
            _open: connections.overload().other_driver_transactions.count_one(),
        };
        tx.identity = tx.row(BEGINNING, Statement::Identity, Texts::default()).await?;
        tx.identity.check_database(connections).await?;
        Ok(tx)
    }

    /// Sends a statement that takes the server little work.
    pub(crate) async fn send<R: DeserializeOwned>(
        &mut self,
        statement: Statement,
        values: Texts,
    ) -> Result<Option<R>, Failure> {
        let timed_out = sleep(self.connections.call_timeout());
        self.send_as_store(statement, values, self.identity.has_role, timed_out).await
    }

    /// Changes the role around the statement as [`Connections::fetch_as_store`] does for sqlx.
    async fn send_as_store<R: DeserializeOwned>(
        &mut self,
        statement: Statement,
        values: Texts,
        may_differ: bool,
        timed_out: impl Future<Output = ()> + Send,
    ) -> Result<Option<R>, Failure> {
        let (limit, mut role) = (self.connections.call_timeout(), None::<Role>);
        if let Some(right) = self.connections.catalogue().right(statement).filter(|_| may_differ) {
            let values = right.into_iter().fold(Texts::default(), Texts::bind);
            role = self.send_until(Statement::RoleOfStore, values, sleep(limit)).await?;
        }
        let row = self.send_until(statement, values, timed_out).await?;
        if let Some(theirs) = role.and_then(|role| role.theirs) {
            let values = Texts::default().bind(theirs);
            self.send_until::<IgnoredAny>(Statement::RoleOfApplication, values, sleep(limit)).await?;
        }
        Ok(row)
    }

    /// Like [`send`](Self::send), for a statement that always has a row.
    pub(crate) async fn row<R: DeserializeOwned>(
        &mut self,
        call: &'static str,
        statement: Statement,
        values: Texts,
    ) -> Result<R, StoreError> {
        self.send(statement, values).await.map_err(|failure| failure.into_error(call))?.ok_or_else(|| {
            StoreError::new(StoreErrorKind::Invalid, call).because("the driver's adapter returned no row")
        })
    }

    /// Sends a statement, and waits as long as the server is seen at work on it.
    pub(crate) async fn send_long<R: DeserializeOwned>(
        &mut self,
        statement: Statement,
        values: Texts,
    ) -> Result<Option<R>, Failure> {
        let connections = self.connections.clone();
        let sql = connections.catalogue().for_other_driver(statement, connections.form());
        let until_not_running =
            Box::pin(connections.server().until_not_running(|start| sql.starts_with(start)));
        let may_differ = self.identity.has_role || connections.roles().may_differ();
        let sent = self.send_as_store(statement, values, may_differ, until_not_running).await;
        if sent.as_ref().is_err_and(|failure| failure.has_code(DENIED)) {
            connections.roles().note_denied();
        }
        sent
    }

    async fn send_until<R: DeserializeOwned>(
        &mut self,
        statement: Statement,
        values: Texts,
        timed_out: impl Future<Output = ()> + Send,
    ) -> Result<Option<R>, Failure> {
        let connections = self.connections.clone();
        let sql = connections.catalogue().for_other_driver(statement, connections.form());
        self.send_text(sql, values, timed_out).await
    }

    /// Lets only the store commit the transaction.
    pub(crate) async fn declare_guard(&mut self) -> Result<(), StoreError> {
        self.is_guarded = true;
        self.send_if_guarded(BEGINNING, DECLARE_GUARD).await
    }

    async fn send_if_guarded(&mut self, call: &'static str, sql: &str) -> Result<(), StoreError> {
        if self.is_guarded {
            let timed_out = sleep(self.connections.call_timeout());
            let sent = self.send_text::<IgnoredAny>(sql, Texts::default(), timed_out).await;
            sent.map_err(|failure| super::guard_error(failure, call))?;
        }
        Ok(())
    }

    async fn send_text<R: DeserializeOwned>(
        &mut self,
        sql: &str,
        values: Texts,
        timed_out: impl Future<Output = ()> + Send,
    ) -> Result<Option<R>, Failure> {
        if std::mem::replace(&mut self.is_spoiled, true) {
            return Err(DriverError::new("an earlier statement has failed", Some("25P02")).into_failure());
        }
        let sent = tokio::select! {
            biased;
            row = Box::pin(self.fetch(sql, &values.0)) => row.map_err(DriverError::into_failure),
            () = timed_out => Err(Failure::timed_out()),
        };
        let row = sent.map_err(Failure::not_done)?.map(|row| serde_json::from_str(&row)).transpose();
        self.is_spoiled = row.is_err();
        row.map_err(|error| Failure::Other(StoreErrorKind::Invalid, Arc::new(sqlx::Error::decode(error))))
    }

    /// Returns when the transaction is lost although its connection has not said so.
    pub(crate) fn lost(&self) -> impl Future<Output = StoreError> + Send + use<T> {
        Arc::clone(self.connections.server()).lost(self.identity.backend)
    }

    /// Confirms that the synchronous standbys have what the transaction has seen.
    pub(crate) async fn confirm_seen(&mut self, call: &'static str) -> Result<(), StoreError> {
        if self.identity.has_standbys {
            self.is_spoiled = true;
            let confirmed = self.identity.status(&self.connections).await;
            confirmed
                .map_err(|error| StoreError::new(StoreErrorKind::Unavailable, call).with_source(error))?;
            self.is_spoiled = false;
        }
        Ok(())
    }

    /// Checks that the transaction is still the one that began, and lets it commit. In another one, the record
    /// would be written without the application's rows.
    pub(crate) async fn check_open(&mut self) -> Result<(), StoreError> {
        let now: Identity = self.row(COMMITTING, Statement::Identity, Texts::default()).await?;
        self.identity.has_role = now.has_role;
        if now.xid == self.identity.xid {
            return self.send_if_guarded(COMMITTING, CLOSE_GUARD).await;
        }
        Err(StoreError::new(StoreErrorKind::Invalid, COMMITTING)
            .because("the transaction was never begun, or other code has committed it or rolled it back"))
    }

    /// Commits, and has the commit confirmed by the server and its synchronous standbys.
    /// `reclassify` may change the meaning of a refusal.
    pub(crate) async fn commit(mut self, reclassify: fn(Failure) -> Failure) -> Result<(), StoreError> {
        let unknown = || StoreError::new(StoreErrorKind::Unknown, COMMITTING);
        let limit = self.connections.call_timeout();
        let mut commit = Box::pin(self.transaction.take().ok_or_else(unknown)?.commit());
        let Ok(reported) = timeout(limit, &mut commit).await else {
            // A backend that waits for a standby outlives its connection, so it keeps its slot in the pool.
            Handle::current().spawn(timeout(limit * 12, commit));
            return Err(Failure::timed_out().into_error(COMMITTING));
        };
        drop(commit);
        // The server sends its refusal first, and rolls back afterwards.
        let is_refused = reported.as_ref().is_err_and(|error| error.sqlstate.is_some());
        let deadline = Instant::now() + limit;
        let status = loop {
            let status =
                self.identity.status(&self.connections).await.map_err(|it| unknown().with_source(it))?;
            if !is_refused || status != "in progress" || Instant::now() >= deadline {
                break status;
            }
            sleep(ASK_EVERY).await;
        };
        match (reported, status.as_str()) {
            (Ok(()), "committed") => Ok(()),
            (Ok(()), "aborted") => {
                Err(StoreError::new(StoreErrorKind::Unavailable, COMMITTING)
                    .because("transaction rolled back"))
            }
            (Ok(()), _) => {
                tracing::error!("the driver's commit left the transaction open; it must not be a nested one");
                Err(unknown())
            }
            // A worker of Citus may have committed although the coordinator has not.
            (Err(error), "aborted") if !self.connections.citus().is_distributed() => {
                Err(reclassify(error.into_failure()).not_done().into_error(COMMITTING))
            }
            // After a crash of the server, another transaction may have committed under this id.
            (Err(error), _) => Err(unknown().with_source(error)),
        }
    }

    pub(crate) async fn roll_back(mut self) {
        if let Some(rollback) = self.start_rollback() {
            drop(rollback.await);
        }
    }

    /// Rolls back in a task, since some drivers leave a dropped transaction open, and with it the lock on the
    /// record.
    fn start_rollback(&mut self) -> Option<tokio::task::JoinHandle<()>> {
        let (transaction, limit) = (self.transaction.take()?, self.connections.call_timeout());
        Some(
            Handle::try_current()
                .ok()?
                .spawn(async move { drop(timeout(limit, transaction.rollback()).await) }),
        )
    }
}

impl Identity {
    /// Checks that the transaction is in the store's database. The server is asked only if the database and
    /// the primary that the store knows do not match the transaction's.
    async fn check_database(&self, connections: &Connections) -> Result<(), StoreError> {
        let server = connections.server();
        let options = server.pool.connect_options();
        let known = server.database.get().map(String::as_str).or(options.get_database());
        if server.started() == self.backend.started && known == Some(&self.database) {
            return Ok(());
        }
        let row = ask(connections, Kind::Begin, None)
            .await
            .map_err(|error| StoreError::new(StoreErrorKind::Unavailable, BEGINNING).with_source(error))?;
        let ours: String = Columns::of(&row, BEGINNING).value("database")?;
        server.database.get_or_init(|| ours.clone());
        if ours != self.database {
            let reason =
                format!("the transaction is in the database {}, and the store in {ours}", self.database);
            return Err(StoreError::new(StoreErrorKind::Invalid, BEGINNING).because(reason));
        }
        self.check_server(&row, BEGINNING)
    }

    /// Checks that the transaction is on the store's server. The error is not `Invalid`, since the two pools
    /// may follow a failover at different times.
    fn check_server(&self, row: &PgRow, call: &'static str) -> Result<(), StoreError> {
        if Backend::of(row).is_ok_and(|ours| ours.started == self.backend.started) {
            return Ok(());
        }
        Err(StoreError::new(StoreErrorKind::Unavailable, call)
            .because("the transaction is on another server than the store"))
    }

    async fn status(&self, connections: &Connections) -> Result<String, StoreError> {
        let row = ask(connections, Kind::Commit, Some(&self.xid)).await?;
        self.check_server(&row, COMMITTING)?;
        Columns::of(&row, COMMITTING).value("status")
    }
}

/// Sleeps for a time that counts from the first poll.
async fn sleep(limit: Duration) {
    tokio::time::sleep_until(Instant::now() + limit).await;
}

/// Asks for a transaction's outcome on one of the store's own connections. As for every call, the standbys
/// confirm what the server shows.
async fn ask(connections: &Connections, kind: Kind, xid: Option<&str>) -> Result<PgRow, StoreError> {
    let (asking, call) = (Call::start(connections, kind), kind.label());
    let rows = Box::pin(asking.fetch(Statement::Outcome, |query| query.bind(xid)));
    let rows = timeout(connections.queue_timeout(Priority::Normal), rows).await;
    let mut rows = rows.map_err(|_| Failure::timed_out().into_error(call))??;
    rows.pop().ok_or_else(|| StoreError::new(StoreErrorKind::Corrupt, call))
}

impl<T: Transaction> Drop for OtherDriverTx<T> {
    fn drop(&mut self) {
        self.start_rollback();
    }
}

impl<T: Transaction> Deref for OtherDriverTx<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.transaction.as_ref().unwrap_or_else(|| unreachable!("the transaction has not ended"))
    }
}

impl<T: Transaction> DerefMut for OtherDriverTx<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.transaction.as_mut().unwrap_or_else(|| unreachable!("the transaction has not ended"))
    }
}
