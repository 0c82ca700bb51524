//! Extends the leases of owners that cannot renew them, because another transaction has the write lock.
//!
//! The extensions are in a second database, `<file>-leases`, which is created when it is first needed. An
//! extension names the operation, the fencing token and the end of the lease that it extends. So it stops
//! applying after any renewal, release or takeover.
//!
//! No lock spans both files. An owner writes its extension, and then checks that its lease is not over. A
//! takeover checks that the lease is over, and then reads the extension. So at most one of them succeeds.

use std::{
    convert::Infallible,
    future::pending,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use idem_core::{
    KeyId,
    error::StoreErrorKind,
    store::{Claim, Record, State},
};
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous},
};
use tokio::sync::OnceCell;
use tracing::warn;

use super::Records;
use crate::connection::{
    Database,
    clock::{self, micros, span, stored, time},
    connect_in_wal,
    error::Failure,
    files, pause,
};

/// A write that waits keeps at least this much of its lease.
const MARGIN: Duration = Duration::from_secs(2);

const TABLE: &str = "
CREATE TABLE IF NOT EXISTS extension (
  operation BLOB NOT NULL, token INTEGER NOT NULL, lease_until INTEGER NOT NULL, until INTEGER NOT NULL,
  PRIMARY KEY (operation, token, lease_until)) STRICT, WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS extension_end ON extension (until)";

/// An extension stays for a day after its end, since reconciliation waits for some time after the end of a
/// lease.
const EXTEND: &str = "
INSERT INTO extension VALUES ($1, $2, $3, $4) ON CONFLICT DO UPDATE SET until = max(until, $4);
DELETE FROM extension WHERE until < $5 - 86400000000";

pub(crate) struct Leases {
    database: Arc<Database>,
    path: PathBuf,
    pool: OnceCell<SqlitePool>,
    /// The shortest lease that this store was asked for, in microseconds, or 0.
    shortest: AtomicI64,
}

impl Leases {
    pub(crate) fn new(database: &Arc<Database>) -> Self {
        let path = files::beside(database.files.path(), "-leases");
        Self { database: Arc::clone(database), path, pool: OnceCell::new(), shortest: 0.into() }
    }

    pub(super) fn note(&self, lease: Duration) {
        let lease = micros(lease);
        let is_shorter = |shortest: i64| lease > 0 && (shortest == 0 || lease < shortest);
        let _ = self.shortest.try_update(Relaxed, Relaxed, |old| is_shorter(old).then_some(lease));
    }

    /// Moves the end of the record's lease to that of its extension, if it has one.
    pub(crate) async fn apply(&self, record: &mut Record) -> Result<(), Failure> {
        if record.state == State::InProgress {
            let (operation, token) = (record.operation.to_bytes(), record.token.cast_signed());
            record.lease_until = time(self.end(operation, token, stored(record.lease_until)).await?);
        }
        Ok(())
    }

    /// Returns the end of a lease, including its extension.
    pub(crate) async fn end(
        &self,
        operation: [u8; 16],
        token: i64,
        lease_until: i64,
    ) -> Result<i64, Failure> {
        if !self.pool.initialized() && !self.path.exists() {
            return Ok(lease_until);
        }
        let sql = "SELECT until FROM extension WHERE operation = $1 AND token = $2 AND lease_until = $3";
        let query = sqlx::query_scalar(sql).bind(&operation[..]).bind(token).bind(lease_until);
        Ok(query.fetch_optional(self.pool().await?).await?.unwrap_or(lease_until))
    }

    /// Reads a record with its extension. Of a long recovery point, only the end that is in the row is read.
    pub(crate) async fn current(&self, id: &KeyId) -> Result<Option<Record>, Failure> {
        let Some(mut record) = self.row(id).await? else { return Ok(None) };
        self.apply(&mut record).await?;
        Ok(Some(record))
    }

    /// Runs concurrently with a renewal. It returns only if the renewal has had to wait, and an extension has
    /// replaced it.
    pub(crate) async fn renew(&self, claim: &Claim, lease: Duration) {
        let wait = (lease / 12).clamp(Duration::from_millis(50), MARGIN);
        pause(wait.min(self.database.settings.lock_timeout / 2)).await;
        if Box::pin(self.extend(claim, lease, lease)).await.is_none() {
            pending::<()>().await;
        }
    }

    /// Keeps the lease while a write of its owner waits, because the engine sends no renewal during a write.
    pub(crate) async fn keep_during<T>(&self, claim: &Claim, write: impl Future<Output = T> + Send) -> T {
        let keeping = async {
            // The first check can wait, because the engine renews long before a lease ends. Under load, a
            // read of the lease for each write would slow all writes.
            pause((span(self.shortest.load(Relaxed)) / 12).clamp(MARGIN / 8, MARGIN / 2)).await;
            while let Some(rest) = Box::pin(self.extend(claim, MARGIN, 2 * MARGIN)).await {
                pause(rest.saturating_sub(MARGIN)).await;
            }
            pending::<Infallible>().await
        };
        tokio::select! {
            biased;
            done = write => done,
            never = keeping => match never {},
        }
    }

    /// Extends the lease to `lease` if less than `margin` is left. Returns the time that is left, or `None`
    /// if the lease is over.
    async fn extend(&self, claim: &Claim, margin: Duration, lease: Duration) -> Option<Duration> {
        let (operation, token) = (claim.fence().operation.to_bytes(), claim.fence().token.cast_signed());
        let extending = async {
            let Some(held) = self.held(claim).await? else { return Ok(None) };
            let (end, now) = (self.end(operation, token, held).await?, clock::now());
            if end <= now || span(end - now) >= margin {
                return Ok((end > now).then(|| span(end - now)));
            }
            let extend = sqlx::query(EXTEND).bind(&operation[..]).bind(token).bind(held);
            extend.bind(now + micros(lease)).bind(now).execute(self.pool().await?).await?;
            Ok((clock::now() < end && self.held(claim).await? == Some(held)).then_some(lease))
        };
        extending.await.unwrap_or_else(|failure: Failure| {
            warn!(record = claim.id().name(), error = %failure.of("renew"), "extending a lease failed");
            None
        })
    }

    /// Returns the end of the lease in the record, if the claim still owns the record.
    async fn held(&self, claim: &Claim) -> Result<Option<i64>, Failure> {
        let owns = |it: &Record| it.fence() == claim.fence() && it.state == State::InProgress;
        Ok(self.row(claim.id()).await?.filter(owns).map(|record| stored(record.lease_until)))
    }

    async fn row(&self, id: &KeyId) -> Result<Option<Record>, Failure> {
        let records = Records::read(vec![id], &mut *self.database.read().await?).await?;
        Ok(records.get(id)?.map(|stored| stored.record.clone()))
    }

    async fn pool(&self) -> Result<&SqlitePool, Failure> {
        let opening = || {
            Box::pin(async {
                files::create(&self.path, Some(self.database.files.path()))?;
                // No owner outlives a power failure, so an extension needs no sync.
                let options =
                    SqliteConnectOptions::new().filename(&self.path).synchronous(SqliteSynchronous::Normal);
                let in_wal = options.clone().journal_mode(SqliteJournalMode::Wal);
                let _first = connect_in_wal(&in_wal, self.database.deadline()).await?;
                let pool = SqlitePoolOptions::new().max_connections(1).connect_with(options).await?;
                sqlx::raw_sql(TABLE).execute(&pool).await?;
                Ok(pool)
            })
        };
        self.pool.get_or_try_init(opening).await.map_err(|failure: Failure| {
            let reason = format!("cannot use {}: {}", self.path.display(), failure.of("open"));
            Failure::new(StoreErrorKind::Unavailable, reason)
        })
    }
}
