//! What a person on call asks of the tables. These reads may take long, and no request needs them.

use std::time::SystemTime;

use async_trait::async_trait;
use idem_core::{
    KeyId,
    admin::{LoggedDecision, Search, Wanted},
    error::{StoreError, StoreErrorKind},
    store::Record,
};
use sqlx::{AssertSqlSafe, SqlSafeStr as _, postgres::PgRow};
use tracing::error;
use uuid::Uuid;

use crate::{
    citus,
    connection::{Bound, Call, Columns, micros},
    keys::sql::RECORD,
    store::PostgresStore,
};

#[async_trait]
impl Search for PostgresStore {
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        self.search(wanted).await
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        self.latest_decisions().await
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        self.place().await
    }
}

impl PostgresStore {
    /// Finds records for a person.
    ///
    /// # Errors
    /// The errors of [`Admin::find`](idem_core::admin::Admin::find). `Unavailable` if a large table takes longer than
    /// [`Settings::call_timeout`](crate::Settings::call_timeout).
    pub async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        let table = self.settings.qualified();
        let newest = format!("(SELECT * FROM {table} ORDER BY created_at DESC LIMIT {})", Wanted::WINDOW);
        let is_distributed = self.is_distributed("search").await?;
        let newest = if is_distributed { citus::newest(&table) } else { newest };
        match wanted {
            Wanted::Any { names, operations, keys } => {
                let uuids: Vec<_> = operations.iter().map(|it| Uuid::from_bytes(it.to_bytes())).collect();
                // The first part reads only the index of the primary key. `OFFSET 0` fixes the order of the parts.
                let from = format!(
                    "(SELECT scope, key FROM {table} WHERE name = ANY ($1) OR operation = ANY ($2) OR key = ANY ($3) OFFSET 0) f
                     CROSS JOIN LATERAL (SELECT * FROM {table} WHERE scope = f.scope AND key = f.key OFFSET 0) k"
                );
                let from = if is_distributed { citus::found_by_any(&table) } else { from };
                self.records(&from, wanted.limit(), |query| {
                    query.bind(names.clone()).bind(uuids.clone()).bind(keys.clone())
                })
                .await
            }
            Wanted::SameRequest(record) => {
                let (scope, same) = (record.id.scope().as_str(), record.fingerprint.to_bytes());
                let began = record.created_at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
                let bind = |query: Bound<'static>| {
                    query.bind(scope.to_owned()).bind(same.to_vec()).bind(micros(began))
                };
                let from = format!(
                    "{table} k WHERE k.scope = $1 AND k.fingerprint = $2 AND k.created_at
                     BETWEEN 'epoch'::timestamptz + $3 * interval '1 microsecond' - interval '1 day'
                     AND 'epoch'::timestamptz + $3 * interval '1 microsecond' + interval '1 day'"
                );
                self.records(&from, wanted.limit(), bind).await
            }
            Wanted::Content(_) => {
                let recorded = self.has_recorded("$1").await?;
                let from = format!(
                    "{newest} k WHERE {recorded} OR position(convert_to($1, 'UTF8') IN k.response_body) > 0"
                );
                self.records(&from, wanted.limit(), |query| query.bind(wanted.text())).await
            }
            Wanted::With { .. } => {
                let (result, one, two) = (
                    self.has_recorded("$1").await?,
                    self.has_recorded("$2").await?,
                    self.has_recorded("$3").await?,
                );
                let from = format!("{newest} k WHERE {result} AND ({one} OR {two})");
                let [one, two] = &wanted.routes();
                self.records(&from, wanted.limit(), |query| query.bind(wanted.text()).bind(one).bind(two))
                    .await
            }
        }
    }

    /// The condition that the recovery point of the record `k` contains the text of a parameter.
    async fn has_recorded(&self, text: &str) -> Result<String, StoreError> {
        let within = |data: &str| format!("position(convert_to({text}, 'UTF8') IN {data}) > 0");
        if !self.parts_allow("search", &["SELECT"]).await? {
            return Ok(within("k.recovery_data"));
        }
        // A part ends between two entries, and the header of a long point begins with a zero.
        Ok(format!(
            "({} OR substr(k.recovery_data, 1, 1) = decode('00', 'hex') AND EXISTS (
               SELECT FROM {} p WHERE p.scope = k.scope AND p.key = k.key AND p.operation = k.operation AND {}))",
            within("k.recovery_data"), self.parts.table, within("p.data")
        ))
    }

    async fn records(
        &self,
        from: &str,
        limit: u32,
        bind: impl Fn(Bound<'static>) -> Bound<'static> + Send + Sync,
    ) -> Result<Vec<Record>, StoreError> {
        let sql = format!("SELECT {RECORD} FROM {from} ORDER BY k.created_at DESC LIMIT {limit}");
        let mut records = Vec::new();
        for record in readable(&self.ask(sql, bind).await?, |row| Columns::of(row, "search").record())? {
            match self.whole_record("search", record.clone()).await {
                // It is shown as a record whose effects cannot be read, and hides no other.
                Err(error) if error.kind() == StoreErrorKind::Corrupt => records.push(record),
                whole => records.extend(whole?),
            }
        }
        Ok(records)
    }

    /// Returns the last 100 decisions about any key, the newest first.
    ///
    /// # Errors
    /// The errors of [`Admin::decisions`](idem_core::admin::Admin::decisions).
    pub async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        let sql = format!(
            "SELECT scope, key, operation, decision, decided_by, reason,
               (extract(epoch FROM decided_at) * 1000000)::bigint AS decided_at
             FROM {} d ORDER BY d.decided_at DESC, token DESC LIMIT 100",
            self.settings.beside("decision")
        );
        let rows = self.ask(sql, |query| query).await?;
        readable(&rows, |row| {
            let columns = Columns::of(row, "search");
            Ok((columns.id()?, columns.decision()?))
        })
    }

    /// Returns the name of the database with its host, and its time.
    ///
    /// # Errors
    /// The errors of every read.
    pub async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        let sql = "SELECT current_database()::text AS database, (extract(epoch FROM clock_timestamp()) * 1000000)::bigint AS now";
        let rows = self.ask(sql.to_owned(), |query| query).await?;
        let row = rows.first().ok_or(StoreError::new(StoreErrorKind::Corrupt, "search"))?;
        let columns = Columns::of(row, "search");
        let host = self.pool.connect_options().get_host().to_owned();
        Ok((format!("{} at {host}", columns.value::<String>("database")?), columns.time("now")?))
    }

    async fn ask<'q>(
        &self,
        sql: String,
        bind: impl Fn(Bound<'q>) -> Bound<'q> + Send + Sync,
    ) -> Result<Vec<PgRow>, StoreError> {
        Call::start(self, "search").answer(&AssertSqlSafe(sql).into_sql_str(), bind).await
    }
}

/// Reads the rows. A damaged one hides no other, and is the error if there is no other.
fn readable<T>(rows: &[PgRow], read: impl Fn(&PgRow) -> Result<T, StoreError>) -> Result<Vec<T>, StoreError> {
    let (mut all, mut damaged) = (Vec::new(), Vec::new());
    for row in rows {
        match read(row) {
            Ok(it) => all.push(it),
            Err(error) => damaged.push(error),
        }
    }
    if all.is_empty()
        && let Some(error) = damaged.pop()
    {
        return Err(error);
    }
    for error in damaged {
        error!(%error, "a record cannot be read; correct it in SQL");
    }
    Ok(all)
}
