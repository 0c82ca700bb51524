//! The trait that the author of a store implements: it starts a store and lets time pass.

#[cfg(all(feature = "testcontainers", any(feature = "postgres", feature = "redis-cache")))]
pub(crate) mod container;
pub(crate) mod memory;
#[cfg(feature = "postgres")]
pub(crate) mod postgres;
#[cfg(feature = "redis-cache")]
pub(crate) mod redis;
#[cfg(feature = "sqlite")]
pub(crate) mod sqlite;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use idem_core::admin::{Admin, Search};

/// Returns the name of each table of the application, with a text that changes with its committed rows.
pub(crate) type Tables = Arc<dyn Fn() -> BoxFuture<'static, Option<Vec<(String, String)>>> + Send + Sync>;

/// One fresh store and its time.
///
/// Every case starts its own store. Besides its trait methods, a store must only offer a way to let time pass without waiting: a
/// clock that can be moved, or an `UPDATE` that moves every stored time into the past.
#[async_trait]
pub trait Harness: Send + Sync + Sized + 'static {
    /// A fresh, empty store that no other test uses.
    async fn start() -> Self;

    /// The store under test.
    fn store(&self) -> Arc<dyn Admin>;

    /// The same records through another connection, as another process sees them.
    async fn second(&self) -> Arc<dyn Admin>;

    /// The same store without its records, if that is cheaper than a fresh one. Not called while a call is in progress.
    async fn emptied(self) -> Self {
        drop(self);
        Self::start().await
    }

    /// The most by which `InProgress` may understate the rest of the lease. Zero by default.
    ///
    /// Use it for a store with a cache in front that counts a lease from the time at which the claim was sent. Such a cache may
    /// understate the rest by at most the duration of a claim. No store may ever overstate the rest.
    fn understatement(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether the store's clock shows the time of day, and runs by itself, until `elapse` is called.
    ///
    /// If so, one case waits for a second to find a wrong unit or time zone. By default it is skipped.
    fn has_real_clock(&self) -> bool {
        false
    }

    /// The same store, if it has an outbox and implements `list_jobs` and `find_messages`. Only a crash test
    /// with a `Service` needs it, to read the queued jobs. `None` by default.
    fn job_store(&self) -> Option<Arc<dyn Search>> {
        None
    }

    /// Shortens the races, for the quick tests of this workspace. Not a stable interface.
    #[cfg(feature = "__test")]
    #[doc(hidden)]
    fn most_rounds() -> usize {
        usize::MAX
    }

    /// Lets the crash tests see the application's own commits. Not a stable interface.
    #[doc(hidden)]
    fn tables(&self) -> Option<Tables> {
        None
    }

    /// Makes each write to this table of the application fail, or succeed again. Returns whether it could. Not a
    /// stable interface.
    #[doc(hidden)]
    async fn fail_writes(&self, _table: &str, _fails: bool) -> bool {
        false
    }

    /// Lets `by` pass for all stored records: the clock moves forward, or every stored time moves back. Never sleeps.
    async fn elapse(&self, by: Duration);
}
