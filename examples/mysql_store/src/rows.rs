//! The statements on the two tables. None of them ignores an error, or locks a key that is missing.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use idem::{
    KeyId,
    admin::{Decided, Decision, LoggedDecision},
    error::{StoreError, StoreErrorKind},
    store::{OperationId, Record},
};
use sqlx::{Connection as _, MySqlConnection, Row as _, mysql::MySqlRow};

use crate::pool::{Failure, is_lost_race};

/// The rows that a scan holds in memory, and that a sweep deletes in one transaction.
pub(crate) const PAGE: u64 = 100;

pub(crate) async fn now(connection: &mut MySqlConnection) -> sqlx::Result<SystemTime> {
    let sql = "SELECT CAST(TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6)) AS UNSIGNED)";
    sqlx::query_scalar(sql).fetch_one(connection).await.map(time)
}

/// A damaged record is an error. Taken for a missing one, it would let its request run again.
pub(crate) async fn load(connection: &mut MySqlConnection, id: &KeyId) -> Result<Option<Record>, Failure> {
    let bytes: Option<Vec<u8>> =
        sqlx::query_scalar("SELECT record FROM idem_keys WHERE scope = ? AND idem_key = ?")
            .bind(id.scope().as_str().as_bytes())
            .bind(id.key().as_str().as_bytes())
            .fetch_optional(connection)
            .await?;
    Ok(bytes.as_deref().map(Record::decode).transpose()?)
}

/// Stores `new` and its decision if the key still has the record `seen`, and returns whether it did.
pub(crate) async fn swap(
    connection: &mut MySqlConnection,
    seen: Option<&Record>,
    new: &Record,
    decision: Option<LoggedDecision>,
) -> sqlx::Result<bool> {
    let swapped = async {
        let Some(decision) = decision else { return put(connection, seen, new).await };
        let mut transaction = connection.begin().await?;
        let is_swapped = put(&mut transaction, seen, new).await?;
        if is_swapped {
            log(&mut transaction, &new.id, &decision).await?;
        }
        transaction.commit().await?;
        Ok(is_swapped)
    };
    swapped.await.or_else(|error| if is_lost_race(&error) { Ok(false) } else { Err(error) })
}

async fn put(connection: &mut MySqlConnection, seen: Option<&Record>, new: &Record) -> sqlx::Result<bool> {
    // The primary key lets only one of two first claims succeed.
    let insert = "INSERT INTO idem_keys (record, operation, version, has_ended, due_at, scope, idem_key)
        VALUES (?, ?, ?, ?, ?, ?, ?)";
    // The version alone is not enough, because it starts at 1 again after a sweep.
    let update = "UPDATE idem_keys SET record = ?, operation = ?, version = ?, has_ended = ?, due_at = ?
        WHERE scope = ? AND idem_key = ? AND operation = ? AND version = ?";
    let has_ended = new.state.ended_at().is_some();
    let mut query = sqlx::query(if seen.is_some() { update } else { insert })
        .bind(new.encode())
        .bind(new.operation.to_bytes().as_slice())
        .bind(new.version)
        .bind(has_ended)
        .bind(micros(if has_ended { new.expires_at } else { new.lease_until }))
        .bind(new.id.scope().as_str().as_bytes())
        .bind(new.id.key().as_str().as_bytes());
    if let Some(seen) = seen {
        query = query.bind(seen.operation.to_bytes().as_slice()).bind(seen.version);
    }
    Ok(query.execute(connection).await?.rows_affected() == 1)
}

/// A row whose lease or retention is over.
pub(crate) struct DueRow {
    scope: Vec<u8>,
    key: Vec<u8>,
    operation: OperationId,
    version: u64,
    due_at: u64,
    /// `None` if it is damaged.
    pub(crate) record: Option<Record>,
}

impl DueRow {
    /// A damaged record is only logged, because an error would stop the worker for all others.
    fn of(row: &MySqlRow) -> sqlx::Result<Self> {
        let operation = operation(row)?;
        let record = Record::decode(row.try_get("record")?)
            .inspect_err(|error| tracing::error!(%operation, %error, "a record cannot be read"));
        Ok(Self {
            scope: row.try_get("scope")?,
            key: row.try_get("idem_key")?,
            operation,
            version: row.try_get("version")?,
            due_at: row.try_get("due_at")?,
            record: record.ok(),
        })
    }
}

/// Returns the page of due rows that follows `after`. An offset would skip rows when earlier ones leave.
pub(crate) async fn due(
    connection: &mut MySqlConnection,
    has_ended: bool,
    now: SystemTime,
    after: Option<&DueRow>,
    limit: u64,
) -> sqlx::Result<Vec<DueRow>> {
    let sql = "SELECT scope, idem_key, record, operation, version, due_at FROM idem_keys FORCE INDEX (due)
        WHERE has_ended = ? AND due_at BETWEEN ? AND ? AND (due_at > ? OR operation > ?)
        ORDER BY due_at, operation LIMIT ?";
    let from = after.map_or(0, |row| row.due_at);
    let rows = sqlx::query(sql)
        .bind(has_ended)
        .bind(from)
        .bind(micros(now))
        .bind(from)
        .bind(after.map_or([0; 16], |row| row.operation.to_bytes()).as_slice())
        .bind(limit)
        .fetch_all(connection)
        .await?;
    rows.iter().map(DueRow::of).collect()
}

/// Deletes those of the rows that nobody has claimed since they were read, and returns their number.
pub(crate) async fn delete(connection: &mut MySqlConnection, rows: &[DueRow]) -> sqlx::Result<u64> {
    let sql = "DELETE FROM idem_keys WHERE scope = ? AND idem_key = ? AND operation = ? AND version = ?";
    let deleted = async {
        let mut transaction = connection.begin().await?;
        let mut count = 0;
        for row in rows {
            let query = sqlx::query(sql)
                .bind(&row.scope)
                .bind(&row.key)
                .bind(row.operation.to_bytes().as_slice())
                .bind(row.version);
            count += query.execute(&mut *transaction).await?.rows_affected();
        }
        transaction.commit().await?;
        Ok(count)
    };
    // After a deadlock, the rows are left to the next sweep.
    deleted.await.or_else(|error| if is_lost_race(&error) { Ok(0) } else { Err(error) })
}

async fn log(connection: &mut MySqlConnection, id: &KeyId, entry: &LoggedDecision) -> sqlx::Result<()> {
    let sql =
        "INSERT INTO idem_decisions (scope, idem_key, operation, decision, decided_by, reason, decided_at)
        VALUES (?, ?, ?, ?, ?, ?, ?)";
    let query = sqlx::query(sql)
        .bind(id.scope().as_str().as_bytes())
        .bind(id.key().as_str().as_bytes())
        .bind(entry.operation.to_bytes().as_slice())
        .bind(entry.decision)
        .bind(entry.decided.by())
        .bind(entry.decided.reason())
        .bind(micros(entry.at));
    query.execute(connection).await.map(drop)
}

pub(crate) async fn decisions(
    connection: &mut MySqlConnection,
    id: &KeyId,
) -> Result<Vec<LoggedDecision>, Failure> {
    let sql = "SELECT operation, decision, decided_by, reason, decided_at FROM idem_decisions
        WHERE scope = ? AND idem_key = ? ORDER BY position";
    let rows = sqlx::query(sql)
        .bind(id.scope().as_str().as_bytes())
        .bind(id.key().as_str().as_bytes())
        .fetch_all(connection)
        .await?;
    rows.iter().map(logged_decision).collect()
}

fn logged_decision(row: &MySqlRow) -> Result<LoggedDecision, Failure> {
    let corrupt = || StoreError::new(StoreErrorKind::Corrupt, "decisions");
    let name: &str = row.try_get("decision")?;
    let by: &str = row.try_get("decided_by")?;
    let reason: &str = row.try_get("reason")?;
    Ok(LoggedDecision {
        operation: operation(row)?,
        decision: Decision::parse_name(name).ok_or_else(corrupt)?,
        decided: Decided::new(by, reason).map_err(|_| corrupt())?,
        at: time(row.try_get("decided_at")?),
    })
}

fn operation(row: &MySqlRow) -> sqlx::Result<OperationId> {
    let bytes: &[u8] = row.try_get("operation")?;
    bytes.try_into().map(OperationId::from_bytes).map_err(|error| sqlx::Error::Decode(Box::new(error)))
}

fn time(micros: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(micros)
}

/// Rounds up, so that a row is never due before its record says so.
fn micros(time: SystemTime) -> u64 {
    let nanos = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    u64::try_from(nanos.div_ceil(1000)).unwrap_or(u64::MAX)
}
