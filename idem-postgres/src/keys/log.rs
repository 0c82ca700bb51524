//! Reads and sweeps the log, and writes its actions. The table of actions is optional.

use std::{sync::Once, time::Duration};

use idem_core::{
    KeyId,
    admin::{LogEntry, LogFilter, LogTable},
    error::{StoreError, StoreErrorKind},
    store::OperationId,
};
use tracing::warn;
use uuid::Uuid;

use super::copy::{arrays, uuid};
use crate::{
    connection::{Bound, Columns, Kind, bigint, counted, micros, stamp},
    sql::Statement,
    store::PostgresStore,
};

impl PostgresStore {
    /// Returns whether the table with this suffix exists, whatever this role may do with it.
    pub(super) async fn has_table(&self, kind: Kind, suffix: &str) -> Result<bool, StoreError> {
        let (exists, table) = ("SELECT WHERE to_regclass($1) IS NOT NULL", self.settings.beside(suffix));
        Ok(!self.call(kind).inspect(exists, |query| query.bind(&table)).await?.is_empty())
    }

    pub(super) async fn add_actions(&self, actions: &[LogEntry]) -> Result<u64, StoreError> {
        let kind = Kind::LogActions;
        if !self.table_allows(kind, "action", &["SELECT", "INSERT"]).await? {
            let table = self.settings.beside("action");
            return Err(StoreError::new(StoreErrorKind::Invalid, kind.label())
                .because(format!("run `idem migrate`, and grant this role SELECT and INSERT on {table}")));
        }
        let bind = |query: Bound<'static>| {
            arrays!(query, it in actions:
                it.key.as_ref().map_or("", |id| id.scope().as_str()), it.key.as_ref().map_or("", |id| id.key().as_str()),
                it.operation.map_or(Uuid::nil(), uuid), it.id, it.action.as_str(), it.subject.as_str(),
                it.decided.by(), it.decided.reason(), it.at.map(stamp),
            )
        };
        counted(&self.call(kind).fetch(Statement::LogActions, bind).await?, kind, "added")
    }

    pub(super) async fn log(&self, table: LogTable, filter: &LogFilter) -> Result<Vec<LogEntry>, StoreError> {
        let kind = Kind::ListLog;
        let statement = match table {
            LogTable::Decisions => Statement::ListDecisions,
            LogTable::Actions if self.has_table(kind, "action").await? => Statement::ListActions,
            LogTable::Actions => return Ok(Vec::new()),
        };
        let bind = |query: Bound<'static>| {
            let query = query.bind(stamp(filter.before.0)).bind(filter.before.1).bind(filter.by.clone());
            query.bind(filter.operation.map(uuid)).bind(i64::from(filter.limit))
        };
        let rows = self.call(kind).fetch(statement, bind).await?;
        let entry = |row: Columns<'_>| match table {
            LogTable::Decisions => Ok(LogEntry::of_decision(row.id()?, row.decision()?)),
            LogTable::Actions => action(&row),
        };
        rows.iter().map(|row| entry(Columns::of(row, kind.label()))).collect()
    }

    pub(super) async fn sweep_log(&self, older_than: Duration, limit: u64) -> Result<u64, StoreError> {
        static WARNING: Once = Once::new();
        let kind = Kind::SweepDecisions;
        let sweep = async |statement, limit| {
            let bind = |query: Bound<'static>| query.bind(micros(older_than)).bind(bigint(limit));
            counted(&self.call(kind).fetch(statement, bind).await?, kind, "swept")
        };
        let swept = sweep(Statement::SweepDecisions, limit).await?;
        if self.table_allows(kind, "action", &["SELECT", "DELETE"]).await? {
            return Ok(swept + sweep(Statement::SweepActions, limit.saturating_sub(swept)).await?);
        }
        if !WARNING.is_completed() && self.has_table(kind, "action").await? {
            let table = self.settings.beside("action");
            WARNING
                .call_once(|| warn!(table, "old actions stay in the log: grant this role SELECT and DELETE"));
        }
        Ok(swept)
    }
}

fn action(row: &Columns<'_>) -> Result<LogEntry, StoreError> {
    let mut entry = LogEntry::new(row.value("action")?, row.value::<&str>("subject")?, row.decided()?);
    let key: Option<KeyId> = (!row.value::<&str>("key")?.is_empty()).then(|| row.id()).transpose()?;
    let operation = Some(row.value::<Uuid>("operation")?).filter(|it| !it.is_nil());
    (entry.id, entry.key, entry.at) = (row.value("id")?, key, Some(row.time("decided_at")?));
    entry.operation = operation.map(|it| OperationId::from_bytes(it.into_bytes()));
    Ok(entry)
}
