//! The lists and counts of the console.

use std::{ops::Range, time::SystemTime};

use idem_core::{
    Scope,
    admin::{Counts, Filter, Listing, copy::StoredMessage},
    store::{
        __private::{ANSWERED, SEALED},
        OperationId,
    },
};
use serde_json::Value;
use sqlx::{AssertSqlSafe, Row as _, SqliteConnection};
use tracing::error;

use crate::{
    SqliteStore,
    connection::{
        clock::{self, stored, time},
        error::Failure,
    },
    copy,
    records::row::{self, array},
};

/// A scope with fewer records is read as a whole. A larger scope is searched by time, since its records are
/// near each other there.
const SMALL_SCOPE: u32 = 10_000;

/// The sources of a list's rows, each through another index. `LIMIT -1` keeps the planner from choosing a
/// different index.
const ALL: &str = "idempotency_key";
const IN_SCOPE: &str = "(SELECT * FROM idempotency_key WHERE scope = $5 LIMIT -1)";
const IN_PROGRESS: &str = "idempotency_key INDEXED BY idempotency_key_lease";

/// The start of a long journal is in another table, so [`Filter::matches`] has to check its route.
fn matching(from: &str) -> String {
    let open = if from == IN_PROGRESS { "ended_at IS NULL AND" } else { "" };
    format!(
        "SELECT * FROM {from} WHERE {open}
created_at >= $1 AND (created_at, operation) < ($2, $3) AND status = coalesce($4, status) AND scope = coalesce($5, scope)
AND fingerprint = coalesce($6, fingerprint) AND (NOT $10 OR recovery_point IS NOT '{ANSWERED}')
AND ($7 IS NULL OR request_route IN ($7, '{SEALED}' || $7) OR recovery_offset > 0 OR instr(recovery_data, $8))
ORDER BY created_at DESC, operation DESC LIMIT $9"
    )
}

const WINDOW: &str = "SELECT created_at FROM idempotency_key WHERE created_at >= $1 AND created_at < $2
  ORDER BY created_at DESC LIMIT 1 OFFSET $3";

const STATES: &str = "
SELECT count(*), count(*) FILTER (WHERE status = 'completed'), count(*) FILTER (WHERE status = 'failed'),
  (SELECT count(*) FROM idempotency_key WHERE ended_at IS NULL AND lease_until > $2)
FROM (SELECT status FROM idempotency_key WHERE created_at > 0 ORDER BY created_at DESC LIMIT $1)";

/// No index leads from an operation to its messages.
const MESSAGES: &str = "
SELECT id, seq, operation, topic, order_key, content_type, x'' AS headers, x'' AS payload, token, tries, error,
  created_at, due_at, published_at, expires_at, dead_at
FROM idempotency_key_outbox WHERE seq IN (
  SELECT seq FROM (
    SELECT * FROM (SELECT seq, operation FROM idempotency_key_outbox
      WHERE published_at IS NULL AND dead_at IS NULL ORDER BY due_at DESC LIMIT $2)
    UNION ALL SELECT * FROM (SELECT seq, operation FROM idempotency_key_outbox
      WHERE dead_at IS NOT NULL ORDER BY dead_at DESC LIMIT $2)
    UNION ALL SELECT * FROM (SELECT seq, operation FROM idempotency_key_outbox
      WHERE published_at IS NOT NULL ORDER BY expires_at DESC LIMIT $2))
  WHERE operation = $1)
ORDER BY seq LIMIT 100";

impl SqliteStore {
    pub(super) async fn list(&self, filter: &Filter) -> Result<Listing, Failure> {
        let mut snapshot = self.database.read().await?;
        let (from, window) = choose_source(filter, &mut snapshot).await?;
        let rows = sqlx::query(AssertSqlSafe(matching(from)))
            .bind(window.unwrap_or(stored(filter.since)))
            .bind(stored(filter.before.0))
            .bind(&filter.before.1.to_bytes()[..])
            .bind(filter.state)
            .bind(filter.scope.as_ref().map(Scope::as_str))
            .bind(filter.fingerprint.map(|it| it.to_bytes().to_vec()))
            .bind(filter.route.as_deref())
            .bind(filter.route.as_deref().map(|route| Value::from(route).to_string().into_bytes()))
            .bind(filter.limit)
            .bind(filter.may_skip_answered)
            .fetch_all(&mut *snapshot)
            .await?;
        let mut listing = Listing::default();
        listing.next = match rows.last().filter(|_| rows.len() >= filter.limit as usize) {
            Some(last) => {
                Some((time(last.try_get("created_at")?), OperationId::from_bytes(array(last, "operation")?)))
            }
            None => window.map(|end| Filter::at(time(end))),
        };
        for row in &rows {
            match row::id(row).and_then(|id| row::Stored::of(id, row)) {
                Ok(stored) => listing.records.push(self.as_shown(stored, &mut snapshot).await?),
                Err(failure) => {
                    error!(error = %failure.of("search"), "a record cannot be read; correct it in SQL");
                    listing.unreadable.push(row.try_get("name").unwrap_or_default());
                }
            }
        }
        listing.records.retain(|record| filter.matches(record));
        Ok(listing)
    }

    pub(super) async fn begun(&self, span: Range<SystemTime>) -> Result<u64, Failure> {
        let sql = "SELECT count(*) FROM idempotency_key WHERE created_at >= $1 AND created_at < $2";
        let count = sqlx::query_scalar(sql).bind(stored(span.start)).bind(stored(span.end));
        Ok(count.fetch_one(&mut *self.database.read().await?).await?)
    }

    pub(super) async fn states(&self, newest: u32) -> Result<Counts, Failure> {
        let (query, mut it) = (sqlx::query_as(STATES).bind(newest).bind(clock::now()), Counts::default());
        (it.newest, it.completed, it.failed, it.running) =
            query.fetch_one(&mut *self.database.read().await?).await?;
        Ok(it)
    }

    pub(super) async fn emitted_by(&self, operation: OperationId) -> Result<Vec<StoredMessage>, Failure> {
        let query = sqlx::query(MESSAGES).bind(&operation.to_bytes()[..]).bind(Filter::WINDOW);
        query.fetch_all(&mut *self.database.read().await?).await?.iter().map(copy::message).collect()
    }
}

/// Chooses the source of a list's rows, and the oldest `created_at` that the statement may reach.
async fn choose_source(
    filter: &Filter,
    tx: &mut SqliteConnection,
) -> sqlx::Result<(&'static str, Option<i64>)> {
    if !filter.is_selective() {
        return Ok((ALL, None));
    }
    if filter.state == Some("in_progress") {
        return Ok((IN_PROGRESS, None));
    }
    if let Some(scope) = &filter.scope {
        let beyond = sqlx::query("SELECT 1 FROM idempotency_key WHERE scope = $1 LIMIT 1 OFFSET $2");
        if beyond.bind(scope.as_str()).bind(SMALL_SCOPE).fetch_optional(&mut *tx).await?.is_none() {
            return Ok((IN_SCOPE, None));
        }
    }
    let window = sqlx::query_scalar(WINDOW).bind(stored(filter.since)).bind(stored(filter.before.0));
    Ok((ALL, window.bind(Filter::WINDOW).fetch_optional(tx).await?))
}
