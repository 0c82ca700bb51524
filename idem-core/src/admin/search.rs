//! The searches that operators make. They may take long, and no request depends on them.

use std::{
    fmt,
    ops::Range,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use serde_json::Value;
use uuid::Uuid;

use super::{Admin, Counts, Filter, JobFilter, JobListing, Listing, LoggedDecision, copy::StoredMessage};
use crate::{
    KeyId,
    error::StoreError,
    store::{OperationId, Record, State},
};

/// A store that operators can search. `search!` of `idem-conformance` checks its contract.
///
/// The methods with a default are optional, and their default returns `Invalid`. The console needs them for
/// its lists and its chart. `listing!` checks those about records, and `jobs!` those about jobs and events.
///
/// # Errors
/// Each method has the errors of [`Admin::find`].
///
/// # Cancel safety
/// No method writes.
#[async_trait]
pub trait Search: Admin {
    /// Returns the newest records that [match](Wanted::matches), newest first, up to [`Wanted::limit`].
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError>;

    /// Returns the last 100 decisions about any key, the newest first.
    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError>;

    /// Returns the name of the database, without a password, and its time.
    async fn place(&self) -> Result<(String, SystemTime), StoreError>;

    /// Returns the next records that [match](Filter::matches), ordered by `created_at` and operation, the
    /// newest first.
    async fn list_records(&self, _filter: &Filter) -> Result<Listing, StoreError> {
        Err(StoreError::unsupported("list_records"))
    }

    /// Counts the records whose `created_at` is in this span.
    async fn count_begun(&self, _span: Range<SystemTime>) -> Result<u64, StoreError> {
        Err(StoreError::unsupported("count_begun"))
    }

    /// Counts all running operations, and the ended ones among the `newest` records, without tombstones.
    async fn count_states(&self, _newest: u32) -> Result<Counts, StoreError> {
        Err(StoreError::unsupported("count_states"))
    }

    /// Returns the first 100 messages of an operation in the order of adding, without headers and payload.
    /// A store may read only its newest [`Filter::WINDOW`] waiting, dead and published messages.
    async fn messages_of(&self, _operation: OperationId) -> Result<Vec<StoredMessage>, StoreError> {
        Err(StoreError::unsupported("messages_of"))
    }

    /// Returns the next messages that queue a job, in the order of [`JobFilter::after`]. Their content type
    /// begins with `application/vnd.idem.job.`. A store may stop once it has read [`JobFilter::WINDOW`]
    /// messages.
    async fn list_jobs(&self, _filter: &JobFilter) -> Result<JobListing, StoreError> {
        Err(StoreError::unsupported("list_jobs"))
    }

    /// Returns those of these messages that exist, with their content, in any order.
    async fn find_messages(&self, _ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        Err(StoreError::unsupported("find_messages"))
    }

    /// Returns at most `limit` failing events, the earliest `created_at` first, without headers and payload.
    /// These are the messages that queue no job, are neither published nor dead, and have the error of a try. A
    /// store may read only its oldest [`JobFilter::WINDOW`] waiting messages.
    async fn failing_events(&self, _limit: u32) -> Result<Vec<StoredMessage>, StoreError> {
        Err(StoreError::unsupported("failing_events"))
    }

    /// Returns those of the table of keys and the outbox to which row-level security applies for this role,
    /// each with whether a policy lets the role read any row. Not a stable interface.
    #[doc(hidden)]
    async fn tables_with_row_security(&self) -> Result<Vec<(String, bool)>, StoreError> {
        Ok(Vec::new())
    }
}

/// The records that a person looks for. At most 100 are returned, the newest first.
#[derive(Clone)]
pub enum Wanted<'a> {
    /// Records with one of these [names](KeyId::name), operations or keys. This reads all keys.
    Any {
        /// Names, of 8 hex digits.
        names: Vec<String>,
        /// Operations.
        operations: Vec<OperationId>,
        /// Keys, in any scope.
        keys: Vec<String>,
    },
    /// Records of the same request in the same scope within a day, with any key: the client may have
    /// generated a new one.
    SameRequest(&'a Record),
    /// Records that have this text as a JSON string in a result or in the response, among the 300,000 newest.
    Content(&'a str),
    /// Records of the same route that have the result of an effect, among the 300,000 newest.
    With {
        /// The effect.
        effect: &'a str,
        /// A record of the route.
        like: &'a Record,
    },
}

/// Shows no searched text. A person's key may look like a name or an operation, so those are only counted
/// too.
impl fmt::Debug for Wanted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Any { names, operations, keys } => f
                .debug_struct("Any")
                .field("names", &names.len())
                .field("operations", &operations.len())
                .field("keys", &keys.len())
                .finish(),
            Self::SameRequest(record) => f.debug_tuple("SameRequest").field(&record.id).finish(),
            Self::Content(_) => f.debug_tuple("Content").finish_non_exhaustive(),
            Self::With { effect, like } => {
                f.debug_struct("With").field("effect", effect).field("like", &like.id).finish()
            }
        }
    }
}

impl Wanted<'_> {
    /// A search by content may stop after so many of the newest records.
    pub const WINDOW: u32 = 300_000;

    /// Returns the most records of a result: 100, or 5 for [`With`](Self::With).
    pub fn limit(&self) -> u32 {
        if matches!(self, Self::With { .. }) { 5 } else { 100 }
    }

    /// Returns whether a search finds this record.
    pub fn matches(&self, record: &Record) -> bool {
        let has = |bytes: &[u8], text: &str| String::from_utf8_lossy(bytes).contains(text);
        let recorded = |text: &str| record.point.as_ref().is_some_and(|point| has(point.data(), text));
        let text = self.text().unwrap_or_default();
        match self {
            Self::Any { names, operations, keys } => {
                names.contains(&record.id.name())
                    || operations.contains(&record.operation)
                    || keys.iter().any(|key| key == record.id.key().as_str())
            }
            Self::SameRequest(like) => {
                let apart =
                    like.created_at.duration_since(record.created_at).unwrap_or_else(|it| it.duration());
                like.id.scope() == record.id.scope()
                    && like.fingerprint == record.fingerprint
                    && apart <= Duration::from_hours(24)
            }
            Self::Content(_) => {
                recorded(&text)
                    || matches!(&record.state, State::Completed { response, .. } if has(response.body(), &text))
            }
            Self::With { .. } => recorded(&text) && self.routes().iter().any(|route| recorded(route)),
        }
    }

    /// Returns a text that each match has in its recovery point or its response, so that a store can filter.
    pub fn text(&self) -> Option<String> {
        match self {
            Self::Any { .. } | Self::SameRequest(_) => None,
            Self::Content(text) => Some(Value::from(*text).to_string()),
            Self::With { effect, .. } => Some(format!("\"name\":{},\"result\":", Value::from(*effect))),
        }
    }

    /// Returns how a journal of the wanted route begins, in each version of the format. Not a stable
    /// interface.
    #[doc(hidden)]
    pub fn routes(&self) -> [String; 2] {
        let Self::With { like, .. } = self else { return Default::default() };
        let data = like.point.as_ref().map_or_default(|point| String::from_utf8_lossy(point.data()));
        let route = data.split_inclusive("\"effects\":").next().and_then(|start| start.split_once(','));
        [1, 2].map(|v| route.map_or(String::new(), |(_, route)| format!("{{\"v\":{v},{route}")))
    }
}
