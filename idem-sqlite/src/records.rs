//! The records of one transaction: read together, decided one by one, and written together.
//!
//! `row.rs` converts a record, and keeps the start of a long recovery point in a table of parts. `leases.rs`
//! has the extensions of leases, which are in a second file.

pub(crate) mod call;
pub(crate) mod group;
pub(crate) mod leases;
pub(crate) mod messages;
mod parameters;
pub(crate) mod row;
mod statements;
pub(crate) mod writes;

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use idem_core::{
    KeyId,
    admin::LoggedDecision,
    store::{Claim, Record, State},
};
use sqlx::{AssertSqlSafe, SqliteConnection, sqlite::SqliteRow};

use crate::connection::{
    Database,
    clock::{stored, time},
    error::Failure,
    write::{FirstRead, Write},
};
use call::{Call, CallResult};
use leases::Leases;
use row::Stored;
use statements::{READ, READ_ONE, REPLACE, WRITE, WRITE_AND_COMMIT, chunks};

pub(crate) fn first_read(id: &KeyId) -> FirstRead<'_> {
    FirstRead(&READ_ONE, [id.scope().as_str(), id.key().as_str()])
}

/// The records that one transaction has read and changed. A damaged row fails only the calls for its key.
pub(crate) struct Records {
    rows: HashMap<KeyId, Result<Stored, Failure>>,
    changed: BTreeSet<KeyId>,
    /// Whether a new operation has replaced a record, which changes columns that the usual write leaves out.
    has_replaced: bool,
}

impl Records {
    pub(crate) async fn read(ids: Vec<&KeyId>, tx: &mut SqliteConnection) -> Result<Self, Failure> {
        Self::read_after(None, ids, tx).await
    }

    /// Reads the records of `ids`. `first` is a key that was read together with `BEGIN`, with the rows that
    /// were found. That key is not read again.
    pub(crate) async fn read_after(
        first: Option<(&KeyId, Vec<SqliteRow>)>,
        mut ids: Vec<&KeyId>,
        tx: &mut SqliteConnection,
    ) -> Result<Self, Failure> {
        let (first, found) = first.unzip();
        let mut found = found.unwrap_or_default();
        ids.retain(|id| Some(*id) != first);
        ids.sort_unstable();
        ids.dedup();
        for (sql, ids) in chunks(&READ, &ids) {
            let query = ids
                .iter()
                .fold(sqlx::query(sql), |query, id| query.bind(id.scope().as_str()).bind(id.key().as_str()));
            found.append(&mut query.fetch_all(&mut *tx).await?);
        }
        let mut rows = HashMap::with_capacity(found.len());
        for row in found {
            let id = row::id(&row)?;
            rows.insert(id.clone(), Stored::of(id, &row));
        }
        Ok(Self { rows, changed: BTreeSet::new(), has_replaced: false })
    }

    pub(crate) fn get(&self, id: &KeyId) -> Result<Option<&Stored>, Failure> {
        self.rows.get(id).map(Result::as_ref).transpose().map_err(Failure::clone)
    }

    /// Returns whether the record has the claim's fencing token, and is in progress.
    pub(crate) fn is_held_by(&self, claim: &Claim) -> Result<bool, Failure> {
        let record = self.get(claim.id())?.map(|stored| &stored.record);
        Ok(record.is_some_and(|it| it.fence() == claim.fence() && it.state == State::InProgress))
    }

    /// Applies a call to its record in memory. The call's result is valid only after the
    /// [`commit`](Self::commit). An outer error fails the whole transaction, and an inner one only this call.
    pub(crate) async fn apply(
        &mut self,
        call: &Call,
        now: i64,
        leases: &Leases,
        tx: &mut SqliteConnection,
    ) -> Result<CallResult, Failure> {
        let refused = |failure: Failure| Ok(Err(failure.of(call.name())));
        let old = match self.get(call.id()) {
            Ok(old) => old,
            Err(failure) => return refused(failure),
        };
        let mut record = match old {
            Some(old) if call.reads_point(&old.record, time(now)) => match old.whole(tx).await? {
                Ok(record) => Some(record),
                Err(failure) => return refused(failure),
            },
            old => old.map(|old| old.record.clone()),
        };
        if let Some(record) = &mut record
            && matches!(call, Call::Claim(_) | Call::Renew(..) | Call::Resolve(..))
            && (record.is_stuck(time(now)) || matches!(call, Call::Renew(..)))
            && let Err(failure) = leases.apply(record).await
        {
            return refused(failure);
        }
        let (write, result) = call.decide(record.as_ref(), time(now));
        let Some(write) = write else { return Ok(result) };
        if let Call::Resolve(seen, decision, decided, _) = call {
            log(&seen.id, &LoggedDecision::of(seen, decision, decided, time(now)), tx).await?;
        }
        self.put(write, tx).await?;
        Ok(result)
    }

    /// Replaces a record that was read, or adds one that was missing. [`commit`](Self::commit) has to follow.
    pub(crate) async fn put(&mut self, record: Record, tx: &mut SqliteConnection) -> Result<(), Failure> {
        let id = record.id.clone();
        let lasting = |it: &Record| (it.operation, it.created_at);
        self.has_replaced |= self.get(&id)?.is_some_and(|old| lasting(&old.record) != lasting(&record));
        let stored = Stored::split(record, self.get(&id)?, tx).await?;
        self.rows.insert(id.clone(), Ok(stored));
        self.changed.insert(id);
        Ok(())
    }

    /// Returns a record with all that its status depends on: its lease, and the journal of a failed one.
    pub(crate) async fn for_status(
        &self,
        id: &KeyId,
        leases: &Leases,
        tx: &mut SqliteConnection,
    ) -> Result<Option<Record>, Failure> {
        let Some(stored) = self.get(id)? else { return Ok(None) };
        let is_failed = matches!(stored.record.state, State::Failed { .. });
        let mut record = if is_failed { stored.whole(tx).await?? } else { stored.record.clone() };
        leases.apply(&mut record).await?;
        Ok(Some(record))
    }

    /// Commits if anything was written. Otherwise it rolls back, which saves a sync.
    pub(crate) async fn end(self, write: Write, database: &Database) -> Result<(), Failure> {
        if self.changed.is_empty() {
            write.end(database, false).await
        } else {
            self.commit(write, database).await
        }
    }

    /// Writes the changed records, and commits.
    pub(crate) async fn commit(self, mut write: Write, database: &Database) -> Result<(), Failure> {
        if let Some(only) = self.changed.first().filter(|_| self.changed.len() == 1 && !self.has_replaced)
            && let Some(record) = self.get(only)?
        {
            let query = record.bind(sqlx::query(AssertSqlSafe(Arc::clone(&WRITE_AND_COMMIT))));
            return write.commit_by(database, query, 1).await;
        }
        let changed: Vec<&Stored> = self.changed.iter().filter_map(|id| self.get(id).ok()?).collect();
        for (sql, rows) in chunks(if self.has_replaced { &REPLACE } else { &WRITE }, &changed) {
            let query = rows.iter().fold(sqlx::query(sql), |query, row| row.bind(query));
            query.execute(&mut *write).await?;
        }
        write.commit(database).await
    }
}

/// Adds an entry to the log of decisions.
pub(crate) async fn log(id: &KeyId, entry: &LoggedDecision, tx: &mut SqliteConnection) -> sqlx::Result<()> {
    sqlx::query("INSERT INTO idempotency_key_decision VALUES (NULL, $1, $2, $3, $4, $5, $6, $7)")
        .bind(id.scope().as_str())
        .bind(id.key().as_str())
        .bind(&entry.operation.to_bytes()[..])
        .bind(entry.decision)
        .bind(entry.decided.by())
        .bind(entry.decided.reason())
        .bind(stored(entry.at))
        .execute(tx)
        .await
        .map(drop)
}
