//! What an operator's tools need: listing the stuck operations, and storing decisions about them.

pub mod copy;
mod doubt;
mod erased;
mod jobs;
mod list;
mod log;
mod notes;
mod search;
mod stop_retry;

use std::{
    cmp::Reverse,
    collections::HashMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;

pub use crate::store::state::decision::{Decided, Decision, LoggedDecision};
use crate::{
    KeyId, KeyStore, Scope,
    error::StoreError,
    journal::{Hold, PointName},
    store::{OperationId, Record, request::SEALED},
};
use copy::{Row, Table};
pub use doubt::{Doubt, Recorded};
pub use erased::Erased;
pub use jobs::{JobFilter, JobListing};
pub use list::{Counts, Filter, Listing};
#[doc(hidden)]
pub use log::{LogEntry, LogFilter, LogTable};
pub use notes::Notes;
pub use search::{Search, Wanted};
pub use stop_retry::{retry, stop};

/// The methods of a store for operators and maintenance.
///
/// The methods with a default are optional, and their default returns `Invalid`. `lifecycle!` of
/// `idem-conformance` checks them. A wrapper forwards them.
#[async_trait]
pub trait Admin: KeyStore {
    /// Deletes at most `limit` rows whose retention is over, and returns their number. That number includes
    /// ended records, published messages and inbox markers, since a worker calls again at once only if the
    /// number reaches `limit`.
    ///
    /// The step that deletes a row has to check its conditions again. A store never deletes an unpublished
    /// message, and may keep the tombstone of a dead letter, so that a repeated erase finds that message.
    /// If another call is using a row, a sweep may leave that row for the next sweep.
    ///
    /// After a batch that is not full, a store with an outbox awaits [`measure`](crate::outbox::measure) in
    /// its caller's task. Otherwise no alert can detect that no relay is running.
    ///
    /// # Errors
    /// `Unavailable`, `Unknown`, `Corrupt`, `Invalid`.
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError>;

    /// Lists operations in progress whose lease is over, the longest overdue first, without their records.
    ///
    /// At most `limit` operations of each kind are listed, so that many of one kind do not hide the others:
    /// see [`Stuck::longest`]. A record that cannot be read is logged and left out, here and in a sweep,
    /// because an error would stop the worker for all others.
    ///
    /// # Errors
    /// `Unavailable` or `Unknown`, which mean the same for a read; `Corrupt`, `Invalid`.
    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError>;

    /// Returns the current record and changes nothing.
    ///
    /// # Errors
    /// The errors of [`stuck`](Self::stuck).
    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError>;

    /// Settles an operation whose lease is over, in doubt or not, if its record has not changed since it was
    /// `seen`.
    ///
    /// The token grows, so that no late write of the old owner succeeds. The same atomic step adds an entry
    /// to the log of [`decisions`](Self::decisions). A repeated decision returns `Ok` and adds no entry.
    ///
    /// A decision that resumes an operation lets the next claim take it over, unless its point has
    /// `keeps_doubt`. Such a point only notes an operator's stop or retry, and the operation stays in doubt.
    ///
    /// # Errors
    /// `ClaimLost`: the record has changed since it was seen, or its lease is not over. `Invalid`: the number
    /// of a resumption is not one above the record's, HTTP does not allow the response, or the decision would
    /// forget a recorded effect or step. `Unavailable`, `Unknown`, `Corrupt`.
    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError>;

    /// Returns the logged decisions about this key, over all its operations, the oldest first.
    ///
    /// The log outlives the record. Neither a sweep nor a new operation removes an entry.
    ///
    /// It has every decision with its name and reason unchanged, even many about one operation. Two decisions
    /// in the same instant are both kept, in either order.
    ///
    /// # Errors
    /// The errors of [`stuck`](Self::stuck).
    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError>;

    /// Replaces at most `limit` records that ended at least `older_than` ago by their
    /// [tombstones](crate::store::state::dropped), and returns their number. Their expiry stays, but a key
    /// under which nothing was done becomes free.
    ///
    /// # Errors
    /// The errors of [`sweep`](Self::sweep). `Invalid` if the time is above ten years.
    ///
    /// # Cancel safety
    /// A dropped call may still happen.
    #[doc(alias = "drop_responses")]
    async fn drop_answers(&self, _older_than: Duration, _limit: u32) -> Result<u64, StoreError> {
        Err(StoreError::unsupported("drop_answers"))
    }

    /// Deletes at most `limit` decisions that were made at least `older_than` ago, and returns their number.
    /// The stores of idem count the logged actions of operators as decisions, here and in an erase.
    ///
    /// # Errors
    /// The errors of [`drop_answers`](Self::drop_answers).
    ///
    /// # Cancel safety
    /// A dropped call may still happen.
    async fn sweep_decisions(&self, _older_than: Duration, _limit: u32) -> Result<u64, StoreError> {
        Err(StoreError::unsupported("sweep_decisions"))
    }

    /// Erases the responses, results, stored requests, fingerprints, decisions and published messages of a
    /// scope. With `dry_run` it only counts them.
    ///
    /// Each ended record becomes a [tombstone](crate::store::state::tombstone()), which refuses retries until
    /// its retention is over. Open operations with their decisions, and unpublished messages, are counted and
    /// left. A message belongs to the scope while the record of its operation exists.
    ///
    /// On Postgres, give the store a `call_timeout` of two minutes, as the `idem` command does. Records and
    /// messages are erased in pages, but decisions, long journals and each `ANALYZE` take one statement. An
    /// erase reads the whole outbox once, however small the scope is, and needs up to 16 bytes of memory for
    /// each record.
    ///
    /// # Errors
    /// The errors of [`sweep`](Self::sweep). After any of them a part may be erased: call it again.
    ///
    /// # Cancel safety
    /// A dropped call may have erased a part.
    async fn erase_scope(&self, _scope: &Scope, _dry_run: bool) -> Result<Erased, StoreError> {
        Err(StoreError::unsupported("erase_scope"))
    }

    /// Returns the next rows of a table in [its order](Table), for [`copy`]. An empty list is the end.
    ///
    /// `after` is the last row of the previous call. Times are whole microseconds. A list ends after
    /// [`Row::PAGE`] rows, or with the row that reaches [`Row::PAGE_BYTES`].
    ///
    /// # Errors
    /// The errors of [`find`](Self::find). A row that cannot be read is an error, and is never left out.
    ///
    /// # Cancel safety
    /// It writes nothing.
    async fn export_rows(&self, _table: Table, _after: Option<&Row>) -> Result<Vec<Row>, StoreError> {
        Err(StoreError::unsupported("export_rows"))
    }

    /// Adds rows of one table as they are, for [`copy`]. A row whose key the store has already is left out.
    ///
    /// # Errors
    /// The errors of [`sweep`](Self::sweep). `Invalid` if the store has no such table.
    ///
    /// # Cancel safety
    /// A dropped call may have added the first rows, each of them whole.
    async fn import_rows(&self, _rows: &[Row]) -> Result<(), StoreError> {
        Err(StoreError::unsupported("import_rows"))
    }

    /// Adds those of these actions that the log lacks, and returns their number. Not a stable interface.
    #[doc(hidden)]
    async fn log_actions(&self, _actions: &[LogEntry]) -> Result<u64, StoreError> {
        Err(StoreError::unsupported("log_actions"))
    }

    /// Returns the next entries of one table of the log, the newest first. A table that no migration has created
    /// yet is empty. Not a stable interface.
    #[doc(hidden)]
    async fn list_log(&self, _table: LogTable, _filter: &LogFilter) -> Result<Vec<LogEntry>, StoreError> {
        Err(StoreError::unsupported("list_log"))
    }
}

/// An operation in progress whose lease is over, by the clock of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stuck {
    /// The scope and the key.
    pub id: KeyId,
    /// The operation.
    pub operation: OperationId,
    /// The version of the record.
    pub version: u64,
    /// Whether the operation waits for a decision. If not, the next claim takes it over.
    pub in_doubt: bool,
    /// The time since the end of the lease.
    pub stuck_for: Duration,
    /// The name of the recovery point: the first effect whose outcome is unknown, `handler` for work that
    /// runs at most once, or the last effect or step. `idem:blocked ` precedes it once the operation was
    /// [blocked](Self::is_blocked), and `idem:blocked idem:stopped ` once it was [stopped](Self::is_stopped).
    pub point: Option<String>,
    /// The route of the stored request.
    pub route: Option<String>,
}

impl Stuck {
    /// Removes the mark that the stored route of a sealed request has.
    pub(crate) fn unmark_route(&mut self) {
        if let Some(route) = self.route.as_mut().filter(|it| it.starts_with(SEALED)) {
            route.drain(..SEALED.len());
        }
    }

    /// Builds the list entry of a record.
    pub fn of(record: &Record, now: SystemTime) -> Self {
        Self {
            id: record.id.clone(),
            operation: record.operation,
            version: record.version,
            in_doubt: record.is_in_doubt(now),
            stuck_for: now.duration_since(record.lease_until).unwrap_or_default(),
            point: record.point.as_ref().map(|point| point.name().to_owned()),
            route: record.request.as_ref().map(|request| request.route().to_owned()),
        }
    }

    /// Returns whether the operation probably needs a person, although it is not in doubt. Either its handler has
    /// made a mistake that it would make again, such as skipping a recorded effect, or the third or a later run
    /// has failed without a new result. [`Notes::failure`] says why.
    ///
    /// The next request still runs the handler, so a deploy or the end of an outage can let the operation finish.
    /// A [stopped](Self::is_stopped) operation is blocked too.
    pub fn is_blocked(&self) -> bool {
        !self.in_doubt && self.name().is_some_and(|name| name.hold >= Hold::Blocked)
    }

    /// Returns whether no worker runs the operation until [`retry`] is called: a worker has reached one of
    /// [its limits](crate::worker::Worker#limits), or an operator has called [`stop`]. Its client can still
    /// finish it.
    pub fn is_stopped(&self) -> bool {
        self.name().is_some_and(|name| name.hold == Hold::Stopped)
    }

    pub(crate) fn name(&self) -> Option<PointName> {
        self.point.as_deref().map(PointName::parse)
    }

    /// Sorts a list, and keeps at most `limit` operations of each kind. For stores: a kind is `in_doubt`,
    /// `point` and `route`.
    pub fn longest(mut stuck: Vec<Self>, limit: u32) -> Vec<Self> {
        stuck.sort_by_key(|stuck| Reverse(stuck.stuck_for));
        let mut kinds: HashMap<_, u32> = HashMap::new();
        stuck.retain(|stuck| {
            let listed = kinds.entry((stuck.in_doubt, stuck.point.clone(), stuck.route.clone())).or_default();
            *listed += 1;
            *listed <= limit
        });
        stuck
    }

    /// Returns the whole record, or `None` if it has changed since it was listed.
    ///
    /// # Errors
    /// The errors of [`Admin::find`].
    pub async fn find(&self, store: &dyn Admin) -> Result<Option<Record>, StoreError> {
        let is_same = |record: &Record| (record.operation, record.version) == (self.operation, self.version);
        Ok(store.find(&self.id).await?.filter(is_same))
    }
}

#[deny(clippy::missing_trait_methods)]
impl<S: Admin + ?Sized> Admin for Arc<S> {
    crate::__forward!(self, **self => Admin);
}
