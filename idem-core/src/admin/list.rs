//! Lists of records for operators. Each call reads a bounded part of the table, so that no page takes long.

use std::time::{Duration, SystemTime};

use crate::{
    Fingerprint, Scope,
    store::{OperationId, Record},
};

/// The records that [`Search::list_records`](super::Search::list_records) returns. The default matches all of
/// them except tombstones, which do not keep the time of their start.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Filter {
    /// The [name of the state](crate::store::State::name).
    pub state: Option<&'static str>,
    /// The [route](Record::route).
    pub route: Option<String>,
    /// The scope.
    pub scope: Option<Scope>,
    /// The fingerprint.
    pub fingerprint: Option<Fingerprint>,
    /// Lets a store leave out the records that are [answered](Record::is_answered), to save reading them.
    pub may_skip_answered: bool,
    /// The earliest `created_at`.
    pub since: SystemTime,
    /// The cursor: only records with a lower `created_at`, or with the same and a lower operation.
    pub before: (SystemTime, OperationId),
    /// The most records of one call, at least 1. Default: 50.
    pub limit: u32,
}

/// One page of records.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Listing {
    /// The records, the newest first. There may be fewer than the limit although more follow.
    pub records: Vec<Record>,
    /// The [cursor](Filter::before) of the next call, or `None` if no older record can match.
    pub next: Option<(SystemTime, OperationId)>,
    /// The names of the damaged records that this page leaves out.
    pub unreadable: Vec<String>,
}

/// The numbers of operations in each state that needs no operator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// Operations in progress whose lease is not over.
    pub running: u64,
    /// Completed operations among the newest.
    pub completed: u64,
    /// Operations that did nothing, among the newest.
    pub failed: u64,
    /// How many of the newest records were read.
    pub newest: u64,
}

impl Default for Filter {
    fn default() -> Self {
        Self {
            state: None,
            route: None,
            scope: None,
            fingerprint: None,
            may_skip_answered: false,
            since: SystemTime::UNIX_EPOCH + Duration::from_micros(1),
            // In 2198. A later time has too many microseconds for the arithmetic of Postgres.
            before: Self::at(SystemTime::UNIX_EPOCH + Duration::from_hours(2_000_000)),
            limit: 50,
        }
    }
}

impl Filter {
    /// A store may stop after so many records that do not match, and return a cursor.
    pub const WINDOW: u32 = 100_000;

    /// Returns the cursor for the records that began before this time.
    pub const fn at(time: SystemTime) -> (SystemTime, OperationId) {
        (time, OperationId::from_bytes([0; 16]))
    }

    /// Returns whether the filter asks for more than a time.
    pub const fn is_selective(&self) -> bool {
        self.state.is_some() || self.route.is_some() || self.scope.is_some() || self.fingerprint.is_some()
    }

    /// Returns whether this record is listed.
    pub fn matches(&self, record: &Record) -> bool {
        let (time, operation) = self.before;
        !record.is_tombstone()
            && record.created_at >= self.since
            && (record.created_at, record.operation.to_bytes()) < (time, operation.to_bytes())
            && self.state.is_none_or(|state| state == record.state.name())
            && self.scope.as_ref().is_none_or(|scope| scope == record.id.scope())
            && self.fingerprint.is_none_or(|fingerprint| fingerprint == record.fingerprint)
            && (self.route.is_none() || self.route == record.route())
    }
}
