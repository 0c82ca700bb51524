//! The claim. One statement answers most callers. For the others, a second one writes the row that the first one found.

use std::time::Duration;

use idem_core::{
    error::{StoreError, StoreErrorKind},
    store::{ClaimOutcome, ClaimRequest, Fence, Origin},
};
use sqlx::postgres::PgRow;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    connection::{ATTEMPTS, Bound, Call, Columns, Failure, Kind, Turn, bigint, micros},
    keys::transaction::Open,
    row::claim::{FirstMark, Found, Write, judge},
    sql::Statement,
    store::PostgresStore,
};

/// The retry delay for a caller while another caller takes the key over.
const TAKEN_RETRY_AFTER: Duration = Duration::from_secs(1);

/// Sends a claim without a group.
pub(crate) async fn claim(
    store: &PostgresStore,
    request: &ClaimRequest,
    turn: Turn,
    since: Instant,
) -> Result<ClaimOutcome, StoreError> {
    let (call, bound) = (store.call(Kind::Claim).in_turn(turn, since), Values::of(store, request));
    let (name, mark) = (request.id.name(), FirstMark::of(&store.sessions, request));
    let bind = |query| {
        bound.asked(bound.first(query)).bind(&name).bind(mark.name()).bind(mark.data()).bind(mark.window)
    };
    for _ in 0..ATTEMPTS {
        let judged = match call.send(Statement::Claim, bind).await {
            Ok(rows) => first(&rows, request)?,
            Err(failure) if failure.is_passing() => Found::Again,
            // Another insert of this key or a long transaction on its row is under way. Read the row without waiting.
            Err(Failure::Locked(error)) => match first(&bound.look(&call).await?, request)? {
                Found::Answer(outcome) => Found::Answer(outcome),
                Found::Write(..) | Found::Again => return Err(Failure::Locked(error).into_error("claim")),
            },
            Err(failure) => return Err(failure.into_error("claim")),
        };
        let outcome = match judged {
            Found::Answer(outcome) => Some(outcome),
            Found::Write(write, seen) => bound.write(store, &call, write, seen, request).await?,
            Found::Again => None,
        };
        match outcome {
            Some(outcome) => return Ok(outcome),
            None => tokio::task::yield_now().await,
        }
    }
    Err(StoreError::new(StoreErrorKind::Unavailable, "claim").because("the record changed in every attempt"))
}

/// While transactions cannot begin, answers a claim that starts no run. Returns `None` if a run may start.
pub(crate) async fn at_gate(
    store: &PostgresStore,
    request: &ClaimRequest,
) -> Result<Option<ClaimOutcome>, StoreError> {
    let rows = Values::of(store, request).look(&store.call(Kind::Claim)).await?;
    match first(&rows, request)? {
        Found::Answer(outcome) => Ok(Some(outcome)),
        Found::Write(Write::Reissue, _) => claim(store, request, Turn::End, Instant::now()).await.map(Some),
        Found::Write(..) | Found::Again => match store.sessions.gate().pass(Open::trial(store)).await {
            Ok(()) => Ok(None),
            Err(failure) => Err(StoreError::new(StoreErrorKind::Unavailable, "claim")
                .because("no transaction can begin on the pool, so no operation is started")
                .with_source(failure.into_error("begin"))),
        },
    }
}

/// Returns the answer that a claim would get, or `None` if the claim would write. Sends a look without a group.
pub(crate) async fn look(
    store: &PostgresStore,
    request: &ClaimRequest,
) -> Result<Option<ClaimOutcome>, StoreError> {
    let rows = Values::of(store, request).look(&store.call(Kind::Look)).await?;
    Ok(match first(&rows, request)? {
        Found::Answer(outcome) => Some(outcome),
        Found::Write(..) | Found::Again => None,
    })
}

fn first(rows: &[PgRow], request: &ClaimRequest) -> Result<Found, StoreError> {
    rows.first()
        .map_or(Ok(Found::Again), |row| judge(row, &request.id, request.mark.as_ref().map(|it| &it.0)))
}

/// The values that the statements of a claim bind.
struct Values {
    scope: String,
    key: String,
    attempt: Uuid,
    current: Vec<u8>,
    fingerprints: Vec<Vec<u8>>,
    lease: i64,
    retention: i64,
    lock_timeout: String,
    route: Option<String>,
    data: Option<Vec<u8>>,
}

impl Values {
    fn of(store: &PostgresStore, request: &ClaimRequest) -> Self {
        Self {
            scope: request.id.scope().as_str().to_owned(),
            key: request.id.key().as_str().to_owned(),
            attempt: Uuid::from_bytes(request.attempt.to_bytes()),
            current: request.fingerprints.current().to_bytes().into(),
            fingerprints: request
                .fingerprints
                .iter()
                .map(|fingerprint| fingerprint.to_bytes().into())
                .collect(),
            lease: micros(request.lease),
            retention: micros(request.retention),
            lock_timeout: store.settings.lock_timeout_for(Some(request.lease)),
            route: request.request.as_ref().map(|asked| asked.route().to_owned()),
            data: request.request.as_ref().map(|asked| asked.data().to_vec()),
        }
    }

    fn named<'q>(&'q self, query: Bound<'q>) -> Bound<'q> {
        query.bind(&self.scope).bind(&self.key).bind(self.attempt)
    }

    fn first<'q>(&'q self, query: Bound<'q>) -> Bound<'q> {
        self.named(query)
            .bind(&self.current)
            .bind(&self.fingerprints)
            .bind(self.lease)
            .bind(self.retention)
            .bind(&self.lock_timeout)
    }

    /// Binds the stored request, for statements that begin an operation.
    fn asked<'q>(&'q self, query: Bound<'q>) -> Bound<'q> {
        query.bind(&self.route).bind(&self.data)
    }

    async fn look(&self, call: &Call<'_>) -> Result<Vec<PgRow>, StoreError> {
        call.answer(Statement::Look, |query| self.first(query)).await
    }

    /// Writes the row if it still has the fence that was seen. Returns `None` if the row has changed.
    async fn write(
        &self,
        store: &PostgresStore,
        call: &Call<'_>,
        write: Write,
        seen: Fence,
        request: &ClaimRequest,
    ) -> Result<Option<ClaimOutcome>, StoreError> {
        let statement = match write {
            Write::Wipe => Statement::Wipe,
            Write::Reissue => Statement::Reissue,
            Write::Take => Statement::Take,
        };
        let sent = call
            .send(statement, |query| {
                let query = self.named(query);
                let query = match write {
                    Write::Wipe => query.bind(&self.current).bind(self.lease).bind(self.retention),
                    Write::Reissue | Write::Take => query.bind(&self.fingerprints).bind(self.lease),
                };
                let query = query
                    .bind(&self.lock_timeout)
                    .bind(Uuid::from_bytes(seen.operation.to_bytes()))
                    .bind(bigint(seen.token));
                match write {
                    Write::Wipe => self.asked(query),
                    Write::Reissue | Write::Take => query,
                }
            })
            .await;
        let rows = match (sent, write) {
            (Ok(rows), _) => rows,
            (Err(failure), _) if failure.is_passing() => return Ok(None),
            (Err(Failure::Locked(_)), Write::Take) => {
                return Ok(Some(ClaimOutcome::InProgress { retry_after: TAKEN_RETRY_AFTER }));
            }
            (Err(failure), _) => return Err(failure.into_error("claim")),
        };
        let Some(row) = rows.first() else { return Ok(None) };
        let columns = Columns::of(row, "claim");
        let claim = match write {
            Write::Wipe => columns.fresh_claim(&request.id, Origin::Expired)?,
            Write::Reissue => columns.claim(&request.id, Origin::Reissued)?,
            Write::Take => {
                let origin = if columns.value::<&str>("was")? == "failed" {
                    Origin::Retried
                } else {
                    Origin::TakenOver
                };
                columns.claim(&request.id, origin)?
            }
        };
        Ok(store.whole_claim(claim).await?.map(ClaimOutcome::Claimed))
    }
}
