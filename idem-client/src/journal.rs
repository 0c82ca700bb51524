//! Stores intents before they are sent.

use std::{fmt::Debug, time::SystemTime};

use async_trait::async_trait;
use idem_core::error::StoreError;

mod bytes;
mod entry;
mod import;
#[cfg(any(feature = "sqlite", feature = "postgres"))]
mod sql;

pub use entry::{Entry, LockOutcome, Progress};
pub use import::import_log;
#[cfg(feature = "postgres")]
pub use sql::PostgresJournal;
#[cfg(feature = "sqlite")]
pub use sql::SqliteJournal;

pub use crate::clock::now;

/// Stores intents: a map from names to entries, in which each write must have seen the previous one.
///
/// An entry has a version, which grows by 1 with every write. Of all callers that saw the same version,
/// [`replace`](Self::replace) succeeds for one. So several tasks and processes can agree on one sender. [`Entry`] decides what is
/// in an entry and which caller may send it, and the journal only stores it. [`Entry::encode`] turns an entry into bytes.
///
/// After an error, every method can be called again with the same arguments. The kind `Unavailable` means that nothing
/// was done, `Unknown` that the call may have been done, and `Corrupt` that the data cannot be trusted.
///
/// Never report corrupt data as a missing entry, because a name without an entry gets a new key, and its card would be
/// charged again. The cases of `idem_client::conformance` test any journal.
#[async_trait]
pub trait Journal: Debug + Send + Sync + 'static {
    /// The time for the entries: [`now`], or the time of a database that several machines share.
    fn now(&self) -> SystemTime;

    /// Adds an entry, and returns once it is on disk. `false` if the name already has an entry, which is on disk then.
    async fn add(&self, entry: &Entry) -> Result<bool, StoreError>;

    /// Returns the entry with this name.
    async fn find(&self, name: &str) -> Result<Option<Entry>, StoreError>;

    /// Replaces the entry with the same name, the same key and the previous version. `false` if there is none.
    ///
    /// When this returns, the entry survives a crash of the process. With `lasting`, it also survives a loss of power.
    async fn replace(&self, entry: &Entry, lasting: bool) -> Result<bool, StoreError>;

    /// Removes the entry if it still has this version; `false` if not.
    async fn remove(&self, entry: &Entry) -> Result<bool, StoreError>;

    /// Lists up to `limit` names of entries without a response, in their order, beginning after the name
    /// `after`. Any order is allowed, if it is always the same and the empty name comes first.
    async fn unfinished(&self, after: &str, limit: usize) -> Result<Vec<String>, StoreError>;

    /// Removes up to `limit` entries that got their response before this time, and returns how many.
    async fn sweep(&self, answered_before: SystemTime, limit: usize) -> Result<usize, StoreError>;
}
