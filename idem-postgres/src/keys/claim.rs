//! The claim. One statement decides most claims. For the others, a second statement writes the row that the
//! first one found.
//!
//! The `mark` of a claim is a start record that is committed together with it.

use std::time::Duration;

use idem_core::{
    Fingerprint,
    error::{StoreError, StoreErrorKind},
    store::{ClaimOutcome, ClaimRequest, Fence, Origin, StoredRequest},
};
use sqlx::postgres::PgRow;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    connection::{ATTEMPTS, Bound, Call, Columns, Failure, Kind, Priority, bigint, micros},
    keys::transaction::FencedTx,
    row::claim::{Found, StartRecord, Write, is_resumed, judge},
    sql::Statement,
    store::PostgresStore,
};

/// The retry delay for a caller while another caller takes the key over.
const TAKEN_RETRY_AFTER: Duration = Duration::from_secs(1);

/// Sends a claim without a batch.
pub(crate) async fn claim(
    store: &PostgresStore,
    request: &ClaimRequest,
    priority: Priority,
    since: Instant,
) -> Result<ClaimOutcome, StoreError> {
    let (call, values) = (store.call(Kind::Claim).with_priority(priority, since), Values::of(store, request));
    let (name, start_record) = (request.id.name(), StartRecord::of(&store.connections, request));
    let bind = |query| {
        values
            .bind_stored_request(values.bind_claim(query))
            .bind(&name)
            .bind(start_record.name())
            .bind(start_record.data())
            .bind(start_record.window)
    };
    for attempt in 1..=ATTEMPTS {
        let found = match call.send(Statement::Claim, bind).await {
            Ok(rows) => read_found(&rows, request)?,
            Err(failure) if failure.is_transient() => Found::Again,
            Err(failure) if failure.is_unique_violation() && attempt < ATTEMPTS => Found::Again,
            // Another insert of this key or a long transaction on its row is under way. Read the row without
            // waiting.
            Err(Failure::Locked(error)) => match read_found(&values.look(&call).await?, request)? {
                Found::Outcome(outcome) => Found::Outcome(outcome),
                Found::Write(..) | Found::Again => return Err(Failure::Locked(error).into_error("claim")),
            },
            Err(failure) => return Err(failure.into_error("claim")),
        };
        let outcome = match found {
            Found::Outcome(outcome) => Some(outcome),
            Found::Write(write, seen) => values.write(store, &call, write, seen).await?,
            Found::Again => None,
        };
        match outcome {
            Some(outcome) => return Ok(outcome),
            None => tokio::task::yield_now().await,
        }
    }
    Err(StoreError::new(StoreErrorKind::Unavailable, "claim").because("the record changed in every attempt"))
}

/// Handles a claim while backpressure or a circuit breaker holds claims back. Returns the outcome of a claim
/// that starts no run, such as a replay, or `None` once a run may start.
pub(crate) async fn under_overload(
    store: &PostgresStore,
    request: &ClaimRequest,
    since: Instant,
) -> Result<Option<ClaimOutcome>, StoreError> {
    let rows = Values::of(store, request).look(&store.call(Kind::Claim)).await?;
    match read_found(&rows, request)? {
        Found::Outcome(outcome) => Ok(Some(outcome)),
        Found::Write(Write::Reissue, _) => {
            claim(store, request, Priority::Completion, Instant::now()).await.map(Some)
        }
        Found::Write(..) | Found::Again => {
            let refused = |why| StoreError::new(StoreErrorKind::Unavailable, "claim").because(why);
            // A resumed operation skips this admission, because it may have charged already, and because its
            // transaction shows whether its scope and route work again.
            if !rows.first().is_some_and(is_resumed) {
                let deadline = since + store.connections.queue_timeout(Priority::NewClaim);
                store.connections.overload().admit(request, deadline).await.map_err(refused)?;
            }
            store
                .connections
                .overload()
                .store_breaker
                .admit(Box::pin(FencedTx::probe(store)))
                .await
                .map(|()| None)
                .map_err(|failure| {
                    refused("no transaction can begin on the pool, so no operation is started")
                        .with_source(failure.into_error("begin"))
                })
        }
    }
}

/// Returns the outcome that a claim would get, or `None` if the claim would write. The read is sent without a
/// batch.
pub(crate) async fn look(
    store: &PostgresStore,
    request: &ClaimRequest,
) -> Result<Option<ClaimOutcome>, StoreError> {
    let rows = Values::of(store, request).look(&store.call(Kind::Look)).await?;
    Ok(match read_found(&rows, request)? {
        Found::Outcome(outcome) => Some(outcome),
        Found::Write(..) | Found::Again => None,
    })
}

/// Decodes the result of the first statement. Without a row, the claim has to start again.
fn read_found(rows: &[PgRow], request: &ClaimRequest) -> Result<Found, StoreError> {
    rows.first()
        .map_or(Ok(Found::Again), |row| judge(row, &request.id, request.mark.as_ref().map(|it| &it.0)))
}

/// The values that the statements of a claim bind.
struct Values<'a> {
    request: &'a ClaimRequest,
    fingerprints: Vec<[u8; 33]>,
    lock_timeout: String,
}

impl<'a> Values<'a> {
    fn of(store: &PostgresStore, request: &'a ClaimRequest) -> Self {
        let fingerprints = request.fingerprints.iter().map(Fingerprint::to_bytes).collect();
        Self { request, fingerprints, lock_timeout: store.settings.lock_timeout_for(Some(request.lease)) }
    }

    fn bind_key_and_attempt<'q>(&self, query: Bound<'q>) -> Bound<'q> {
        let ClaimRequest { id, attempt, .. } = self.request;
        query.bind(id.scope().as_str()).bind(id.key().as_str()).bind(Uuid::from_bytes(attempt.to_bytes()))
    }

    /// Binds `$1` to `$8`, which the statements `Claim` and `Look` share.
    fn bind_claim<'q>(&self, query: Bound<'q>) -> Bound<'q> {
        let ClaimRequest { fingerprints, lease, retention, .. } = self.request;
        let query =
            self.bind_key_and_attempt(query).bind(fingerprints.current().to_bytes()).bind(&self.fingerprints);
        query.bind(micros(*lease)).bind(micros(*retention)).bind(&self.lock_timeout)
    }

    /// Binds the stored request, for statements that begin an operation.
    fn bind_stored_request<'q>(&self, query: Bound<'q>) -> Bound<'q> {
        let stored_request = self.request.request.as_ref();
        query
            .bind(stored_request.map(StoredRequest::route))
            .bind(stored_request.map(|stored_request| &stored_request.data()[..]))
    }

    /// Reads and classifies the record, without a write and without a wait for its lock.
    async fn look(&self, call: &Call<'_>) -> Result<Vec<PgRow>, StoreError> {
        call.fetch(Statement::Look, |query| self.bind_claim(query)).await
    }

    /// Writes the row if it still has the fence that was seen. Returns `None` if the row has changed.
    async fn write(
        &self,
        store: &PostgresStore,
        call: &Call<'_>,
        write: Write,
        seen: Fence,
    ) -> Result<Option<ClaimOutcome>, StoreError> {
        let ClaimRequest { id, fingerprints, lease, retention, .. } = self.request;
        let statement = match write {
            Write::Wipe => Statement::Wipe,
            Write::Reissue => Statement::Reissue,
            Write::Take => Statement::Take,
        };
        let sent = call
            .send(statement, |query| {
                let query = self.bind_key_and_attempt(query);
                let query = match write {
                    Write::Wipe => query
                        .bind(fingerprints.current().to_bytes())
                        .bind(micros(*lease))
                        .bind(micros(*retention)),
                    Write::Reissue | Write::Take => query.bind(&self.fingerprints).bind(micros(*lease)),
                };
                let query = query
                    .bind(&self.lock_timeout)
                    .bind(Uuid::from_bytes(seen.operation.to_bytes()))
                    .bind(bigint(seen.token));
                match write {
                    Write::Wipe => self.bind_stored_request(query),
                    Write::Reissue | Write::Take => query,
                }
            })
            .await;
        let rows = match (sent, write) {
            (Ok(rows), _) => rows,
            (Err(failure), _) if failure.is_transient() => return Ok(None),
            (Err(Failure::Locked(_)), Write::Take) => {
                return Ok(Some(ClaimOutcome::InProgress { retry_after: TAKEN_RETRY_AFTER }));
            }
            (Err(failure), _) => return Err(failure.into_error("claim")),
        };
        let Some(row) = rows.first() else { return Ok(None) };
        let columns = Columns::of(row, "claim");
        let claim = match write {
            Write::Wipe => columns.fresh_claim(id, Origin::Expired)?,
            Write::Reissue => columns.claim(id, Origin::Reissued)?,
            Write::Take => {
                let origin = if columns.value::<&str>("was")? == "failed" {
                    Origin::Retried
                } else {
                    Origin::TakenOver
                };
                columns.claim(id, origin)?
            }
        };
        Ok(store.whole_claim(claim).await?.map(ClaimOutcome::Claimed))
    }
}
