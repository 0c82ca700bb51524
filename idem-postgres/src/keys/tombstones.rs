//! Reads the status of a key, cancels a key, and replaces records by their tombstones.

use std::time::{Duration, SystemTime};

use idem_core::{
    KeyId, KeyStatus, Scope, StoredResponse,
    admin::Erased,
    error::{StoreError, StoreErrorKind},
    store::{Record, State, state},
};
use sqlx::postgres::PgRow;
use tracing::warn;
use uuid::Uuid;

use crate::{
    connection::{ATTEMPTS, Bound, Columns, Kind, bigint, counted, micros, stamp},
    sql::Statement,
    store::PostgresStore,
};

/// The records of a scope that one statement erases.
const ERASE_PAGE_SIZE: i64 = 1000;

/// The records that [`Statement::Entomb`] replaces if they have not changed, as its arrays.
#[derive(Default)]
struct SeenVersions {
    scopes: Vec<String>,
    keys: Vec<String>,
    operations: Vec<Uuid>,
    versions: Vec<i64>,
}

impl SeenVersions {
    fn of(record: &Record) -> Self {
        Self {
            scopes: vec![record.id.scope().as_str().to_owned()],
            keys: vec![record.id.key().as_str().to_owned()],
            operations: vec![Uuid::from_bytes(record.operation.to_bytes())],
            versions: vec![bigint(record.version)],
        }
    }

    fn add(&mut self, row: &Columns<'_>) -> Result<(), StoreError> {
        self.scopes.push(row.value("scope")?);
        self.keys.push(row.value("key")?);
        self.operations.push(row.value("operation")?);
        self.versions.push(row.value("version")?);
        Ok(())
    }
}

fn with_response<'q>(query: Bound<'q>, response: &StoredResponse) -> Bound<'q> {
    query
        .bind(response.status().cast_signed())
        .bind(&response.encode_headers()[..])
        .bind(&response.body()[..])
}

fn kept_changing(kind: Kind) -> StoreError {
    StoreError::new(StoreErrorKind::Unavailable, kind.label()).because("a record changed in every attempt")
}

impl PostgresStore {
    /// Reads a record with all that its status depends on, and the server's time.
    pub(super) async fn read_with_time(
        &self,
        kind: Kind,
        id: &KeyId,
    ) -> Result<Option<(Record, SystemTime)>, StoreError> {
        let rows = self.call(kind).fetch_for_key(Statement::KeyStatus, id).await?;
        let Some(row) = rows.first().map(|row| Columns::of(row, kind.label())) else { return Ok(None) };
        let (record, now) = (row.record()?, row.time("now")?);
        if !matches!(record.state, State::Failed { .. }) {
            return Ok(Some((record, now)));
        }
        Ok(self.whole_record(kind, record).await?.map(|record| (record, now)))
    }

    pub(super) async fn cancel(&self, id: &KeyId, retention: Duration) -> Result<KeyStatus, StoreError> {
        let (kind, response) = (Kind::CancelKey, StoredResponse::cancelled());
        for _ in 0..ATTEMPTS {
            let is_written = if let Some((record, now)) = self.read_with_time(kind, id).await? {
                let status = state::status(Some(&record), now);
                if status != KeyStatus::Unknown {
                    return Ok(status);
                }
                let times = [now, record.expires_at.max(now + retention)].map(Some);
                let has_parts = self.has_parts(kind).await?;
                self.write_tombstones(kind, has_parts, &SeenVersions::of(&record), &response, times).await?
                    > 0
            } else {
                let bind = |query: Bound<'static>| {
                    let query = query.bind(id.scope().as_str()).bind(id.key().as_str());
                    with_response(query.bind(micros(retention)).bind(id.name()), &response)
                };
                !self.call(kind).fetch(Statement::Cancel, bind).await?.is_empty()
            };
            if is_written {
                return Ok(KeyStatus::Cancelled);
            }
        }
        Err(kept_changing(kind))
    }

    pub(super) async fn drop_old_responses(
        &self,
        older_than: Duration,
        limit: u32,
    ) -> Result<u64, StoreError> {
        let kind = Kind::DropAnswers;
        let bind = |query: Bound<'static>| query.bind(micros(older_than)).bind(i64::from(limit));
        let rows = self.call(kind).fetch(Statement::OldAnswers, bind).await?;
        let has_parts = !rows.is_empty() && self.has_parts(kind).await?;
        self.replace_content(kind, has_parts, rows.iter().collect(), StoredResponse::expired_unfinished())
            .await
    }

    /// Replaces the listed records by tombstones, as `state::tombstone` does, or as `state::dropped` does if
    /// they are listed for their age. Only failed records are read in full. A failed record that may have
    /// done something, or is damaged, gets `unfinished_response`.
    async fn replace_content(
        &self,
        kind: Kind,
        has_parts: bool,
        rows: Vec<&PgRow>,
        unfinished_response: StoredResponse,
    ) -> Result<u64, StoreError> {
        let [mut done, mut unfinished, mut not_done] = <[SeenVersions; 3]>::default();
        let mut frees_at = None;
        for row in rows.into_iter().map(|row| Columns::of(row, kind.label())) {
            if row.value::<&str>("status")? != "failed" {
                done.add(&row)?;
                continue;
            }
            match async { self.read_with_time(kind, &row.id()?).await }.await {
                Ok(Some((record, now))) if state::status(Some(&record), now) == KeyStatus::Unknown => {
                    frees_at = (kind == Kind::DropAnswers).then_some(now);
                    not_done.add(&row)?;
                }
                Err(error) if error.kind() != StoreErrorKind::Corrupt => return Err(error),
                Ok(_) | Err(_) => unfinished.add(&row)?,
            }
        }
        let mut replaced = 0;
        for (seen, response, expires_at) in [
            (done, StoredResponse::expired(), None),
            (unfinished, unfinished_response, None),
            (not_done, StoredResponse::cancelled(), frees_at),
        ] {
            replaced += self.write_tombstones(kind, has_parts, &seen, &response, [None, expires_at]).await?;
        }
        Ok(replaced)
    }

    pub(super) async fn erase(&self, scope: &Scope, dry_run: bool) -> Result<Erased, StoreError> {
        let (kind, mut erased, mut after) = (Kind::EraseScope, Erased::default(), Some(String::new()));
        // A role without rights on a table must get an error, and no report that all is erased.
        let (has_parts, has_actions) =
            (self.has_table(kind, "part").await?, self.has_table(kind, "action").await?);
        let mut operations = Vec::new();
        while let Some(key) = after {
            after = self.erase_page(scope, &key, (has_parts, dry_run), &mut erased, &mut operations).await?;
        }
        let beside = [
            (Statement::EraseParts, "part", has_parts),
            (Statement::EraseDecisions, "decision", true),
            (Statement::EraseActions, "action", has_actions),
        ];
        let beside: Vec<_> = beside.into_iter().filter(|(.., exists)| *exists).collect();
        for &(statement, ..) in &beside {
            let rows =
                self.call(kind).fetch(statement, |query| query.bind(scope.as_str()).bind(!dry_run)).await?;
            let row = Columns::of(rows.first().ok_or_else(|| kept_changing(kind))?, kind.label());
            if statement != Statement::EraseParts {
                erased.decisions += row.count("erased")?;
            }
        }
        self.erase_messages(operations, dry_run, &mut erased).await?;
        if dry_run {
            return Ok(erased);
        }
        if erased.unpublished == 0 && self.read_depth().await.is_ok_and(|depth| depth.dead > 0) {
            warn!(
                "the outbox has dead letters, and an erase cannot tell the scope of those whose record is gone"
            );
        }
        // The values that `pg_stats` has sampled are replaced even if nothing was found: an earlier call may
        // have stopped here, or a sweep may have deleted records whose values are still there.
        self.refresh_statistics(beside.iter().map(|(_, suffix, _)| *suffix).collect()).await;
        Ok(erased)
    }

    /// Reads the outbox page by page, and deletes the published messages of these operations.
    async fn erase_messages(
        &self,
        mut operations: Vec<Uuid>,
        dry_run: bool,
        erased: &mut Erased,
    ) -> Result<(), StoreError> {
        const READ_PAGE_SIZE: i64 = 5_000;
        const DELETE_BATCH_SIZE: usize = 1_000;
        let kind = Kind::EraseScope;
        operations.sort_unstable();
        let mut next = (!operations.is_empty()).then_some(Uuid::nil());
        while let Some(from) = next.take() {
            let rows = self
                .call(kind)
                .fetch(Statement::EmittedMessages, |query| query.bind(from).bind(READ_PAGE_SIZE))
                .await?;
            let mut published = Vec::new();
            for row in rows.iter().map(|row| Columns::of(row, kind.label())) {
                let id: Uuid = row.value("id")?;
                next = id.as_u128().checked_add(1).map(Uuid::from_u128);
                if row
                    .value::<Option<Uuid>>("operation")?
                    .is_none_or(|it| operations.binary_search(&it).is_err())
                {
                    continue;
                }
                if row.value("is_published")? {
                    published.push(id);
                } else {
                    erased.unpublished += 1;
                }
            }
            for ids in published.chunks(DELETE_BATCH_SIZE) {
                let mut deleted = ids.len() as u64;
                if !dry_run {
                    let rows =
                        self.call(kind).fetch(Statement::DeletePublished, |query| query.bind(ids)).await?;
                    deleted = counted(&rows, kind, "erased")?;
                }
                // The others were emitted again, or swept. Either way, the next erase finds out.
                erased.messages += deleted;
                erased.unpublished += ids.len() as u64 - deleted;
            }
        }
        Ok(())
    }

    /// Takes erased content out of `pg_stats`, under a lock that stops no read or write. The server skips a
    /// table that is locked or belongs to another role with a warning, which sqlx logs.
    async fn refresh_statistics(&self, suffixes: Vec<&str>) {
        let beside = suffixes.into_iter().chain(["outbox"]);
        for table in beside.map(|suffix| self.settings.beside(suffix)).chain([self.settings.qualified()]) {
            let analyze = format!("ANALYZE (SKIP_LOCKED) {table}");
            if let Err(error) = self.call(Kind::EraseScope).inspect(analyze, |query| query).await {
                warn!(%table, %error, "pg_stats may keep erased content: run ANALYZE on the table");
            }
        }
    }

    /// Erases the records after a key, and returns the last key. A page in which a record has changed is read
    /// again.
    async fn erase_page(
        &self,
        scope: &Scope,
        after: &str,
        (has_parts, dry_run): (bool, bool),
        erased: &mut Erased,
        operations: &mut Vec<Uuid>,
    ) -> Result<Option<String>, StoreError> {
        let kind = Kind::EraseScope;
        for _ in 0..ATTEMPTS {
            let bind = |query: Bound<'static>| query.bind(scope.as_str()).bind(after).bind(ERASE_PAGE_SIZE);
            let rows = self.call(kind).fetch(Statement::OfScope, bind).await?;
            let (mut ended, mut open) = (Vec::new(), Vec::new());
            for row in &rows {
                let columns = Columns::of(row, kind.label());
                if columns.value("is_open")? {
                    open.push(columns.id()?);
                } else if !columns.value::<bool>("is_tombstone")? {
                    ended.push(row);
                }
            }
            let found = ended.len() as u64;
            let unfinished_response = state::erased_failure(scope);
            let replaced = if dry_run {
                found
            } else {
                self.replace_content(kind, has_parts, ended, unfinished_response).await?
            };
            erased.records += replaced;
            if replaced == found {
                for id in &open {
                    erased.leave_open(id);
                }
                for row in &rows {
                    operations.push(Columns::of(row, kind.label()).value("operation")?);
                }
                return rows.last().map(|row| Columns::of(row, kind.label()).value("key")).transpose();
            }
        }
        Err(kept_changing(kind))
    }

    /// Returns the number of records that it has replaced. `times` are a new end and a new expiry.
    async fn write_tombstones(
        &self,
        kind: Kind,
        has_parts: bool,
        seen: &SeenVersions,
        response: &StoredResponse,
        times: [Option<SystemTime>; 2],
    ) -> Result<u64, StoreError> {
        if seen.keys.is_empty() {
            return Ok(0);
        }
        let [ended_at, expires_at] = times.map(|time| time.map(stamp));
        let bind = |query: Bound<'static>| {
            let query = query.bind(&seen.scopes).bind(&seen.keys).bind(&seen.operations).bind(&seen.versions);
            with_response(query, response).bind(ended_at).bind(expires_at)
        };
        let statement = if has_parts { Statement::EntombParts } else { Statement::Entomb };
        let rows = self.call(kind).fetch(statement, bind).await?;
        counted(&rows, kind, "replaced")
    }
}
