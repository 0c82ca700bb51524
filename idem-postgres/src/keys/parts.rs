//! Stores long recovery points in *parts*. The beginning of such a point, which later checkpoints do not
//! change, is appended to a table of parts, so a checkpoint writes only what is new.
//!
//! The record's `recovery_data` then has a header and the rest. The header is [`MAGIC`], the fencing token of
//! the writer, and the length of all parts, as big-endian `u64`s. Code that knows no parts finds it corrupt,
//! and runs nothing.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use idem_core::{
    KeyId,
    error::{StoreError, StoreErrorKind},
    store::{Claim, Record, RecoveryPoint},
};
use sha2::{Digest as _, Sha256};
use tracing::warn;

use crate::{
    connection::{Columns, Kind, delete},
    sql::Statement,
    store::PostgresStore,
};

const MAGIC: &[u8] = b"\0idem parts 1\0";
const HEADER: usize = MAGIC.len() + 16;

/// One write of a long point.
pub(crate) struct Split {
    /// The header and the remaining bytes, which go into the record.
    pub(crate) head: Vec<u8>,
    pub(crate) part: Bytes,
    /// The header that the record must have. `None` for a first part.
    pub(crate) after: Option<Vec<u8>>,
}

impl Split {
    pub(crate) fn of(point: &RecoveryPoint, claim: &Claim, start: usize) -> Self {
        let (stable, token) = (point.stable(), claim.fence().token);
        let mut part = point.data_from(start);
        let rest = part.split_off(stable.end - start);
        if stable.end == 0 || HEADER + rest.len() > RecoveryPoint::MAX_DATA {
            return Self::whole(point);
        }
        let head = [&header(token, stable.end), &*rest].concat();
        Self { head, part, after: (start > 0).then(|| header(token, start)) }
    }

    /// Splits a point that a record cannot hold as it is.
    pub(crate) fn if_long(point: &RecoveryPoint) -> Option<Self> {
        needs_parts(point).then(|| Self::whole(point))
    }

    /// Puts all data into one part. The header has a digest of the data in place of the fencing token. So
    /// nothing is appended to the part, and two writes have the same head only if they have the same data.
    pub(crate) fn whole(point: &RecoveryPoint) -> Self {
        let digest = Sha256::digest(point.data()).first_chunk().map_or(0, |first| u64::from_be_bytes(*first));
        Self { head: header(digest | (1 << 63), point.data().len()), part: point.data().clone(), after: None }
    }
}

fn needs_parts(point: &RecoveryPoint) -> bool {
    point.data().len() > RecoveryPoint::MAX_DATA || head(Some(point)).is_some()
}

fn header(token: u64, length: usize) -> Vec<u8> {
    [MAGIC, &token.to_be_bytes(), &(length as u64).to_be_bytes()].concat()
}

/// Returns the length of the parts and the rest, if the point is only the head of a long one.
fn head(point: Option<&RecoveryPoint>) -> Option<(u64, &[u8])> {
    let (length, rest) = point?.data().strip_prefix(MAGIC)?.get(8..)?.split_first_chunk()?;
    Some((u64::from_be_bytes(*length), rest))
}

impl PostgresStore {
    /// Returns whether the table with this suffix exists, and this role has these rights on it.
    pub(crate) async fn table_allows(
        &self,
        kind: Kind,
        suffix: &str,
        rights: &[&str],
    ) -> Result<bool, StoreError> {
        let table = self.settings.beside(suffix);
        let rows =
            self.call(kind).fetch(Statement::Privileges, |query| query.bind(&table).bind(rights)).await?;
        rows.first().map_or(Ok(false), |row| Columns::of(row, kind.label()).value("allowed"))
    }

    /// Returns whether this role can use the table of parts. The migration that creates the table may come
    /// while this process runs, so only a yes is remembered.
    pub(crate) async fn has_parts(&self, kind: Kind) -> Result<bool, StoreError> {
        if !self.parts.is_usable.load(Relaxed)
            && self.table_allows(kind, "part", &["SELECT", "INSERT", "DELETE"]).await?
        {
            self.parts.is_usable.store(true, Relaxed);
            self.parts.is_missing.store(false, Relaxed);
        }
        Ok(self.parts.is_usable.load(Relaxed))
    }

    /// Returns whether this point is written in parts.
    pub(crate) async fn splits(&self, kind: Kind, point: &RecoveryPoint) -> Result<bool, StoreError> {
        if point.stable().end == 0 && !needs_parts(point) {
            return Ok(false);
        }
        let has_parts = Box::pin(self.has_parts(kind)).await?;
        if !self.parts.is_missing.swap(!has_parts, Relaxed) && !has_parts {
            warn!(
                table = self.settings.beside("part"),
                "long journals are slow and limited to 1 MiB: migrate, and grant SELECT, INSERT and DELETE on this table"
            );
        }
        Ok(has_parts)
    }

    /// Returns the record with its whole recovery point. A long one is read again, and may be gone by then.
    pub(crate) async fn whole_record(
        &self,
        kind: Kind,
        record: Record,
    ) -> Result<Option<Record>, StoreError> {
        if head(record.point.as_ref()).is_none() {
            return Ok(Some(record));
        }
        self.find_whole(kind, &record.id).await
    }

    /// Returns the claim with its whole recovery point, or `None` if another owner has the key by now.
    pub(crate) async fn whole_claim(&self, claim: Claim) -> Result<Option<Claim>, StoreError> {
        if head(claim.point()).is_none() {
            return Ok(Some(claim));
        }
        let record = match self.find_whole(Kind::Claim, claim.id()).await {
            // The claim is committed, so its caller must not hear that nothing was done.
            Err(error) if error.kind() == StoreErrorKind::Unavailable => {
                return Err(StoreError::new(StoreErrorKind::Unknown, "claim").with_source(error));
            }
            found => found?.filter(|record| record.fence() == claim.fence()),
        };
        Ok(record.map(|record| claim.resumed_at(record.checkpoint, record.point)))
    }

    async fn find_whole(&self, kind: Kind, id: &KeyId) -> Result<Option<Record>, StoreError> {
        let rows = self.call(kind).fetch_for_key(Statement::FindParts, id).await?;
        let Some(columns) = rows.first().map(|row| Columns::of(row, kind.label())) else { return Ok(None) };
        let mut record = columns.record()?;
        if let (Some(point), Some((length, rest))) = (&record.point, head(record.point.as_ref())) {
            let parts = columns.value::<Option<&[u8]>>("parts")?.filter(|parts| parts.len() as u64 == length);
            let parts = parts.ok_or_else(|| columns.corrupt("a part of the recovery point is missing"))?;
            let whole = RecoveryPoint::long(point.checkpoint(), point.name(), [parts, rest].concat());
            record.point = Some(whole.map_err(|error| columns.corrupt("recovery_point").with_source(error))?);
        }
        Ok(Some(record))
    }

    /// Deletes at most `limit` parts whose records are gone.
    pub(crate) async fn sweep_parts(&self, limit: u64) -> Result<u64, StoreError> {
        if limit == 0 || !self.has_parts(Kind::Sweep).await? {
            return Ok(0);
        }
        delete(&self.connections, Statement::SweepParts, limit).await
    }
}
