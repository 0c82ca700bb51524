//! What the console needs from a store.

use std::{fmt::Debug, time::SystemTime};

use async_trait::async_trait;
use idem_core::{
    KeyId,
    admin::{Admin, LoggedDecision, Search, Wanted},
    error::StoreError,
    outbox::{DeadLetter, Depth, MessageId, OutboxStore},
    store::Record,
};

/// A store that people on call can work with: each with [`Search`] and [`OutboxStore`], such as Postgres
/// and SQLite, or the [`Demo`](crate::Demo) in memory.
///
/// On Postgres, give the console a store of its own, with a small pool and a longer `call_timeout`, such
/// as a minute. A search in a large table takes seconds, and must not hold up the service's requests.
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
}

#[async_trait]
impl<S: Search + OutboxStore> ConsoleStore for S {
    fn records(&self) -> &dyn Admin {
        self
    }

    async fn place(&self) -> Result<(String, SystemTime), StoreError> {
        Search::place(self).await
    }

    async fn search(&self, wanted: &Wanted<'_>) -> Result<Vec<Record>, StoreError> {
        Search::search(self, wanted).await
    }

    async fn latest_decisions(&self) -> Result<Vec<(KeyId, LoggedDecision)>, StoreError> {
        Search::latest_decisions(self).await
    }

    async fn outbox_depth(&self) -> Result<Depth, StoreError> {
        OutboxStore::outbox_depth(self).await
    }

    async fn dead_letters(&self, limit: u32) -> Result<Vec<DeadLetter>, StoreError> {
        OutboxStore::dead_letters(self, limit).await
    }

    async fn retry_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        OutboxStore::retry_dead_letters(self, ids).await
    }

    async fn discard_dead_letters(&self, ids: &[MessageId]) -> Result<u64, StoreError> {
        OutboxStore::discard_dead_letters(self, ids).await
    }
}
