//! Replaces records by tombstones, because they are old or because their scope is erased.
//!
//! The beginning of a long journal is stored in pieces, called *parts*, in a table of their own.

use std::{collections::BTreeSet, time::Duration};

use futures_util::TryStreamExt as _;
use idem_core::{
    KeyId, KeyStatus, Scope, StoredResponse,
    admin::Erased,
    error::StoreErrorKind,
    outbox::OutboxStore as _,
    store::state::{self, TOMBSTONE},
};
use serde_json::json;
use sqlx::{Row as _, SqliteConnection};
use tracing::warn;

use crate::{
    SqliteStore,
    connection::{
        clock::{self, micros},
        error::Failure,
    },
    records::row::{self, Stored},
};

/// The number of rows in one transaction. Requests get the write lock between two transactions.
const BATCH: usize = 1000;

/// The tables that have content of a scope.
const TABLES: [&str; 4] =
    ["idempotency_key", "idempotency_key_part", "idempotency_key_decision", "idempotency_key_outbox"];

/// Does what `state::tombstone` does, for the rows whose ids are in `$1`.
const WRITE_TOMBSTONES: &str = "
DELETE FROM idempotency_key_part WHERE operation IN (
  SELECT operation FROM idempotency_key WHERE id IN (SELECT value FROM json_each($1)) AND recovery_offset > 0);
UPDATE idempotency_key SET token = token + 1, version = version + 1, fingerprint = $2, created_at = 0,
  status = 'completed', response_code = $3, response_headers = $4, response_body = $5,
  recovery_point = NULL, recovery_data = NULL, recovery_offset = 0, request_route = NULL, request_data = NULL,
  expires_at = coalesce($6, expires_at)
WHERE id IN (SELECT value FROM json_each($1))";

const FAILED: &str =
    "SELECT id FROM idempotency_key WHERE id IN (SELECT value FROM json_each($1)) AND status = 'failed'";

/// No migration adds this index, since it would slow each request of a service that never drops old
/// responses.
const INDEX: &str = "CREATE INDEX IF NOT EXISTS idempotency_key_answer ON idempotency_key (ended_at)
  WHERE ended_at IS NOT NULL AND created_at > 0";
const OLD: &str = "SELECT id FROM idempotency_key INDEXED BY idempotency_key_answer
  WHERE ended_at IS NOT NULL AND created_at > 0 AND ended_at <= $1 ORDER BY ended_at LIMIT $2";

/// Finds the rows of a scope, and reads only an index.
const OF_SCOPE: &str = "SELECT id FROM idempotency_key WHERE scope = $1";

/// Checks the scope again, because a row may have been swept since the search, and its id given to a row of
/// another scope.
const PAGE: &str = "SELECT id, scope, key, ended_at IS NULL AS is_open, fingerprint = $3 AS is_tombstone
  FROM idempotency_key NOT INDEXED WHERE id IN (SELECT value FROM json_each($2)) AND scope = $1";

/// Pairs of statements. The first finds the rows of a scope, each with whether it is to be deleted. The
/// second deletes those rows.
const DECISIONS: [&str; 2] = [
    "SELECT id, NOT EXISTS (SELECT 1 FROM idempotency_key k
       WHERE k.scope = d.scope AND k.key = d.key AND k.operation = d.operation AND k.ended_at IS NULL)
     FROM idempotency_key_decision d WHERE scope = $1",
    "DELETE FROM idempotency_key_decision WHERE id IN (SELECT value FROM json_each($1)) AND scope = $2",
];
const ACTIONS: [&str; 2] = [
    "SELECT id, NOT EXISTS (SELECT 1 FROM idempotency_key k
       WHERE k.scope = a.scope AND k.key = a.key AND k.operation = a.operation AND k.ended_at IS NULL)
     FROM idempotency_key_action a WHERE scope = $1",
    "DELETE FROM idempotency_key_action WHERE id IN (SELECT value FROM json_each($1)) AND scope = $2",
];
const MESSAGES: [&str; 2] = [
    "SELECT id, published_at IS NOT NULL FROM idempotency_key_outbox
     WHERE +operation IN (SELECT operation FROM idempotency_key WHERE scope = $1)",
    "DELETE FROM idempotency_key_outbox WHERE id IN (SELECT value FROM json_each($1)) AND published_at IS NOT NULL",
];

impl SqliteStore {
    pub(super) async fn drop_old(&self, older_than: Duration, limit: u32) -> Result<u64, Failure> {
        let database = &self.database;
        let indexed = sqlx::query("SELECT 1 FROM sqlite_schema WHERE name = 'idempotency_key_answer'");
        let is_indexed = indexed.fetch_optional(&mut *database.read().await?).await?.is_some();
        let mut write = database.write().await?;
        if !is_indexed {
            sqlx::raw_sql(INDEX).execute(&mut *write).await?;
        }
        let old = sqlx::query_scalar(OLD).bind(write.time() - micros(older_than)).bind(limit);
        let ids = old.fetch_all(&mut *write).await?;
        write_tombstones(&ids, StoredResponse::expired_unfinished(), Some(write.time()), &mut write).await?;
        write.end(database, !is_indexed || !ids.is_empty()).await?;
        Ok(ids.len() as u64)
    }

    pub(super) async fn erase(&self, scope: &Scope, dry_run: bool) -> Result<Erased, Failure> {
        let (database, mut erased) = (&self.database, Erased::default());
        let of_scope = sqlx::query_scalar(OF_SCOPE).bind(scope.as_str());
        let mut rows: Vec<i64> = of_scope.fetch_all(&mut *database.read().await?).await?;
        // In their stored order, the rows of a transaction share pages, and so do their entries in the
        // indexes of times.
        rows.sort_unstable();
        let mut open = Vec::new();
        for rows in rows.chunks(BATCH) {
            if dry_run {
                page(scope, rows, &mut erased, &mut open, &mut *database.read().await?).await?;
            } else {
                let mut write = database.write().await?;
                let ids = page(scope, rows, &mut erased, &mut open, &mut write).await?;
                write_tombstones(&ids, state::erased_failure(scope), None, &mut write).await?;
                write.end(database, !ids.is_empty()).await?;
            }
        }
        open.sort_unstable_by(|a, b| a.key().as_str().cmp(b.key().as_str()));
        for id in &open {
            erased.leave_open(id);
        }
        (erased.decisions, _) = self.delete(DECISIONS, scope, dry_run).await?;
        let has_actions = self.has_actions().await?;
        if has_actions {
            erased.decisions += self.delete(ACTIONS, scope, dry_run).await?.0;
        }
        (erased.messages, erased.unpublished) = self.delete(MESSAGES, scope, dry_run).await?;
        if dry_run {
            return Ok(erased);
        }
        if erased.unpublished == 0 && self.outbox_depth().await.is_ok_and(|depth| depth.dead > 0) {
            warn!(
                "the outbox has dead letters, and an erase cannot tell the scope of those whose record is gone"
            );
        }
        // The tables are rewritten even if nothing was found: an earlier call may have stopped here, or a
        // sweep may have left a copy of a row.
        for table in TABLES.into_iter().chain(has_actions.then_some(super::log::ACTIONS)) {
            database.rewrite(table).await?;
        }
        if !database.empty_log().await {
            let reason = "the rows are erased, but a long read keeps their old content in SQLite's log: \
                          end it first, and stop Litestream if it runs, since its read never ends";
            return Err(Failure::new(StoreErrorKind::Unknown, reason));
        }
        Ok(erased)
    }

    /// Returns how many rows are deleted and how many stay. The search holds no write lock.
    async fn delete(
        &self,
        [search, delete]: [&'static str; 2],
        scope: &Scope,
        dry_run: bool,
    ) -> Result<(u64, u64), Failure> {
        let mut snapshot = self.database.read().await?;
        let search = sqlx::query(search).bind(scope.as_str()).fetch(&mut *snapshot);
        let (mut batches, mut gone, mut left) = (search.try_chunks(BATCH), 0, 0);
        while let Some(rows) = batches.try_next().await.map_err(|error| error.1)? {
            let mut ids: Vec<String> = Vec::new();
            for row in &rows {
                if row.try_get(1)? {
                    ids.push(row.try_get_unchecked(0)?);
                }
            }
            let mut deleted = ids.len() as u64;
            if !dry_run && deleted > 0 {
                let query = sqlx::query(delete).bind(json!(ids).to_string()).bind(scope.as_str());
                deleted = self.database.execute(|_| query).await?;
            }
            (gone, left) = (gone + deleted, left + rows.len() as u64 - deleted);
        }
        Ok((gone, left))
    }
}

/// Returns those of `rows` that belong to the scope, have ended and still have content, and counts them in
/// `erased`. Adds the scope's unfinished records to `open`.
async fn page(
    scope: &Scope,
    rows: &[i64],
    erased: &mut Erased,
    open: &mut Vec<KeyId>,
    tx: &mut SqliteConnection,
) -> Result<Vec<i64>, Failure> {
    let query = sqlx::query(PAGE).bind(scope.as_str()).bind(json!(rows).to_string()).bind(&TOMBSTONE[..]);
    let (rows, mut ids) = (query.fetch_all(tx).await?, Vec::new());
    for row in &rows {
        if row.try_get("is_open")? {
            open.push(row::id(row)?);
        } else if !row.try_get::<bool, _>("is_tombstone")? {
            ids.push(row.try_get("id")?);
        }
    }
    erased.records += ids.len() as u64;
    Ok(ids)
}

/// Replaces records by tombstones. Only failed records are decoded, to learn whether they have done
/// something, which is assumed of a damaged record. Those that have done something get the response
/// `of_failure`. `frees_at` is the new expiry of the other failed records, if records are dropped for their
/// age.
async fn write_tombstones(
    ids: &[i64],
    of_failure: StoredResponse,
    frees_at: Option<i64>,
    tx: &mut SqliteConnection,
) -> sqlx::Result<()> {
    let mut not_done = BTreeSet::new();
    let failed: Vec<i64> =
        sqlx::query_scalar(FAILED).bind(json!(ids).to_string()).fetch_all(&mut *tx).await?;
    for &id in &failed {
        let row =
            sqlx::query("SELECT * FROM idempotency_key WHERE id = $1").bind(id).fetch_one(&mut *tx).await?;
        if let Ok(stored) = row::id(&row).and_then(|id| Stored::of(id, &row))
            && let Ok(record) = stored.whole(tx).await?
            && state::status(Some(&record), clock::time(clock::now())) == KeyStatus::Unknown
        {
            not_done.insert(id);
        }
    }
    let mut unfinished = BTreeSet::from_iter(failed);
    let done = ids.iter().filter(|id| !unfinished.contains(id)).collect::<Vec<_>>();
    unfinished.retain(|id| !not_done.contains(id));
    for (ids, response, expires_at) in [
        (json!(done), StoredResponse::expired(), None),
        (json!(unfinished), of_failure, None),
        (json!(not_done), StoredResponse::cancelled(), frees_at),
    ] {
        let query =
            sqlx::query(WRITE_TOMBSTONES).bind(ids.to_string()).bind(&TOMBSTONE[..]).bind(response.status());
        let query = query.bind(response.encode_headers().to_vec()).bind(&response.body()[..]);
        query.bind(expires_at).execute(&mut *tx).await?;
    }
    Ok(())
}
