//! Reads and sweeps the log, and writes its actions. The table of actions is optional.

use std::time::Duration;

use idem_core::{
    admin::{LogEntry, LogFilter, LogTable},
    store::OperationId,
};
use sqlx::{Row as _, sqlite::SqliteRow};

use crate::{
    SqliteStore,
    connection::{
        clock::{micros, stored, time},
        error::Failure,
    },
    records::row::{self, valid},
};

pub(super) const ACTIONS: &str = "idempotency_key_action";

const ADD: &str =
    "INSERT INTO idempotency_key_action VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9) ON CONFLICT DO NOTHING";

/// Few people write the log, so it has no index for these.
const LIST_DECISIONS: &str = "SELECT * FROM idempotency_key_decision
  WHERE (decided_at, operation) < ($1, unhex($2, '-')) AND ($3 IS NULL OR decided_by = $3) AND ($4 IS NULL OR operation = $4)
  ORDER BY decided_at DESC, operation DESC LIMIT $5";
const LIST_ACTIONS: &str = "SELECT * FROM idempotency_key_action
  WHERE (decided_at, id) < ($1, $2) AND ($3 IS NULL OR decided_by = $3) AND ($4 IS NULL OR operation = $4)
  ORDER BY decided_at DESC, id DESC LIMIT $5";

const SWEEP_DECISIONS: &str = "DELETE FROM idempotency_key_decision WHERE id IN (
  SELECT id FROM idempotency_key_decision WHERE decided_at <= $1 LIMIT $2)";
const SWEEP_ACTIONS: &str = "DELETE FROM idempotency_key_action WHERE id IN (
  SELECT id FROM idempotency_key_action WHERE decided_at <= $1 LIMIT $2)";

impl SqliteStore {
    pub(super) async fn has_actions(&self) -> Result<bool, Failure> {
        let found = sqlx::query("SELECT 1 FROM sqlite_schema WHERE name = $1").bind(ACTIONS);
        Ok(found.fetch_optional(&mut *self.database.read().await?).await?.is_some())
    }

    pub(super) async fn add_actions(&self, actions: &[LogEntry]) -> Result<u64, Failure> {
        if !self.has_actions().await? {
            return Err(Failure::invalid("the table of actions is missing: run `idem migrate`"));
        }
        // The console asks in this way whether it could log, which needs no lock.
        if actions.is_empty() {
            return Ok(0);
        }
        let (mut write, mut added) = (self.database.write().await?, 0);
        for it in actions {
            let (scope, key) = it.key.as_ref().map(|id| (id.scope().as_str(), id.key().as_str())).unzip();
            let add = sqlx::query(ADD).bind(it.id.to_string()).bind(scope).bind(key);
            let add = add.bind(it.operation.map(bytes)).bind(&it.action).bind(&it.subject);
            let add = add.bind(it.decided.by()).bind(it.decided.reason());
            added += add.bind(it.at.map_or(write.time(), stored)).execute(&mut *write).await?.rows_affected();
        }
        write.end(&self.database, added > 0).await?;
        Ok(added)
    }

    pub(super) async fn log(&self, table: LogTable, filter: &LogFilter) -> Result<Vec<LogEntry>, Failure> {
        let list = match table {
            LogTable::Decisions => LIST_DECISIONS,
            LogTable::Actions if self.has_actions().await? => LIST_ACTIONS,
            LogTable::Actions => return Ok(Vec::new()),
        };
        let query = sqlx::query(list).bind(stored(filter.before.0)).bind(filter.before.1.to_string());
        let query = query.bind(&filter.by).bind(filter.operation.map(bytes)).bind(filter.limit);
        let entry = |row: &SqliteRow| match table {
            LogTable::Decisions => Ok(LogEntry::of_decision(row::id(row)?, row::decision(row)?)),
            LogTable::Actions => action(row),
        };
        query.fetch_all(&mut *self.database.read().await?).await?.iter().map(entry).collect()
    }

    pub(super) async fn sweep_log(&self, older_than: Duration, limit: u64) -> Result<u64, Failure> {
        let mut swept = 0;
        for sweep in [SWEEP_DECISIONS].into_iter().chain(self.has_actions().await?.then_some(SWEEP_ACTIONS)) {
            let left = row::number(limit - swept);
            swept += self
                .database
                .execute(|now| sqlx::query(sweep).bind(now - micros(older_than)).bind(left))
                .await?;
        }
        Ok(swept)
    }
}

fn bytes(operation: OperationId) -> Vec<u8> {
    operation.to_bytes().to_vec()
}

fn action(row: &SqliteRow) -> Result<LogEntry, Failure> {
    let subject: &str = row.try_get("subject")?;
    let mut entry = LogEntry::new(row.try_get("action")?, subject, row::decided(row)?);
    let operation = |bytes: &[u8]| valid("operation", bytes.try_into()).map(OperationId::from_bytes);
    entry.id = valid("id", row.try_get::<&str, _>("id")?.parse())?;
    entry.key = row.try_get::<Option<&str>, _>("key")?.map(|_| row::id(row)).transpose()?;
    entry.operation = row.try_get::<Option<&[u8]>, _>("operation")?.map(operation).transpose()?;
    entry.at = Some(time(row.try_get("decided_at")?));
    Ok(entry)
}
