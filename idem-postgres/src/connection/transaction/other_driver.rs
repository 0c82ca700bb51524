//! Transactions of other drivers.
//!
//! Drivers report a success for a COMMIT that rolled back, released a savepoint, or gave up its wait for a
//! standby. So the store notes the id of the transaction, and asks for its outcome on a connection of its own.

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
    connection::{Backend, Bind as _, Call, Columns, DENIED, Failure, Kind, Sessions, Texts, Turn},
    sql::Statement,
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
pub(crate) struct Foreign<T: Transaction> {
    /// Only a call that ends it takes it.
    transaction: Option<T>,
    sessions: Sessions,
    identity: Identity,
    /// A statement has failed, or may still arrive.
    is_spoiled: bool,
    _open: Arc<()>,
}

impl<T: Transaction> Foreign<T> {
    /// Awaits the driver's transaction. After the outer error, `begin` may be awaited again.
    pub(crate) async fn awaited<E: Into<BoxError>>(
        sessions: &Sessions,
        begin: impl Future<Output = Result<T, E>> + Send,
    ) -> Result<Result<T, StoreError>, StoreError> {
        let failed = |error: BoxError| {
            StoreError::new(StoreErrorKind::Unavailable, BEGINNING)
                .because("the driver began no transaction")
                .with_source(error)
        };
        let waited = timeout(sessions.pool_timeout(), Box::pin(begin)).await;
        waited.map(|result| result.map_err(|error| failed(error.into()))).map_err(|late| failed(late.into()))
    }

    pub(crate) async fn begin(sessions: &Sessions, transaction: T) -> Result<Self, StoreError> {
        let mut tx = Self {
            transaction: Some(transaction),
            sessions: sessions.clone(),
            identity: Identity::default(),
            is_spoiled: false,
            _open: sessions.overload().other_driver_transactions.count_one(),
        };
        tx.identity = tx.row(BEGINNING, Statement::Identity, Texts::default()).await?;
        tx.identity.check_place(sessions).await?;
        Ok(tx)
    }

    /// Sends a statement that takes the server little work.
    pub(crate) async fn send<R: DeserializeOwned>(
        &mut self,
        statement: Statement,
        values: Texts,
    ) -> Result<Option<R>, Failure> {
        let late = late(self.sessions.call_timeout());
        self.send_as_store(statement, values, self.identity.has_role, late).await
    }

    /// Changes the role around the statement as [`Sessions::fetch_as_store`] does for sqlx.
    async fn send_as_store<R: DeserializeOwned>(
        &mut self,
        statement: Statement,
        values: Texts,
        may_differ: bool,
        answered_by: impl Future<Output = ()> + Send,
    ) -> Result<Option<R>, Failure> {
        let (within, mut role) = (self.sessions.call_timeout(), None::<Role>);
        if let Some(right) = self.sessions.catalogue().right(statement).filter(|_| may_differ) {
            let values = right.into_iter().fold(Texts::default(), Texts::bind);
            role = self.send_until(Statement::RoleOfStore, values, late(within)).await?;
        }
        let row = self.send_until(statement, values, answered_by).await?;
        if let Some(theirs) = role.and_then(|role| role.theirs) {
            let values = Texts::default().bind(theirs);
            self.send_until::<IgnoredAny>(Statement::RoleOfApplication, values, late(within)).await?;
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
    pub(crate) async fn send_batch<R: DeserializeOwned>(
        &mut self,
        statement: Statement,
        values: Texts,
    ) -> Result<Option<R>, Failure> {
        let sessions = self.sessions.clone();
        let sql = sessions.catalogue().foreign(statement, sessions.form());
        let not_running = Box::pin(sessions.server().not_running(|start| sql.starts_with(start)));
        let may_differ = self.identity.has_role || sessions.roles().may_differ();
        let sent = self.send_as_store(statement, values, may_differ, not_running).await;
        if sent.as_ref().is_err_and(|failure| failure.has_code(DENIED)) {
            sessions.roles().denied();
        }
        sent
    }

    async fn send_until<R: DeserializeOwned>(
        &mut self,
        statement: Statement,
        values: Texts,
        late: impl Future<Output = ()> + Send,
    ) -> Result<Option<R>, Failure> {
        if std::mem::replace(&mut self.is_spoiled, true) {
            return Err(DriverError::new("an earlier statement has failed", Some("25P02")).into_failure());
        }
        let sessions = self.sessions.clone();
        let sql = sessions.catalogue().foreign(statement, sessions.form());
        let sent = tokio::select! {
            biased;
            row = Box::pin(self.fetch(sql, &values.0)) => row.map_err(DriverError::into_failure),
            () = late => Err(Failure::timed_out()),
        };
        let row = sent.map_err(Failure::not_done)?.map(|row| serde_json::from_str(&row)).transpose();
        self.is_spoiled = row.is_err();
        row.map_err(|error| Failure::Is(StoreErrorKind::Invalid, Arc::new(sqlx::Error::decode(error))))
    }

    /// Returns when the transaction is lost although its connection has not said so.
    pub(crate) fn lost(&self) -> impl Future<Output = StoreError> + Send + use<T> {
        Arc::clone(self.sessions.server()).lost(self.identity.backend)
    }

    /// Confirms that the synchronous standbys have what the transaction has seen.
    pub(crate) async fn confirm_seen(&mut self, call: &'static str) -> Result<(), StoreError> {
        if self.identity.has_standbys {
            self.is_spoiled = true;
            let confirmed = self.identity.status(&self.sessions).await;
            confirmed
                .map_err(|error| StoreError::new(StoreErrorKind::Unavailable, call).with_source(error))?;
            self.is_spoiled = false;
        }
        Ok(())
    }

    /// Checks that it is still the same transaction. In another, a record would be written without its rows.
    pub(crate) async fn check_open(&mut self) -> Result<(), StoreError> {
        let now: Identity = self.row(COMMITTING, Statement::Identity, Texts::default()).await?;
        self.identity.has_role = now.has_role;
        if now.xid == self.identity.xid {
            return Ok(());
        }
        Err(StoreError::new(StoreErrorKind::Invalid, COMMITTING)
            .because("the transaction was never begun, or other code has committed it or rolled it back"))
    }

    /// Commits, and has the commit confirmed by the server and its synchronous standbys.
    /// `judge` may change the meaning of a refusal.
    pub(crate) async fn commit(mut self, judge: fn(Failure) -> Failure) -> Result<(), StoreError> {
        let unknown = || StoreError::new(StoreErrorKind::Unknown, COMMITTING);
        let within = self.sessions.call_timeout();
        let mut commit = Box::pin(self.transaction.take().ok_or_else(unknown)?.commit());
        let Ok(reported) = timeout(within, &mut commit).await else {
            // A backend that waits for a standby outlives its connection, so it keeps its place in the pool.
            Handle::current().spawn(timeout(within * 12, commit));
            return Err(Failure::timed_out().into_error(COMMITTING));
        };
        drop(commit);
        // The server sends its refusal first, and rolls back afterwards.
        let is_refused = reported.as_ref().is_err_and(|error| error.sqlstate.is_some());
        let until = Instant::now() + within;
        let status = loop {
            let status =
                self.identity.status(&self.sessions).await.map_err(|it| unknown().with_source(it))?;
            if !is_refused || status != "in progress" || Instant::now() >= until {
                break status;
            }
            late(ASK_EVERY).await;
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
            (Err(error), "aborted") if !self.sessions.citus().is_distributed() => {
                Err(judge(error.into_failure()).not_done().into_error(COMMITTING))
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

    /// In a task, since some drivers leave a dropped transaction open, and with it the lock on the record.
    fn start_rollback(&mut self) -> Option<tokio::task::JoinHandle<()>> {
        let (transaction, within) = (self.transaction.take()?, self.sessions.call_timeout());
        Some(
            Handle::try_current()
                .ok()?
                .spawn(async move { drop(timeout(within, transaction.rollback()).await) }),
        )
    }
}

impl Identity {
    /// Checks that this is the store's database. The store asks only if it knows another one, or none.
    async fn check_place(&self, sessions: &Sessions) -> Result<(), StoreError> {
        let server = sessions.server();
        let options = server.pool.connect_options();
        let known = server.database.get().map(String::as_str).or(options.get_database());
        if server.started() == self.backend.started && known == Some(&self.database) {
            return Ok(());
        }
        let row = ask(sessions, Kind::Begin, None)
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

    /// Not `Invalid`, since the two pools may follow a failover at different times.
    fn check_server(&self, row: &PgRow, call: &'static str) -> Result<(), StoreError> {
        if Backend::of(row).is_ok_and(|ours| ours.started == self.backend.started) {
            return Ok(());
        }
        Err(StoreError::new(StoreErrorKind::Unavailable, call)
            .because("the transaction is on another server than the store"))
    }

    async fn status(&self, sessions: &Sessions) -> Result<String, StoreError> {
        let row = ask(sessions, Kind::Commit, Some(&self.xid)).await?;
        self.check_server(&row, COMMITTING)?;
        Columns::of(&row, COMMITTING).value("status")
    }
}

/// Counts from its first poll.
async fn late(within: Duration) {
    tokio::time::sleep_until(Instant::now() + within).await;
}

/// Asks on one of the store's connections. As for every call, the standbys confirm what the server shows.
async fn ask(sessions: &Sessions, kind: Kind, xid: Option<&str>) -> Result<PgRow, StoreError> {
    let (asking, call) = (Call::start(sessions, kind), kind.label());
    let rows = Box::pin(asking.answer(Statement::Outcome, |query| query.bind(xid)));
    let rows = timeout(sessions.patience(Turn::Other), rows).await;
    let mut rows = rows.map_err(|_| Failure::timed_out().into_error(call))??;
    rows.pop().ok_or_else(|| StoreError::new(StoreErrorKind::Corrupt, call))
}

impl<T: Transaction> Drop for Foreign<T> {
    fn drop(&mut self) {
        self.start_rollback();
    }
}

impl<T: Transaction> Deref for Foreign<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.transaction.as_ref().unwrap_or_else(|| unreachable!("the transaction has not ended"))
    }
}

impl<T: Transaction> DerefMut for Foreign<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.transaction.as_mut().unwrap_or_else(|| unreachable!("the transaction has not ended"))
    }
}
