//! A transaction that records a step or ends an operation. The fence comes first, then your work, then the record and the commit.

use idem_core::{
    error::{StoreError, StoreErrorKind},
    store::{Claim, RecoveryPoint, Repeat},
};
use sqlx::{
    Connection as _, Postgres, Transaction,
    postgres::{PgConnection, PgRow},
};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::{
    connection::{Bound, Columns, Failure, Tx},
    keys::write::{Write, fenced},
    sql::Statement,
    store::PostgresStore,
};

/// The names of the calls in errors.
const BEGINNING: &str = "begin";
const COMMITTING: &str = "commit";

/// An open transaction that has locked the record under its fence. It is rolled back when it is dropped.
pub(crate) struct Open(Tx);

impl Open {
    /// Begins a transaction on a connection of the application's pool, with the fence as its first statement.
    pub(crate) async fn begin(store: &PostgresStore, claim: &Claim) -> Result<Self, StoreError> {
        let begun = Tx::begin(&store.sessions, Statement::Fence, fence(store, claim)).await;
        let (tx, fence) = begun.map_err(|failure| failure.into_error(BEGINNING))?;
        Self(tx).judged(&fence)
    }

    /// Sends the fence in a transaction that the application has begun.
    pub(crate) async fn join(
        store: &PostgresStore,
        claim: &Claim,
        transaction: Transaction<'static, Postgres>,
    ) -> Result<Self, StoreError> {
        let joined = Tx::join(&store.sessions, transaction, Statement::Fence, fence(store, claim)).await;
        let (tx, fence) = joined.map_err(|failure| failure.into_error(BEGINNING))?;
        Self(tx).judged(&fence)
    }

    /// Finds out whether a transaction can begin, with the fence of a record that cannot exist.
    pub(crate) async fn trial(store: &PostgresStore) -> Result<(), Failure> {
        let wait = store.settings.lock_timeout_for(None);
        let fence = |query: Bound<'static>| query.bind("").bind("").bind(Uuid::nil()).bind(0_i64).bind(&wait);
        let begun =
            timeout(store.settings.call_timeout, Tx::begin(&store.sessions, Statement::Fence, fence)).await;
        begun.map_err(|_| Failure::unsent(sqlx::Error::PoolTimedOut))?.map(drop)
    }

    fn judged(self, fence: &PgRow) -> Result<Self, StoreError> {
        let fence = Columns::of(fence, BEGINNING);
        judge_fence(fence.value("read_committed")?, fence.value("held")?)?;
        Ok(self)
    }

    pub(crate) fn connection(&self) -> &PgConnection {
        &self.0
    }

    pub(crate) fn connection_mut(&mut self) -> &mut PgConnection {
        &mut self.0
    }

    /// Returns when the transaction is lost. The application's statement in it might wait for ever.
    pub(crate) fn lost(&self) -> impl Future<Output = StoreError> + Send + use<> {
        when_lost(self.0.lost())
    }

    /// Writes the results that have waited for this transaction. The write of the answer judges the fence.
    pub(crate) async fn record(
        &mut self,
        store: &PostgresStore,
        claim: &Claim,
        deferred: Option<&RecoveryPoint>,
    ) -> Result<(), StoreError> {
        let Some(point) = deferred else { return Ok(()) };
        let until = Instant::now() + store.settings.call_timeout;
        self.write(store, claim, Write::Checkpoint(point, Repeat::Always), until).await.map(drop)
    }

    /// Returns the verdict, or `None` if the fence is not current.
    async fn write(
        &mut self,
        store: &PostgresStore,
        claim: &Claim,
        write: Write<'_>,
        until: Instant,
    ) -> Result<Option<String>, StoreError> {
        let bind = |query: Bound<'static>| write.bind(query, claim, &store.settings);
        let written = self.0.send(&store.sessions, write.statement(), bind, until).await;
        let rows = written.map_err(|failure| failure.into_error(COMMITTING))?;
        rows.first().map(|row| Columns::of(row, COMMITTING).value("verdict")).transpose()
    }

    /// Writes the record and commits. After the verdict `gap`, it tries the next write.
    ///
    /// A failure before the commit is sent leaves nothing behind. After that, only the server knows the outcome.
    pub(crate) async fn commit(
        mut self,
        store: &PostgresStore,
        claim: &Claim,
        writes: &[Write<'_>],
    ) -> Result<(), StoreError> {
        let until = Instant::now() + store.settings.call_timeout;
        // Its session was ended after a statement that got no answer. The record must not be written alone.
        if !self.0.is_in_transaction() {
            return Err(
                StoreError::new(StoreErrorKind::Unavailable, COMMITTING).because("transaction rolled back")
            );
        }
        let mut verdict: Option<String> = None;
        for &write in writes {
            verdict = self.write(store, claim, write, until).await?;
            if verdict.as_deref() != Some("gap") {
                break;
            }
        }
        if verdict.as_deref() != Some("written") {
            return Err(StoreError::new(StoreErrorKind::ClaimLost, COMMITTING));
        }
        if self.0.has_savepoint() {
            return Err(
                StoreError::new(StoreErrorKind::Invalid, COMMITTING).because("a savepoint is still open")
            );
        }
        self.0.commit(until).await.map_err(|failure| failure.into_error(COMMITTING))
    }

    pub(crate) async fn roll_back(self) {
        self.0.roll_back().await;
    }
}

fn fence(store: &PostgresStore, claim: &Claim) -> impl Fn(Bound<'static>) -> Bound<'static> + Send + Sync {
    let wait = store.settings.lock_timeout_for(None);
    move |query| fenced(query, claim, &wait)
}

pub(crate) fn judge_fence(read_committed: bool, held: bool) -> Result<(), StoreError> {
    if !read_committed {
        return Err(StoreError::new(StoreErrorKind::Invalid, BEGINNING)
            .because("the transaction's isolation level must be READ COMMITTED"));
    }
    if !held {
        return Err(StoreError::new(StoreErrorKind::ClaimLost, BEGINNING)
            .because("another owner has the key, or the record is in another store"));
    }
    Ok(())
}

pub(crate) async fn when_lost(lost: impl Future<Output = ()> + Send) -> StoreError {
    lost.await;
    StoreError::new(StoreErrorKind::Unavailable, COMMITTING)
        .because("the transaction's session is gone, or another server is the primary")
}
