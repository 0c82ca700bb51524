//! The store's functions for operators and workers.
//!
//! `Unencrypted` is the store below its encryption, and dereferences to the store. The beginning of a long
//! journal is stored in pieces, called *parts*, in a table of their own. The record then keeps only a `head`
//! that refers to them. The *verdict* of a statement says whether it has written, or why not.

use std::{sync::atomic::Ordering, time::Duration};

use async_trait::async_trait;
use idem_core::{
    KeyId, Scope,
    admin::{
        Admin, Decided, Decision, Erased, LogEntry, LogFilter, LogTable, LoggedDecision, Stuck,
        copy::{Row, Table},
    },
    error::{StoreError, StoreErrorKind},
    store::{
        AttemptId, Record,
        state::{check_resolve, check_span},
    },
};
use metrics::counter;
use tracing::error;
use uuid::Uuid;

use crate::{
    connection::{Columns, Kind, bigint, delete, micros},
    keys::{parts::Split, write::fenced},
    sql::Statement,
    store::{PostgresStore, Unencrypted},
};

/// A sweep flags the operations that are in progress for longer than this. Most operations end before,
/// without a further write.
const LATE_AFTER: Duration = Duration::from_mins(1);
/// The number of records that one statement reads to find such operations.
const FLAG_BATCH_SIZE: i64 = 10_000;
/// The maximum number of such statements in one sweep.
const MAX_FLAG_BATCHES: usize = 1000;

#[async_trait]
impl Admin for Unencrypted {
    /// Deletes ended records, markers of the [`Inbox`](crate::Inbox) and published messages of the
    /// [`Outbox`](crate::Outbox) after their retention. `limit` applies to all tables together.
    ///
    /// Each call begins with another table, so that many rows in one table do not keep the others from being
    /// swept. It also flags the operations that take long, for [`stuck`](Admin::stuck).
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        let limit = u64::from(limit);
        let mut tables = [Statement::Sweep, Statement::InboxSweep, Statement::OutboxSweep];
        let first = self.next_table.fetch_add(1, Ordering::Relaxed) % tables.len();
        tables.rotate_left(first);
        let mut swept = 0;
        for table in tables {
            let left = limit.saturating_sub(swept);
            if left > 0 {
                swept += delete(&self.connections, table, left).await?;
                if table == Statement::Sweep {
                    flag_late(self).await?;
                }
            }
        }
        swept += self.sweep_parts(limit.saturating_sub(swept)).await?;
        // The outbox is measured once for each pass of a worker, which ends with a batch that is not full.
        if swept < limit {
            idem_core::outbox::measure(self).await;
        }
        Ok(swept)
    }

    /// Reads the operations that took longer than a minute when they were last swept, and all that began
    /// after this minute. So it is fast while a [`Worker`](idem_core::worker::Worker) runs, and reads the
    /// whole table without one.
    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        let rows =
            self.call(Kind::Stuck).fetch(Statement::Stuck, |query| query.bind(i64::from(limit))).await?;
        let stuck = |row| {
            let columns = Columns::of(row, "stuck");
            Ok::<_, StoreError>(Stuck {
                id: columns.id()?,
                operation: columns.operation_id()?,
                version: columns.count("version")?,
                in_doubt: columns.value("in_doubt")?,
                stuck_for: columns.elapsed("stuck_for")?,
                point: columns.value("recovery_point")?,
                route: columns.value("request_route")?,
            })
        };
        // A damaged row must not hide the others.
        let report = |error: &StoreError| {
            counter!("idem_corrupt_total", "operation" => "stuck").increment(1);
            error!(%error, "a stuck record cannot be read; correct it in SQL");
        };
        Ok(rows.iter().filter_map(|row| stuck(row).inspect_err(report).ok()).collect())
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        let rows = self.call(Kind::Find).fetch_for_key(Statement::Find, id).await?;
        let Some(row) = rows.first() else { return Ok(None) };
        self.whole_record(Kind::Find, Columns::of(row, "find").record()?).await
    }

    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        check_resolve(seen, decision, retention)?;
        let (status, response, point) = match decision {
            Decision::Complete(response) => ("completed", Some(response), None),
            Decision::NotDone => ("failed", None, None),
            Decision::Resume(point) => ("in_progress", None, Some(point)),
        };
        // Every attempt of this call uses the same id, so that a repeated statement writes the same.
        let attempt = Uuid::from_bytes(AttemptId::random().to_bytes());
        let lock_timeout = self.settings.lock_timeout_for(None);
        let (statement, split) = match point {
            Some(point) if self.splits(Kind::Resolve, point).await? => {
                (Statement::ResolveParts, Some(Split::whole(point)))
            }
            _ => (Statement::Resolve, None),
        };
        let data = split.as_ref().map(|split| &*split.head).or(point.map(|point| &**point.data()));
        let written = self.verdict(Kind::Resolve, statement, |query| {
            let query = fenced(query, &seen.id, seen.fence(), &lock_timeout)
                .bind(bigint(seen.version))
                .bind(status)
                .bind(attempt)
                .bind(micros(retention))
                .bind(response.map(|it| i16::try_from(it.status()).unwrap_or(i16::MAX)))
                .bind(response.map(|it| it.encode_headers().to_vec()))
                .bind(response.map(|it| it.body().to_vec()))
                .bind(point.map_or(0, |it| bigint(it.checkpoint())))
                .bind(point.map(|it| it.name().to_owned()))
                .bind(data)
                .bind(decision.name())
                .bind(decided.by().to_owned())
                .bind(decided.reason().to_owned())
                .bind(point.is_some_and(idem_core::store::RecoveryPoint::keeps_doubt));
            if let Some(split) = &split { query.bind(&*split.part) } else { query }
        });
        written.await?.then_some(()).ok_or_else(|| StoreError::new(StoreErrorKind::Corrupt, "resolve"))
    }

    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError> {
        let rows = self.call(Kind::Decisions).fetch_for_key(Statement::Decisions, id).await?;
        rows.iter().map(|row| Columns::of(row, "decisions").decision()).collect()
    }

    async fn drop_answers(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        check_span("drop_answers", "age", older_than)?;
        self.drop_old_responses(older_than, limit).await
    }

    /// Needs the privilege `DELETE` on the table of decisions. Without it on that of actions, those stay.
    async fn sweep_decisions(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        check_span("sweep_decisions", "age", older_than)?;
        self.sweep_log(older_than, limit.into()).await
    }

    /// Needs the privilege `DELETE` on the tables of decisions and actions. It reads the whole outbox, in pages. Each
    /// table then gets [`Settings::call_timeout`](crate::Settings::call_timeout) for an `ANALYZE`, whose
    /// failure is only a warning in the log.
    async fn erase_scope(&self, scope: &Scope, dry_run: bool) -> Result<Erased, StoreError> {
        self.erase(scope, dry_run).await
    }

    async fn export_rows(&self, table: Table, after: Option<&Row>) -> Result<Vec<Row>, StoreError> {
        self.export(table, after).await
    }

    async fn import_rows(&self, rows: &[Row]) -> Result<(), StoreError> {
        self.import(rows).await
    }

    async fn log_actions(&self, actions: &[LogEntry]) -> Result<u64, StoreError> {
        self.add_actions(actions).await
    }

    async fn list_log(&self, table: LogTable, filter: &LogFilter) -> Result<Vec<LogEntry>, StoreError> {
        self.log(table, filter).await
    }
}

/// Flags the operations that take long. Several batches may be needed after a burst of requests, or after a
/// time without sweeps.
async fn flag_late(store: &PostgresStore) -> Result<(), StoreError> {
    let late_after = LATE_AFTER + store.settings.lock_timeout;
    for _ in 0..MAX_FLAG_BATCHES {
        let call = store.call(Kind::Sweep);
        let rows =
            call.fetch(Statement::Flag, |query| query.bind(FLAG_BATCH_SIZE).bind(micros(late_after))).await?;
        let there_are_more = rows.first().map(|row| Columns::of(row, "sweep").value("there_are_more"));
        if there_are_more.transpose()? != Some(true) {
            break;
        }
    }
    Ok(())
}
