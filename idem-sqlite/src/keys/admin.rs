//! Implements `Admin`: the calls of workers and operators.
//!
//! `Unencrypted` is the store below its encryption, and dereferences to the store.

use std::time::Duration;

use async_trait::async_trait;
use idem_core::{
    KeyId, Scope,
    admin::{
        Admin, Decided, Decision, Erased, LogEntry, LogFilter, LogTable, LoggedDecision, Stuck,
        copy::{Row, Table},
    },
    error::StoreError,
    outbox,
    store::{OperationId, Record, state::check_span},
};
use sqlx::Row as _;
use tracing::error;

use crate::{
    connection::{
        clock::{self, span},
        error::named,
    },
    records::{
        Records,
        call::Call,
        row::{self, array},
    },
    store::Unencrypted,
};

/// Deletes expired records, markers of the inbox and published messages. A tombstone has a `created_at` of 0.
/// The tombstone of an operation with a dead letter stays, since a repeated erase finds the dead letter only
/// through that tombstone.
const SWEEPS: [&str; 3] = [
    "DELETE FROM idempotency_key WHERE id IN (
       SELECT id FROM idempotency_key WHERE ended_at IS NOT NULL AND expires_at <= $1
         AND (created_at > 0 OR operation NOT IN (
           SELECT operation FROM idempotency_key_outbox INDEXED BY idempotency_key_outbox_dead
           WHERE dead_at IS NOT NULL AND operation IS NOT NULL))
       ORDER BY expires_at LIMIT $2)",
    "DELETE FROM idempotency_key_inbox WHERE (consumer, event) IN (
       SELECT consumer, event FROM idempotency_key_inbox WHERE expires_at <= $1 ORDER BY expires_at LIMIT $2)",
    "DELETE FROM idempotency_key_outbox WHERE seq IN (
       SELECT seq FROM idempotency_key_outbox WHERE published_at IS NOT NULL AND expires_at <= $1
       ORDER BY expires_at LIMIT $2)",
];

const STUCK: &str = "
SELECT * FROM (
  SELECT *, row_number() OVER (PARTITION BY in_doubt, recovery_point, request_route ORDER BY lease_until) AS place
  FROM (
    SELECT scope, key, operation, token, version, lease_until, recovery_point, request_route,
      coalesce(repeat_until <= $1, 0) AS in_doubt
    FROM idempotency_key WHERE ended_at IS NULL AND lease_until <= $1))
WHERE place <= $2";

#[async_trait]
impl Admin for Unencrypted {
    /// Also deletes old markers of the inbox and published messages, within the same limit.
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        let mut swept = 0_u64;
        for sql in SWEEPS {
            let left = i64::from(limit) - swept.cast_signed();
            swept +=
                named("sweep", self.database.execute(|now| sqlx::query(sql).bind(now).bind(left))).await?;
        }
        if swept < u64::from(limit) {
            outbox::measure(self).await;
        }
        Ok(swept)
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        named("stuck", async {
            let mut snapshot = self.database.read().await?;
            let (now, mut all) = (clock::now(), Vec::new());
            for row in sqlx::query(STUCK).bind(now).bind(limit).fetch_all(&mut *snapshot).await? {
                let (Ok(id), Ok(operation)) = (row::id(&row), array(&row, "operation")) else {
                    error!("a stuck record cannot be read; correct it in SQL");
                    continue;
                };
                let end = self
                    .queue
                    .leases
                    .end(operation, row.try_get("token")?, row.try_get("lease_until")?)
                    .await?;
                if end <= now {
                    all.push(Stuck {
                        id,
                        operation: OperationId::from_bytes(operation),
                        version: row.try_get("version")?,
                        in_doubt: row.try_get("in_doubt")?,
                        stuck_for: span(now - end),
                        point: row.try_get("recovery_point")?,
                        route: row.try_get("request_route")?,
                    });
                }
            }
            Ok(Stuck::longest(all, limit))
        })
        .await
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        named("find", async {
            let mut snapshot = self.database.read().await?;
            let records = Records::read(vec![id], &mut snapshot).await?;
            let Some(stored) = records.get(id)? else { return Ok(None) };
            let mut record = stored.whole(&mut snapshot).await??;
            self.queue.leases.apply(&mut record).await?;
            Ok(Some(record))
        })
        .await
    }

    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let call = Call::Resolve(Box::new(seen.clone()), decision.clone(), decided.clone(), retention);
        self.queue.send(call).await.map(drop)
    }

    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError> {
        named("decisions", async { row::decisions(id, &mut *self.database.read().await?).await }).await
    }

    /// The first call adds an index to the table, and holds the write lock meanwhile.
    async fn drop_answers(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        check_span("drop_answers", "age", older_than)?;
        named("drop_answers", self.drop_old(older_than, limit)).await
    }

    async fn sweep_decisions(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        check_span("sweep_decisions", "age", older_than)?;
        named("sweep_decisions", self.sweep_log(older_than, limit.into())).await
    }

    /// Also rewrites the store's tables, each under the write lock, and empties SQLite's log, since both have
    /// copies of the content. If a long read keeps the log, the error is `Unknown`.
    async fn erase_scope(&self, scope: &Scope, dry_run: bool) -> Result<Erased, StoreError> {
        named("erase_scope", self.erase(scope, dry_run)).await
    }

    async fn export_rows(&self, table: Table, after: Option<&Row>) -> Result<Vec<Row>, StoreError> {
        named("export_rows", self.export(table, after)).await
    }

    async fn import_rows(&self, rows: &[Row]) -> Result<(), StoreError> {
        named("import_rows", self.import(rows)).await
    }

    async fn log_actions(&self, actions: &[LogEntry]) -> Result<u64, StoreError> {
        named("log_actions", self.add_actions(actions)).await
    }

    async fn list_log(&self, table: LogTable, filter: &LogFilter) -> Result<Vec<LogEntry>, StoreError> {
        named("list_log", self.log(table, filter)).await
    }
}
