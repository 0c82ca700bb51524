//! `KeyStore` for Postgres.

use std::time::Duration;

use async_trait::async_trait;
use idem_core::{
    KeyStore, StoredResponse,
    error::{StoreError, StoreErrorKind},
    store::{
        Claim, ClaimOutcome, ClaimRequest, RecoveryPoint, Repeat,
        state::{check_claim, check_renewal, check_span},
    },
};
use sqlx::SqlStr;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    connection::{ATTEMPTS, Bind, Bound, Call, Columns, Turn, bigint, micros},
    keys::{
        claim,
        group::{End, Mark, Seek, repetition},
        parts::Split,
    },
    store::PostgresStore,
};

impl PostgresStore {
    /// Sends a fenced write and turns its verdict into a result. No row means that the fence is not current.
    pub(crate) async fn write<'q>(
        &self,
        operation: &'static str,
        sql: &SqlStr,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<(), StoreError> {
        if self.try_write(operation, sql, bind).await? {
            return Ok(());
        }
        Err(StoreError::new(StoreErrorKind::Corrupt, operation))
    }

    /// Returns `false` if nothing was written because a part of a long point does not follow the last one.
    async fn try_write<'q>(
        &self,
        operation: &'static str,
        sql: &SqlStr,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<bool, StoreError> {
        let call = Call::start(self, operation);
        for _ in 0..ATTEMPTS {
            let rows = call.answer(sql, &bind).await?;
            let Some(row) = rows.first() else {
                return Err(StoreError::new(StoreErrorKind::ClaimLost, operation));
            };
            match (operation, Columns::of(row, operation).value::<&str>("verdict")?) {
                (_, "written" | "same") | ("complete", "completed") | ("release", "failed") => {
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

/// Binds the key and the fence of a write, `$1` to `$4`, and the lock timeout, `$5`.
pub(crate) fn fenced<Q: Bind>(query: Q, claim: &Claim, lock_timeout: &str) -> Q {
    query
        .bind(claim.id().scope().as_str().to_owned())
        .bind(claim.id().key().as_str().to_owned())
        .bind(Uuid::from_bytes(claim.fence().operation.to_bytes()))
        .bind(bigint(claim.fence().token))
        .bind(lock_timeout.to_owned())
}

/// Binds the values of a checkpoint, `$6` to `$10`.
pub(crate) fn checkpointed<Q: Bind>(query: Q, point: &RecoveryPoint, data: &[u8], repeat: Repeat) -> Q {
    let (name, window) = repetition(repeat);
    query
        .bind(bigint(point.checkpoint()))
        .bind(point.name().to_owned())
        .bind(data)
        .bind(name)
        .bind(micros(window))
}

/// Binds the answer and its retention, `$6` to `$9`.
pub(crate) fn completed<Q: Bind>(query: Q, response: &StoredResponse, retention: Duration) -> Q {
    query
        .bind(i16::try_from(response.status()).unwrap_or(i16::MAX))
        .bind(response.encode_headers().to_vec())
        .bind(response.body().to_vec())
        .bind(micros(retention))
}

#[async_trait]
impl KeyStore for PostgresStore {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        check_claim(request)?;
        let since = Instant::now();
        if !self.sessions.gate().is_open()
            && let Some(outcome) = Box::pin(claim::at_gate(self, request)).await?
        {
            return Ok(outcome);
        }
        let turn = if self.sessions.prefer_groups() { Turn::Ungrouped } else { Turn::Claim };
        let alone = || async { claim::claim(self, request, turn, since).await.map(Some) };
        let row = || Seek::new(request, true).with(claim::FirstMark::of(self, request));
        let outcome = self.groups_of(&request.id).claims.send("claim", row, alone).await?;
        outcome.ok_or_else(|| StoreError::new(StoreErrorKind::Corrupt, "claim"))
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        check_claim(request)?;
        self.groups_of(&request.id)
            .looks
            .send("look", || Seek::new(request, false), || claim::look(self, request))
            .await
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        check_renewal(lease)?;
        let wait = self.settings.lock_timeout_for((!lease.is_zero()).then_some(lease));
        self.write("renew", &self.sql.renew, |query| fenced(query, claim, &wait).bind(micros(lease))).await
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        if let Repeat::Until(window) = repeat {
            check_span("checkpoint", "window", window)?;
        }
        let wait = self.settings.lock_timeout_for(None);
        if self.splits("checkpoint", point).await? {
            for start in Split::starts(point) {
                let split = Split::of(point, claim, start);
                let bind = |query| split.bind(fenced(query, claim, &wait), point, repeat);
                if Box::pin(self.try_write("checkpoint", &self.parts.sql.checkpoint, bind)).await? {
                    return Ok(());
                }
            }
        }
        let alone = || {
            self.write("checkpoint", &self.sql.checkpoint, |query| {
                checkpointed(fenced(query, claim, &wait), point, point.data(), repeat)
            })
        };
        // The time of a repeated mark is judged on the locked row.
        if repeat == Repeat::Again {
            return Box::pin(alone()).await;
        }
        self.groups_of(claim.id()).marks.send("checkpoint", || Mark::new(claim, point, repeat), alone).await
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        check_span("complete", "retention", retention)?;
        let wait = self.settings.lock_timeout_for(None);
        let alone = || {
            self.write("complete", &self.sql.complete, |query| {
                completed(fenced(query, claim, &wait), response, retention)
            })
        };
        self.groups_of(claim.id()).ends.send("complete", || End::new(claim, response, retention), alone).await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        check_span("release", "retention", retention)?;
        let wait = self.settings.lock_timeout_for(None);
        self.write("release", &self.sql.release, |query| fenced(query, claim, &wait).bind(micros(retention)))
            .await
    }

    async fn ended(&self, _claim: &Claim) {}

    fn max_recovery_data(&self) -> usize {
        self.parts.max_data()
    }

    fn takes_marks(&self) -> bool {
        true
    }

    fn identity(&self) -> Option<String> {
        let to = self.pool.connect_options();
        let host = to.get_socket().map_or(to.get_host().into(), |socket| socket.to_string_lossy());
        let database = to.get_database().unwrap_or(to.get_username());
        Some(format!("postgres {host}:{}/{database} {}", to.get_port(), self.settings.qualified()))
    }
}
