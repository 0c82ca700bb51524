//! A transaction that records a step or ends an operation. The fence comes first, then your work, then the record and the commit.

use std::time::Duration;

use idem_core::{
    error::{StoreError, StoreErrorKind},
    store::Claim,
};
use sqlx::{
    Connection as _, Database, Postgres, SqlSafeStr as _, SqlStr, Transaction,
    pool::PoolConnection,
    postgres::{PgConnection, PgRow},
};
use sqlx_core::transaction::TransactionManager as _;
use tokio::{
    runtime::Handle,
    time::{Instant, error::Elapsed, timeout, timeout_at},
};

use crate::{
    connection::{BEGIN, Bound, Columns, Failure, after_sending},
    keys::store::fenced,
    store::PostgresStore,
};

/// Counts the savepoints of a connection.
type Manager = <Postgres as Database>::TransactionManager;

/// The names of the calls in errors.
const BEGINNING: &str = "begin";
const COMMITTING: &str = "commit";

/// How many connections of the pool are tried.
const CONNECTIONS: usize = 4;

/// An open transaction that has locked the record under its fence. It is rolled back when it is dropped.
pub(crate) struct Open {
    held: Held,
    within: Duration,
}

enum Held {
    /// Begun here, on a connection of the application's pool.
    Ours(Ours),
    /// Begun by the application.
    Theirs(Transaction<'static, Postgres>),
}

/// A connection of the application's pool. It is closed unless its statement was answered.
///
/// A dropped future does not stop a statement that was sent. In the pool, its connection would wait for the old answer while a
/// lock is held, and block other calls. The pool also tests each connection that returns, and a silent network can make that test
/// endless. Here the test has a time limit.
struct Ours {
    connection: PoolConnection<Postgres>,
    is_answered: bool,
    within: Duration,
}

impl Open {
    /// Begins a transaction on a connection of the application's pool, with the fence as its first statement.
    ///
    /// Other code uses these connections too, and may have left a transaction open or a setting that spoils this one. Nothing is done
    /// before the commit, so the next connection is tried.
    pub(crate) async fn begin(store: &PostgresStore, claim: &Claim) -> Result<Self, StoreError> {
        let until = Instant::now() + store.settings.call_timeout;
        let mut tried = 1;
        loop {
            match Self::begun(store, claim, until).await {
                Ok((open, fence)) => return open.judged(&fence),
                Err(failure @ Failure::Locked(_)) => return Err(failure.into_error(BEGINNING)),
                Err(failure) if tried == CONNECTIONS || Instant::now() >= until => {
                    return Err(failure.into_error(BEGINNING));
                }
                Err(_) => tried += 1,
            }
        }
    }

    /// Sends the fence in a transaction that the application has begun.
    pub(crate) async fn join(
        store: &PostgresStore,
        claim: &Claim,
        transaction: Transaction<'static, Postgres>,
    ) -> Result<Self, StoreError> {
        let until = Instant::now() + store.settings.call_timeout;
        let fenced = Self::fence(store, claim, Held::Theirs(transaction), until).await;
        let (open, fence) = fenced.map_err(|failure| failure.into_error(BEGINNING))?;
        open.judged(&fence)
    }

    async fn begun(store: &PostgresStore, claim: &Claim, until: Instant) -> Result<(Self, PgRow), Failure> {
        let connection = timeout_at(until, store.pool.acquire()).await;
        let connection = connection.unwrap_or(Err(sqlx::Error::PoolTimedOut)).map_err(Failure::unsent)?;
        let mut ours = Ours { connection, is_answered: false, within: store.settings.call_timeout };
        let begin = Manager::begin(&mut ours.connection, Some(BEGIN.into_sql_str()));
        answered(timeout_at(until, begin).await)?;
        let (open, fence) = Self::fence(store, claim, Held::Ours(ours), until).await?;
        if Columns::of(&fence, BEGINNING).value::<bool>("has_written").unwrap_or(true) {
            let stray = "other code has left a transaction open on a connection of the pool";
            return Err(Failure::unsent(sqlx::Error::Protocol(stray.to_owned())));
        }
        Ok((open, fence))
    }

    async fn fence(
        store: &PostgresStore,
        claim: &Claim,
        held: Held,
        until: Instant,
    ) -> Result<(Self, PgRow), Failure> {
        let mut open = Self { held, within: store.settings.call_timeout };
        let wait = store.settings.lock_timeout_for(None);
        let query = fenced(sqlx::query(store.sql.fence.clone()), claim, &wait);
        let query = query.persistent(store.sessions.has_names());
        let row = answered(timeout_at(until, query.fetch_one(open.connection_mut())).await)?;
        Ok((open, row))
    }

    fn judged(self, fence: &PgRow) -> Result<Self, StoreError> {
        let fence = Columns::of(fence, BEGINNING);
        if !fence.value::<bool>("read_committed")? {
            return Err(StoreError::new(StoreErrorKind::Invalid, BEGINNING)
                .because("the transaction's isolation level must be READ COMMITTED"));
        }
        if !fence.value::<bool>("held")? {
            return Err(StoreError::new(StoreErrorKind::ClaimLost, BEGINNING)
                .because("another owner has the key, or the record is in another store"));
        }
        Ok(self)
    }

    pub(crate) fn connection(&self) -> &PgConnection {
        match &self.held {
            Held::Ours(ours) => &ours.connection,
            Held::Theirs(transaction) => transaction,
        }
    }

    pub(crate) fn connection_mut(&mut self) -> &mut PgConnection {
        match &mut self.held {
            Held::Ours(ours) => &mut ours.connection,
            Held::Theirs(transaction) => transaction,
        }
    }

    /// Writes the record and commits. After the verdict `gap`, it tries the next values.
    ///
    /// A failure before the commit is sent leaves nothing behind. After that, only the server knows the outcome.
    pub(crate) async fn commit<'q, const N: usize>(
        mut self,
        store: &PostgresStore,
        sql: &SqlStr,
        binds: [impl FnOnce(Bound<'q>) -> Bound<'q> + Send; N],
    ) -> Result<(), StoreError> {
        let until = Instant::now() + self.within;
        let mut verdict: Option<String> = None;
        for bind in binds {
            let query = bind(sqlx::query(sql.clone())).persistent(store.sessions.has_names());
            let written = timeout_at(until, query.fetch_all(self.connection_mut())).await;
            let rows = answered(written).map_err(|failure| failure.into_error(COMMITTING))?;
            verdict = rows.first().map(|row| Columns::of(row, COMMITTING).value("verdict")).transpose()?;
            if verdict.as_deref() != Some("gap") {
                break;
            }
        }
        if verdict.as_deref() != Some("written") {
            return Err(StoreError::new(StoreErrorKind::ClaimLost, COMMITTING));
        }
        // With an open savepoint, the driver would release the savepoint instead of committing.
        if Manager::get_transaction_depth(self.connection()) != 1 {
            return Err(
                StoreError::new(StoreErrorKind::Invalid, COMMITTING).because("a savepoint is still open")
            );
        }
        let sent = match self.held {
            Held::Ours(mut ours) => {
                let sent = timeout_at(until, Manager::commit(&mut ours.connection)).await;
                ours.is_answered = matches!(sent, Ok(Ok(())));
                sent
            }
            Held::Theirs(transaction) => timeout_at(until, transaction.commit()).await,
        };
        match sent {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => Err(after_sending(error).into_error(COMMITTING)),
            Err(_) => Err(Failure::timed_out().into_error(COMMITTING)),
        }
    }

    /// Rolls back. If the server does not answer in time, the connection is closed, and the server rolls back by itself.
    pub(crate) async fn roll_back(self) {
        match self.held {
            Held::Ours(mut ours) => {
                let connection = &mut ours.connection;
                let all = async {
                    while connection.is_in_transaction() {
                        Manager::rollback(connection).await?;
                    }
                    Ok::<_, sqlx::Error>(())
                };
                ours.is_answered = matches!(timeout(self.within, all).await, Ok(Ok(())));
            }
            // A transaction that is dropped at the timeout is rolled back by its pool.
            Held::Theirs(transaction) => drop(timeout(self.within, transaction.rollback()).await),
        }
    }
}

impl Drop for Ours {
    /// Starts the rollback. It ends when the connection returns to the pool.
    fn drop(&mut self) {
        while self.connection.is_in_transaction() {
            Manager::start_rollback(&mut self.connection);
            self.is_answered = true;
        }
        if !self.is_answered {
            self.connection.close_on_drop();
        } else if let Ok(runtime) = Handle::try_current() {
            // At the time limit the connection is closed, and its place in the pool becomes free.
            runtime.spawn(timeout(self.within, self.connection.return_to_pool()));
        }
    }
}

/// Reads the answer to a statement before the commit. After any failure, nothing of the transaction was done.
fn answered<T>(sent: Result<Result<T, sqlx::Error>, Elapsed>) -> Result<T, Failure> {
    let failure = match sent {
        Ok(Ok(answer)) => return Ok(answer),
        Ok(Err(error)) => after_sending(error),
        Err(_) => Failure::timed_out(),
    };
    Err(match failure {
        Failure::Is(StoreErrorKind::Unknown, error) => Failure::Is(StoreErrorKind::Unavailable, error),
        other @ (Failure::Again(_) | Failure::Outdated(_) | Failure::Locked(_) | Failure::Is(..)) => other,
    })
}
