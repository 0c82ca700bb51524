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

use std::{pin::Pin, sync::Arc, time::Duration};

use async_trait::async_trait;
use idem_core::{
    KeyId,
    admin::{Admin, Search},
};

/// A function that returns the name of each table of the application, with a text that changes whenever its
/// committed rows do. It leaves out the tables of the store.
///
/// It is called between the statements of a handler, so it needs a connection of its own. It returns `None`
/// if it cannot read now, and must not wait long for a lock.
pub type Tables =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Option<Vec<(String, String)>>> + Send>> + Send + Sync>;

/// One fresh store and its time.
///
/// Every case starts its own store. Besides its trait methods, a store must only offer a way to let time pass without waiting: a
/// clock that can be moved, or an `UPDATE` that moves every stored time into the past.
///
/// # Hooks
///
/// A hook is an optional method of a harness that enables further cases. A case that lacks its hook passes,
/// and prints "skipped" to standard error. In [`jobs!`](crate::jobs!), so does a case about an optional
/// ability that your store lacks.
///
/// | hook | finds |
/// |---|---|
/// | [`has_real_clock`](Self::has_real_clock) | a wrong unit or time zone |
/// | [`corrupt_record`](Self::corrupt_record) | a damaged record that counts as missing, or that stops the worker |
/// | [`job_store`](Self::job_store) | a job that the console misses or shows wrongly |
/// | `Transactions::twist` | a response without its rows, a partial commit, a lost message |
/// | `Transactions::limits_stalls` | a frozen owner that keeps its lock |
///
/// `Transactions::twist` makes the next transaction or step take an unusual course, such as a refused commit.
/// The enum `Twist` lists these cases. [`JobHarness`](crate::jobs::JobHarness) has the hooks for queued jobs.
/// Crash tests use two more, [`tables`](Self::tables) and [`fail_writes`](Self::fail_writes).
///
/// # Time limit
///
/// Each case may run for two minutes, after which the suite assumes that it has hung. A race stops
/// repeating after one minute, so a store that needs 20 ms for each call to its database still passes,
/// if it serves several calls at once. The largest case writes 1,400 records, eight at a time.
///
/// `jobs!` has a case that adds 30,000 messages, and passes up to 1,000 to each call of `OutboxHarness::add`.
/// If your database has high latency, make that method insert all its messages with one statement.
#[async_trait]
pub trait Harness: Send + Sync + Sized + 'static {
    /// A fresh, empty store that no other test uses.
    async fn start() -> Self;

    /// The store under test.
    fn store(&self) -> Arc<dyn Admin>;

    /// The same records through another connection, as another process sees them.
    async fn second(&self) -> Arc<dyn Admin>;

    /// Returns a harness whose store is empty. The default starts a fresh one; override it if deleting the
    /// records is cheaper.
    ///
    /// The suite calls it between two random walks of `lockstep::run`, and the benchmark between two rounds.
    /// No call of the store is in progress then.
    async fn emptied(self) -> Self {
        drop(self);
        Self::start().await
    }

    /// The most by which the `retry_after` of `InProgress` may be shorter than the time that is left of the owner's
    /// lease. Zero by default.
    ///
    /// Use it for a store with a cache in front that counts a lease from the time at which the claim was sent. Such a
    /// cache may report too little by at most the duration of a claim. No store may ever report more time than is left.
    ///
    /// If this value is not zero, the cases of the group `stress` accept `InProgress` from the cache at any time.
    fn understatement(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether the store's clock shows the time of day, and runs by itself, until `elapse` is called.
    ///
    /// If so, one case waits for a second to find a wrong unit or time zone. By default it is skipped.
    fn has_real_clock(&self) -> bool {
        false
    }

    /// Changes the stored record of this key so that the store cannot read it, for example by cutting its
    /// bytes short. Returns whether it could; by default it cannot, and two cases are skipped.
    ///
    /// A case calls it for several records, which may be open, completed or expired, and does not call
    /// [`elapse`](Self::elapse) afterwards. A harness that wraps another forwards it.
    async fn corrupt_record(&self, _id: &KeyId) -> bool {
        false
    }

    /// The same store, if it has an outbox and implements `list_jobs` and `find_messages`. A crash test with
    /// a `Service` reads the queued jobs through it, and so does [`jobs!`](crate::jobs!). `None` by default.
    fn job_store(&self) -> Option<Arc<dyn Search>> {
        None
    }

    /// Shortens the races, for the quick tests of this workspace. Not a stable interface.
    #[cfg(feature = "__test")]
    #[doc(hidden)]
    fn most_rounds() -> usize {
        usize::MAX
    }

    /// Whether an application can have tables beside the store; `true` by default. If it can, a crash test
    /// says on standard error which faults it leaves out for lack of the hooks [`tables`](Self::tables) and
    /// [`fail_writes`](Self::fail_writes).
    fn has_tables(&self) -> bool {
        true
    }

    /// Lets a crash test see which tables a handler writes, and when it commits by itself. `None` by default.
    fn tables(&self) -> Option<Tables> {
        None
    }

    /// Makes each insert, update and delete in one of the [`tables`](Self::tables) fail, or succeed again,
    /// for example through a trigger. Returns whether it could; by default it cannot.
    ///
    /// A crash test calls it before and after a request, outside the handler's transactions.
    async fn fail_writes(&self, _table: &str, _fails: bool) -> bool {
        false
    }

    /// Lets `by` pass for all stored records: the clock moves forward, or every stored time moves back. Never sleeps.
    async fn elapse(&self, by: Duration);
}
