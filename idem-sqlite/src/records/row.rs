//! Converts between records and rows.
//!
//! Suppose an operation pays 1,000 sellers, and commits its journal after each payment. The journal is the
//! data of the record's *recovery point*. If the row held all of it, each checkpoint would write the earlier
//! payments again. So the start of a long journal, which no longer changes, is appended as *parts* to the
//! table `idempotency_key_part`, and the row keeps only the rest. `Stored::split` writes the parts, and
//! `Stored::whole` joins them again.

use idem_core::{
    Fingerprint, KeyId, Scope, StoredResponse,
    admin::{Decided, Decision, LoggedDecision},
    store::{AttemptId, OperationId, Record, RecoveryPoint, RepeatUntil, State, StoredRequest},
};
use sqlx::{Row as _, SqliteConnection, sqlite::SqliteRow};

use crate::connection::{
    Bound,
    clock::{stored, time},
    error::Failure,
};

/// The columns that a write may change, in the order of [`Stored::bind`].
pub(crate) const COLUMNS: &str = "operation, attempt, token, fingerprint, version, checkpoint, claimed_at, lease_until, repeat_until, \
     created_at, ended_at, expires_at, status, recovery_point, recovery_offset, request_route, response_code, \
     recovery_data, request_data, response_headers, response_body";

/// The number of values that [`Stored::bind`] binds.
pub(crate) const VALUES: usize = 24;

const NEVER: i64 = -1;

/// A record as its row has it. The first `offset` bytes of its recovery point are in the table of parts.
pub(crate) struct Stored {
    pub(crate) record: Record,
    pub(crate) offset: usize,
}

pub(crate) fn id(row: &SqliteRow) -> Result<KeyId, Failure> {
    let scope = valid("scope", Scope::new(row.try_get::<&str, _>("scope")?))?;
    Ok(KeyId::new(scope, valid("key", row.try_get::<&str, _>("key")?.parse())?))
}

pub(crate) fn array<const N: usize>(row: &SqliteRow, column: &str) -> Result<[u8; N], Failure> {
    valid(column, row.try_get::<&[u8], _>(column)?.try_into())
}

pub(crate) fn valid<T, E>(column: &str, value: Result<T, E>) -> Result<T, Failure> {
    value.map_err(|_| Failure::column(column))
}

pub(crate) fn decision(row: &SqliteRow) -> Result<LoggedDecision, Failure> {
    let name = Decision::parse_name(row.try_get("decision")?);
    Ok(LoggedDecision {
        operation: OperationId::from_bytes(array(row, "operation")?),
        decision: name.ok_or_else(|| Failure::column("decision"))?,
        decided: decided(row)?,
        at: time(row.try_get("decided_at")?),
    })
}

pub(crate) fn decided(row: &SqliteRow) -> Result<Decided, Failure> {
    let text = |column: &str| row.try_get::<&str, _>(column);
    valid("decided_by or reason", Decided::new(text("decided_by")?, text("reason")?))
}

/// Reads the decisions about a key, the oldest first.
pub(crate) async fn decisions(id: &KeyId, tx: &mut SqliteConnection) -> Result<Vec<LoggedDecision>, Failure> {
    let query =
        sqlx::query("SELECT * FROM idempotency_key_decision WHERE scope = $1 AND key = $2 ORDER BY id");
    query
        .bind(id.scope().as_str())
        .bind(id.key().as_str())
        .fetch_all(tx)
        .await?
        .iter()
        .map(decision)
        .collect()
}

pub(crate) fn number(value: impl TryInto<i64>) -> i64 {
    value.try_into().unwrap_or(i64::MAX)
}

impl Stored {
    pub(crate) fn of(id: KeyId, row: &SqliteRow) -> Result<Self, Failure> {
        // sqlx would read NULL as zero, or as no bytes.
        let bytes =
            |column: &str| row.try_get::<Option<Vec<u8>>, _>(column)?.ok_or_else(|| Failure::column(column));
        let at = |column: &str| row.try_get(column).map(time);
        let text = |column: &str| row.try_get::<Option<&str>, _>(column);
        let state = match (text("status")?, row.try_get::<Option<i64>, _>("ended_at")?.map(time)) {
            (Some("in_progress"), None) => State::InProgress,
            (Some("failed"), Some(ended_at)) => State::Failed { ended_at },
            (Some("completed"), Some(ended_at)) => {
                let (headers, body) = (bytes("response_headers")?, bytes("response_body")?);
                let response = StoredResponse::from_columns(row.try_get("response_code")?, headers, body);
                State::Completed { response: valid("response_code or response_headers", response)?, ended_at }
            }
            _ => return Err(Failure::column("status")),
        };
        let checkpoint = row.try_get("checkpoint")?;
        let point =
            |name| valid("recovery_point", RecoveryPoint::long(checkpoint, name, bytes("recovery_data")?));
        let request = |route| valid("request_route", StoredRequest::new(route, bytes("request_data")?));
        let record = Record {
            id,
            operation: OperationId::from_bytes(array(row, "operation")?),
            attempt: AttemptId::from_bytes(array(row, "attempt")?),
            token: row.try_get("token")?,
            fingerprint: Fingerprint::from_bytes(array(row, "fingerprint")?),
            state,
            version: row.try_get("version")?,
            checkpoint,
            claimed_at: at("claimed_at")?,
            lease_until: at("lease_until")?,
            repeat_until: match row.try_get("repeat_until")? {
                None => RepeatUntil::Always,
                Some(NEVER) => RepeatUntil::Never,
                Some(end) => RepeatUntil::At(time(end)),
            },
            point: text("recovery_point")?.map(point).transpose()?,
            request: text("request_route")?.map(request).transpose()?,
            created_at: at("created_at")?,
            expires_at: at("expires_at")?,
        };
        Ok(Self { record, offset: row.try_get::<u32, _>("recovery_offset")? as usize })
    }

    /// Binds scope, key, name and [`COLUMNS`].
    pub(crate) fn bind(&self, query: Bound) -> Bound {
        let record = &self.record;
        let (point, request) = (record.point.as_ref(), record.request.as_ref());
        let response = match &record.state {
            State::Completed { response, .. } => Some(response),
            State::InProgress | State::Failed { .. } => None,
        };
        query
            .bind(record.id.scope().as_str())
            .bind(record.id.key().as_str())
            .bind(record.id.name())
            .bind(&record.operation.to_bytes()[..])
            .bind(&record.attempt.to_bytes()[..])
            .bind(number(record.token))
            .bind(&record.fingerprint.to_bytes()[..])
            .bind(number(record.version))
            .bind(number(record.checkpoint))
            .bind(stored(record.claimed_at))
            .bind(stored(record.lease_until))
            .bind(match record.repeat_until {
                RepeatUntil::Always => None,
                RepeatUntil::Never => Some(NEVER),
                RepeatUntil::At(end) => Some(stored(end)),
            })
            .bind(stored(record.created_at))
            .bind(record.state.ended_at().map(stored))
            .bind(stored(record.expires_at))
            .bind(record.state.name())
            .bind(point.map(RecoveryPoint::name))
            .bind(number(self.offset))
            .bind(request.map(StoredRequest::route))
            .bind(response.map(StoredResponse::status))
            .bind(point.map(|it| &it.data()[..]))
            .bind(request.map(|it| &it.data()[..]))
            .bind(response.map(|it| it.encode_headers().to_vec()))
            .bind(response.map(|it| &it.body()[..]))
    }

    /// Returns the record with all data of its recovery point. The inner error means that the record is
    /// damaged.
    pub(crate) async fn whole(&self, tx: &mut SqliteConnection) -> sqlx::Result<Result<Record, Failure>> {
        let record = self.record.clone();
        let Some(tail) = self.record.point.as_ref().filter(|_| self.offset > 0) else {
            return Ok(Ok(record));
        };
        let parts =
            sqlx::query_scalar("SELECT data FROM idempotency_key_part WHERE operation = $1 ORDER BY start");
        let parts: Vec<Vec<u8>> = parts.bind(&record.operation.to_bytes()[..]).fetch_all(tx).await?;
        let mut data = parts.concat();
        if data.len() != self.offset {
            return Ok(Err(Failure::column("recovery_offset")));
        }
        data.extend_from_slice(tail.data());
        let point = valid("recovery_data", RecoveryPoint::long(tail.checkpoint(), tail.name(), data));
        Ok(point.map(|point| Record { point: Some(point), ..record }))
    }

    /// Writes the parts of the record that replaces `old`, and returns what belongs into its row.
    pub(crate) async fn split(
        mut record: Record,
        old: Option<&Self>,
        tx: &mut SqliteConnection,
    ) -> Result<Self, Failure> {
        let mut stable = record.point.as_ref().map_or(0..0, RecoveryPoint::stable);
        if stable.start > old.map_or(0, |old| old.offset) {
            stable.start = 0;
        }
        if let Some(old) = old {
            let point_identity = |it: &Record| (it.operation, it.checkpoint, it.point.is_some());
            if point_identity(&old.record) == point_identity(&record) {
                record.point.clone_from(&old.record.point);
                return Ok(Self { record, offset: old.offset });
            }
            if old.offset > stable.start {
                let delete =
                    sqlx::query("DELETE FROM idempotency_key_part WHERE operation = $1 AND start >= $2");
                delete
                    .bind(&old.record.operation.to_bytes()[..])
                    .bind(number(stable.start))
                    .execute(&mut *tx)
                    .await?;
            }
        }
        if let Some(point) = record.point.as_mut().filter(|_| stable.end > 0) {
            let mut tail = point.data_from(stable.start);
            let part = tail.split_to(stable.len());
            if !part.is_empty() {
                let insert = sqlx::query("INSERT INTO idempotency_key_part VALUES ($1, $2, $3)");
                insert
                    .bind(&record.operation.to_bytes()[..])
                    .bind(number(stable.start))
                    .bind(&part[..])
                    .execute(tx)
                    .await?;
            }
            *point = valid("recovery_data", RecoveryPoint::long(point.checkpoint(), point.name(), tail))?;
        }
        Ok(Self { record, offset: stable.end })
    }
}
