//! What the console needs from a store.

use std::{fmt::Debug, ops::Range, time::SystemTime};

use async_trait::async_trait;
use idem_core::{
    KeyId,
    admin::{
        Admin, Counts, Filter, JobFilter, JobListing, Listing, LoggedDecision, Search, Wanted,
        copy::StoredMessage,
    },
    error::{StoreError, StoreErrorKind},
    outbox::{DeadLetter, Depth, MessageId, OutboxStore},
    store::{OperationId, Record},
};
use uuid::Uuid;

/// How many messages are read with their content at once. Each has up to 1 MiB.
pub(crate) const WITH_CONTENT: usize = 100;

/// A store that people on call can work with: each with [`Search`] and [`OutboxStore`], such as Postgres
/// and SQLite, or the [`Demo`](crate::Demo) in memory.
///
/// On Postgres, give the console a store of its own, with a small pool and a longer `call_timeout`, such
/// as a minute. A search in a large table takes seconds, and must not hold up the service's requests.
///
/// Without the methods that have a default, the console has no list, no counts, no chart and no page of jobs.
#[async_trait]
pub trait ConsoleStore: Debug + Send + Sync + 'static {
    /// The records and the decisions about them.
    fn records(&self) -> &dyn Admin;

    /// The name of the database, for every prompt, and the time of the store.
    async fn place(&self) -> Result<(String, SystemTime), StoreError>;

    /// Finds at most 100 records, the newest first.
    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError>;

    /// The last 100 decisions, the newest first.
    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError>;

    /// The size of the outbox.
    async fn outbox_depth(&self) -> Result<Depth, StoreError>;

    /// At most `limit` dead letters, the oldest first.
    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError>;

    /// Publishes dead letters again.
    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError>;

    /// Deletes dead letters.
    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError>;

    /// As [`Search::list_records`].
    async fn list_records(&self, _filter: &Filter) -> Result<Listing, StoreError> {
        Err(unsupported("list_records"))
    }

    /// As [`Search::count_begun`].
    async fn count_begun(&self, _span: Range<SystemTime>) -> Result<u64, StoreError> {
        Err(unsupported("count_begun"))
    }

    /// As [`Search::count_states`].
    async fn count_states(&self, _newest: u32) -> Result<Counts, StoreError> {
        Err(unsupported("count_states"))
    }

    /// As [`Search::messages_of`].
    async fn messages_of(&self, _operation: OperationId) -> Result<Vec<StoredMessage>, StoreError> {
        Err(unsupported("messages_of"))
    }

    /// As [`Search::list_jobs`].
    async fn list_jobs(&self, _filter: &JobFilter) -> Result<JobListing, StoreError> {
        Err(unsupported("list_jobs"))
    }

    /// As [`Search::find_messages`].
    async fn find_messages(&self, _ids: &[Uuid]) -> Result<Vec<StoredMessage>, StoreError> {
        Err(unsupported("find_messages"))
    }

    /// Leads to the methods of [`Search`] that this trait does not repeat. Not a stable interface.
    #[doc(hidden)]
    fn as_search(&self) -> Option<&dyn Search> {
        None
    }

    /// As [`OutboxStore::emit_again`]. It has another name, since a store has both traits.
    async fn retry_messages(&self, _ids: &[MessageId]) -> Result<u64, StoreError> {
        Err(unsupported("retry_messages"))
    }

    /// As [`OutboxStore::discard_messages`].
    async fn discard_messages(&self, _ids: &[MessageId]) -> Result<u64, StoreError> {
        Err(unsupported("discard_messages"))
    }
}

fn unsupported(method: &'static str) -> StoreError {
    idem_core::store::__private::unsupported(method).because("the store does not implement this method")
}

/// Returns `None` if the store lacks an optional method, or the privilege for it.
pub(crate) fn optional<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.kind() == StoreErrorKind::Invalid => Ok(None),
        result => result.map(Some),
    }
}

#[async_trait]
impl<S: Search + OutboxStore> ConsoleStore for S {
    fn records(&self) -> &dyn Admin {
        self
    }

    fn as_search(&self) -> Option<&dyn Search> {
        Some(self)
    }

    // Without the casts, each name would also mean the method of this trait.
    idem_core::__forward!(self, self as &dyn Search => place search latest_decisions list_records count_begun
        count_states messages_of list_jobs find_messages);
    idem_core::__forward!(self, self as &dyn OutboxStore => outbox_depth dead_letters retry_dead_letters
        discard_dead_letters discard_messages);

    async fn retry_messages(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        self.emit_again(ids).await
    }
}
