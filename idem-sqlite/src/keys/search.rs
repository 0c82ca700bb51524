//! Implements `Search` for operators. SQL finds the candidates, and [`Wanted::matches`] decides.
//!
//! `Unencrypted` is the store below its encryption, and dereferences to the store.

use std::{ops::Range, time::SystemTime};

use async_trait::async_trait;
use idem_core::{
    KeyId,
    admin::{
        Counts, Filter, JobFilter, JobListing, Listing, LoggedDecision, Search, Wanted, copy::StoredMessage,
    },
    error::StoreError,
    store::{OperationId, Record},
};
use serde_json::json;
use sqlx::{Row as _, SqliteConnection};
use tracing::error;
use uuid::Uuid;

use crate::{
    SqliteStore,
    connection::{
        Bound, clock,
        error::{Failure, named},
    },
    records::row::{self, Stored},
    store::Unencrypted,
};

/// Each part reads only an index, and only if it has something to look for. For a `UNION` without `ALL`, SQLite
/// would read the table instead, to get the ids in order.
const ANY: &str = "
SELECT id FROM idempotency_key WHERE id IN (
  SELECT id FROM idempotency_key WHERE ($1 <> '[]' OR $3 <> '[]')
    AND (name IN (SELECT value FROM json_each($1)) OR operation IN (SELECT unhex(value, '-') FROM json_each($3)))
  UNION ALL SELECT id FROM idempotency_key WHERE $2 <> '[]' AND key IN (SELECT value FROM json_each($2)))
ORDER BY +created_at DESC";

const SAME: &str =
    "SELECT id FROM idempotency_key WHERE scope = $1 AND fingerprint = $2 ORDER BY +created_at DESC";

const TEXT: &str = "
SELECT id FROM idempotency_key
WHERE created_at >= coalesce((SELECT created_at FROM idempotency_key ORDER BY created_at DESC LIMIT 1 OFFSET $2), 0)
  AND (recovery_offset > 0 OR instr(recovery_data, $1) OR instr(response_body, $1))
ORDER BY created_at DESC LIMIT $3";

/// The number of candidates that a search reads first. Nearly every record can be a candidate of a search by
/// text, and then the first few are enough.
const FIRST: u32 = 200;

fn candidates(wanted: &Wanted<'_>, most: u32) -> Bound {
    match wanted {
        Wanted::Any { names, operations, keys } => {
            let operations: Vec<String> = operations.iter().map(ToString::to_string).collect();
            [names, keys, &operations]
                .iter()
                .fold(sqlx::query(ANY), |query, list| query.bind(json!(list).to_string()))
        }
        Wanted::SameRequest(like) => {
            sqlx::query(SAME).bind(like.id.scope().as_str()).bind(&like.fingerprint.to_bytes()[..])
        }
        Wanted::Content(_) | Wanted::With { .. } => {
            sqlx::query(TEXT).bind(wanted.text().map(String::into_bytes)).bind(Wanted::WINDOW).bind(most)
        }
    }
}

#[async_trait]
impl Search for Unencrypted {
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        named("search", async {
            let mut snapshot = self.database.read().await?;
            let (mut found, mut damaged) = (Vec::new(), None);
            'search: for (seen, most) in [(0, FIRST), (FIRST as usize, u32::MAX)] {
                let all = candidates(wanted, most).fetch_all(&mut *snapshot).await?;
                for candidate in all.iter().skip(seen) {
                    let query = sqlx::query("SELECT * FROM idempotency_key WHERE id = $1");
                    let row = query.bind(candidate.try_get::<i64, _>(0)?).fetch_one(&mut *snapshot).await?;
                    match row::id(&row).and_then(|id| Stored::of(id, &row)) {
                        Ok(stored) => {
                            let record = self.as_shown(stored, &mut snapshot).await?;
                            found.extend(wanted.matches(&record).then_some(record));
                        }
                        Err(failure) => damaged = Some(failure),
                    }
                    if found.len() >= wanted.limit() as usize {
                        break 'search;
                    }
                }
                if all.len() != FIRST as usize {
                    break;
                }
            }
            match damaged {
                Some(failure) if found.is_empty() => return Err(failure),
                Some(failure) => {
                    error!(error = %failure.of("search"), "a record cannot be read; correct it in SQL");
                }
                None => {}
            }
            Ok(found)
        })
        .await
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        named("search", async {
            let query = sqlx::query(
                "SELECT * FROM idempotency_key_decision ORDER BY decided_at DESC, id DESC LIMIT 100",
            );
            let rows = query.fetch_all(&mut *self.database.read().await?).await?;
            rows.iter().map(|row| Ok((row::id(row)?, row::decision(row)?))).collect()
        })
        .await
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        Ok((self.database.files.path().display().to_string(), clock::time(clock::now())))
    }

    async fn list_records(&self, filter: &Filter) -> Result<Listing, StoreError> {
        named("search", self.list(filter)).await
    }

    async fn count_begun(&self, span: Range<SystemTime>) -> Result<u64, StoreError> {
        named("search", self.begun(span)).await
    }

    async fn count_states(&self, newest: u32) -> Result<Counts, StoreError> {
        named("search", self.states(newest)).await
    }

    async fn messages_of(&self, operation: OperationId) -> Result<Vec<StoredMessage>, StoreError> {
        named("search", self.emitted_by(operation)).await
    }

    async fn list_jobs(&self, filter: &JobFilter) -> Result<JobListing, StoreError> {
        named("search", self.jobs(filter)).await
    }

    async fn find_messages(&self, ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        named("search", self.messages(ids)).await
    }

    async fn failing_events(&self, limit: u32) -> Result<Vec<StoredMessage>, StoreError> {
        named("search", self.events_with_error(limit)).await
    }
}

impl SqliteStore {
    /// Returns a record for an operator, with its whole journal and its extended lease. If parts of the
    /// journal are missing, the record is shown as one whose effects cannot be read.
    pub(super) async fn as_shown(
        &self,
        stored: Stored,
        tx: &mut SqliteConnection,
    ) -> Result<Record, Failure> {
        let mut record = stored.whole(tx).await?.unwrap_or(stored.record);
        self.queue.leases.apply(&mut record).await?;
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use sqlx::{AssertSqlSafe, sqlite::SqliteConnectOptions};

    use super::*;
    use crate::Settings;

    #[tokio::test]
    async fn a_search_by_name_or_key_reads_only_indexes() {
        let folder = tempfile::tempdir().unwrap();
        let options = SqliteConnectOptions::new().filename(folder.path().join("keys.db"));
        let store = SqliteStore::with(options, Settings::new()).await.unwrap();
        store.migrate().await.unwrap();
        let explain = sqlx::query(AssertSqlSafe(format!("EXPLAIN QUERY PLAN {ANY}")));
        let plan = explain.bind("[]").bind("[]").bind("[]").fetch_all(store.pool()).await.unwrap();
        let steps = plan.iter().map(|row| row.get::<&str, _>("detail"));
        let scans: Vec<_> = steps.filter(|step| step.starts_with("SCAN idempotency_key")).collect();
        assert!(scans.len() == 2 && scans.iter().all(|scan| scan.contains("COVERING INDEX")), "{scans:?}");
    }
}
