//! The fenced writes of an owner, for the store's connections and for transactions of any driver.

use std::time::Duration;

use idem_core::{
    KeyId, StoredResponse,
    error::{StoreError, StoreErrorKind},
    store::{Claim, Fence, RecoveryPoint, Repeat},
};
use uuid::Uuid;

use crate::{
    batch::repetition,
    connection::{ATTEMPTS, Bind, Bound, Columns, Kind, bigint, micros},
    keys::parts::Split,
    settings::Settings,
    sql::Statement,
    store::PostgresStore,
};

#[derive(Clone, Copy)]
pub(crate) enum Write<'a> {
    Renew(Duration),
    Checkpoint(&'a RecoveryPoint, Repeat),
    /// The checkpoint of a long point, with its data from this position on.
    Part(&'a RecoveryPoint, Repeat, usize),
    Complete(&'a StoredResponse, Duration),
    Release(Duration),
}

impl Write<'_> {
    pub(crate) fn statement(self) -> Statement {
        match self {
            Self::Renew(_) => Statement::Renew,
            Self::Checkpoint(..) => Statement::Checkpoint,
            Self::Part(..) => Statement::CheckpointParts,
            Self::Complete(..) => Statement::Complete,
            Self::Release(_) => Statement::Release,
        }
    }

    fn kind(self) -> Kind {
        match self {
            Self::Renew(_) => Kind::Renew,
            Self::Checkpoint(point, _) if !point.needs_sync() => Kind::UnsyncedCheckpoint,
            Self::Checkpoint(..) | Self::Part(..) => Kind::Checkpoint,
            Self::Complete(..) => Kind::Complete,
            Self::Release(_) => Kind::Release,
        }
    }

    pub(crate) fn bind<Q: Bind>(self, query: Q, claim: &Claim, settings: &Settings) -> Q {
        let lease = if let Self::Renew(lease) = self { (!lease.is_zero()).then_some(lease) } else { None };
        let query = fenced(query, claim.id(), claim.fence(), &settings.lock_timeout_for(lease));
        match self {
            Self::Renew(span) | Self::Release(span) => query.bind(micros(span)),
            Self::Checkpoint(point, repeat) => bind_checkpoint(query, point, point.data(), repeat),
            Self::Part(point, repeat, start) => {
                let split = Split::of(point, claim, start);
                bind_checkpoint(query, point, &split.head, repeat).bind(&*split.part).bind(&split.after)
            }
            Self::Complete(response, retention) => query
                .bind(i16::try_from(response.status()).unwrap_or(i16::MAX))
                .bind(response.encode_headers().to_vec())
                .bind(&response.body()[..])
                .bind(micros(retention)),
        }
    }

    /// Like [`bind`](Self::bind), and adds the parameters that only the statements of `sql/fast.rs` take.
    /// `deferred` has results of effects that a completion writes together with the response.
    pub(crate) fn bind_fast<'q>(
        self,
        query: Bound<'q>,
        claim: &Claim,
        settings: &Settings,
        deferred: Option<&RecoveryPoint>,
    ) -> Bound<'q> {
        let query = self.bind(query, claim, settings);
        match self {
            Self::Checkpoint(point, _) => query.bind(point.needs_sync()),
            Self::Complete(..) => query
                .bind(deferred.map(|point| bigint(point.checkpoint())))
                .bind(deferred.map(RecoveryPoint::name))
                .bind(deferred.map(|point| &point.data()[..])),
            Self::Renew(_) | Self::Part(..) | Self::Release(_) => query,
        }
    }
}

/// Binds the key and the fence of a write, `$1` to `$4`, and the lock timeout, `$5`.
pub(crate) fn fenced<Q: Bind>(query: Q, id: &KeyId, fence: Fence, lock_timeout: &str) -> Q {
    query
        .bind(id.scope().as_str().to_owned())
        .bind(id.key().as_str().to_owned())
        .bind(Uuid::from_bytes(fence.operation.to_bytes()))
        .bind(bigint(fence.token))
        .bind(lock_timeout.to_owned())
}

/// Binds the values of a checkpoint, `$6` to `$10`.
fn bind_checkpoint<Q: Bind>(query: Q, point: &RecoveryPoint, data: &[u8], repeat: Repeat) -> Q {
    let (name, window) = repetition(repeat);
    query.bind(bigint(point.checkpoint())).bind(point.name()).bind(data).bind(name).bind(micros(window))
}

/// Sends fenced writes: on a connection of the store, or in an open transaction of any driver.
pub(crate) trait Writer: Send {
    /// Returns `false` if nothing was written because a part of a long point does not follow the last one.
    fn write(&mut self, write: Write<'_>) -> impl Future<Output = Result<bool, StoreError>> + Send;

    /// Tries the writes in order until one is written. A write is refused if its part of a long recovery
    /// point does not follow the stored parts, which cannot happen to the last write.
    fn write_first(&mut self, writes: &[Write<'_>]) -> impl Future<Output = Result<(), StoreError>> + Send {
        async move {
            for &write in writes {
                if self.write(write).await? {
                    return Ok(());
                }
            }
            Err(StoreError::new(StoreErrorKind::Corrupt, "checkpoint"))
        }
    }
}

/// Reads the verdict on a write in a transaction, whose fence has locked the record.
pub(crate) fn is_written(verdict: Option<&str>) -> Result<bool, StoreError> {
    match verdict {
        Some(verdict @ ("written" | "gap")) => Ok(verdict == "written"),
        _ => Err(StoreError::new(StoreErrorKind::ClaimLost, "commit")),
    }
}

/// Each write is its own transaction.
impl Writer for (&PostgresStore, &Claim) {
    async fn write(&mut self, write: Write<'_>) -> Result<bool, StoreError> {
        let (store, claim) = *self;
        let bind = |query: Bound<'static>| write.bind_fast(query, claim, &store.settings, None);
        store.verdict(write.kind(), write.statement(), bind).await
    }
}

impl PostgresStore {
    /// Returns the alternative writes of a checkpoint. For a long recovery point, the first appends only the
    /// new bytes. The second writes the point from its beginning, and is sent only if the new bytes do not
    /// follow the stored parts (the verdict `gap`).
    pub(crate) async fn checkpoints<'a>(
        &self,
        point: &'a RecoveryPoint,
        repeat: Repeat,
    ) -> Result<Vec<Write<'a>>, StoreError> {
        if !self.splits(Kind::Checkpoint, point).await? {
            return Ok(vec![Write::Checkpoint(point, repeat)]);
        }
        Ok([point.stable().start, 0].map(|start| Write::Part(point, repeat, start)).into())
    }

    pub(super) async fn write(&self, claim: &Claim, writes: &[Write<'_>]) -> Result<(), StoreError> {
        (self, claim).write_first(writes).await
    }

    /// Sends a write and turns its verdict into a result. No row means that the fence is not current. Returns
    /// `false` if nothing was written because a part of a long point does not follow the last one.
    pub(super) async fn verdict<'q>(
        &self,
        kind: Kind,
        statement: Statement,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<bool, StoreError> {
        let (call, operation) = (self.call(kind), kind.label());
        for _ in 0..ATTEMPTS {
            let rows = call.fetch(statement, &bind).await?;
            let Some(row) = rows.first() else {
                return Err(StoreError::new(StoreErrorKind::ClaimLost, operation));
            };
            match (kind, Columns::of(row, operation).value::<&str>("verdict")?) {
                (_, "written" | "same") | (Kind::Complete, "completed") | (Kind::Release, "failed") => {
                    return Ok(true);
                }
                (_, "gap") => return Ok(false),
                (_, "too_late") => return Err(StoreError::new(StoreErrorKind::TooLate, operation)),
                (_, "used") => {
                    return Err(StoreError::new(StoreErrorKind::Invalid, operation)
                        .because("the checkpoint's number is already used"));
                }
                (_, "open") => {
                    return Err(StoreError::new(StoreErrorKind::Invalid, operation)
                        .because("an effect has no recorded result"));
                }
                (_, "lost" | "completed" | "failed") => {
                    return Err(StoreError::new(StoreErrorKind::ClaimLost, operation));
                }
                // The row changed while the statement waited for it.
                (_, "in_progress") => tokio::task::yield_now().await,
                _ => return Err(Columns::of(row, operation).corrupt("the record's state is unknown")),
            }
        }
        Err(StoreError::new(StoreErrorKind::Unavailable, operation)
            .because("the record changed in every attempt"))
    }
}
