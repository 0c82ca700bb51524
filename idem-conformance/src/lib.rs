//! A test suite for every idempotency-key store.
//!
//! Use this crate when you write a store, that is the two traits [`KeyStore`](idem_core::KeyStore) and
//! [`Admin`](idem_core::admin::Admin) over a database. The suite checks whether the store is safe for payments. Write a [`Harness`],
//! which starts a fresh store and lets time pass for it, and name it in [`suite!`]: every [`TestCase`] becomes a `#[test]`.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//! use idem_conformance::{Harness, async_trait};
//! use idem_core::admin::Admin;
//! use idem_memory::{ManualClock, MemoryStore};
//!
//! struct Memory { clock: ManualClock, store: MemoryStore }
//!
//! #[async_trait]
//! impl Harness for Memory {
//!     async fn start() -> Self {
//!         let clock = ManualClock::new();
//!         Self { store: MemoryStore::with_clock(clock.clone()), clock }
//!     }
//!     fn store(&self) -> Arc<dyn Admin> { Arc::new(self.store.clone()) }
//!     async fn second(&self) -> Arc<dyn Admin> { Arc::new(self.store.clone()) }
//!     async fn elapse(&self, by: Duration) { self.clock.advance(by) }
//! }
//!
//! idem_conformance::suite!(Memory);
//! # let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
//! # runtime.block_on(idem_conformance::run_case::<Memory>("lease_takeover_has_one_winner"));
//! # Ok::<_, std::io::Error>(())
//! ```
//!
//! A store on a server has no clock that a test can move. For such a store `elapse` moves every stored time into the past with
//! one `UPDATE`: the lease, the time until which the operation may be repeated, the expiry, and the times of creation, lock and
//! end.
//!
//! [`benchmark::run`] measures the store through the same harness.
//!
//! # How it checks a store
//!
//! The cases have no copy of the rules for a store. After each call, the suite reads the whole record over
//! another connection. It compares the call's outcome and the record with the result of the pure functions of
//! [`idem_core::store::state`]. The outcomes of concurrent calls must match *some* order of these calls.
//!
//! Each time that a call writes must fit between two readings of the store's clock, one before the call and
//! one after. Only one case compares that clock with real time, if the harness [has a real
//! clock](Harness::has_real_clock).
//!
//! A case prints a note to standard error if it is skipped for lack of a hook, which is an optional method of
//! the harness, or if it still runs after 20 seconds. A case fails after 2 minutes, unless the store blocks
//! its thread: then you have to stop the test.
//!
//! A failure gives the case's name, its promise and what was seen, followed by the likely cause, the last
//! input and the store's last errors:
//!
//! ```text
//! lease_takeover_has_one_winner: of many callers that find the lease over exactly one takes the record over
//!   more than one claim got the key: [Claim { … }, Claim { … }]
//!   likely cause: these calls ran at the same time. Does each write read the record and then the clock, …
//! ```
//!
//! The cases of the group `stress` make many calls at once or at random, for about two seconds each. So a slow store
//! makes fewer of them, and a race that fails may pass at the next run. Two of them are short runs of [`lockstep::run`]
//! and [`linear::run`], which you can call yourself for longer runs.
//!
//! [`cases`] lists the cases. `docs/reference/contract.md` and
//! [`OutboxStore`](idem_core::outbox::OutboxStore) have the rules that they check. [`transactions!`] has more
//! cases, for stores whose transactions can carry an operation, and so have [`outbox!`], [`jobs!`],
//! [`inbox!`], [`search!`], [`listing!`], [`lifecycle!`] and [`lifecycle_messages!`]. [`Faulty`] loses,
//! delays and fails the calls of any store. Use it to test code that uses a store.
//!
//! # What the suite does not check
//!
//! `docs/reference/contract.md` lists the gaps that concern most stores, such as durability. A store that gets one of
//! these rarer subjects wrong passes too:
//!
//! | subject | why the suite misses it |
//! |---|---|
//! | a scan that wrongly fails as `Unavailable` beside writes | That looks like overload, for which the kind is right. |
//! | a scan that reads the temporary files that a crash has left, or a failed read that is taken for a missing record | It can neither crash your store nor make its disk fail. |
//! | a scan that stops at an empty page that is not the last | Such pages occur only among many unrelated keys. |
//! | pages of more than 1,000 records or 100 decisions, and a batch limit of 200 or more | It stores 1,400 records, of which 200 expire, and 110 decisions. |
//! | pages in the optional methods of `Admin`, other than `erase_scope` and `import_rows` | `lifecycle!` gives them few records. |
//! | a record above 2.5 MiB in all, and a `max_recovery_data` that the database cannot hold | It tries each limit alone, and no recovery point far above 1 MiB. |
//! | names that are replaced by a short hash, and narrow columns for tokens and versions | It uses too few names to collide, and its counters stay small. |
//! | a write in two steps in a store that works in a task of its own, or in one closure of `store::blocking` | It can pause or drop only the future that the store returns. |
//!
//! The suite also does not read what the store logs with `tracing`, and does not test the limit of 100,000 at which
//! `Depth` stops counting. It checks the leases and backoffs of messages only to within two minutes, and for
//! `wait_for_messages` it checks only that the call waits.
//!
//! A case that prints "skipped" has left out the checks that need the missing hook or ability. A case that prints "left
//! out poll points" has passed, but the store was too slow for the case to pause or drop a call at every point at which
//! the call awaits.
//!
#![doc = include_str!("optional.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    not(all(
        feature = "postgres",
        feature = "redis-cache",
        feature = "sqlite",
        feature = "suites",
        feature = "testcontainers",
        feature = "testing"
    )),
    allow(rustdoc::broken_intra_doc_links, reason = "some lead to features that are off")
)]

#[cfg(feature = "suites")]
#[expect(
    clippy::expect_used,
    clippy::wildcard_enum_match_arm,
    reason = "a case fails by panicking when the answer is not the one that it needs"
)]
mod bench;
#[cfg(feature = "suites")]
pub mod benchmark;
#[cfg(feature = "suites")]
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::wildcard_enum_match_arm,
    reason = "a case fails by panicking when the answer is not the one that it needs"
)]
mod cases;
#[cfg(feature = "suites")]
mod fault;
#[cfg(feature = "suites")]
mod guard;
mod harness;
#[cfg(feature = "suites")]
#[expect(clippy::expect_used, reason = "a case fails by panicking")]
pub mod inbox;
#[cfg(feature = "suites")]
#[expect(clippy::expect_used, reason = "a case fails by panicking")]
pub mod jobs;
#[cfg(feature = "suites")]
mod judge;
#[cfg(feature = "suites")]
#[expect(clippy::expect_used, reason = "a case fails by panicking")]
pub mod lifecycle;
#[cfg(feature = "suites")]
#[expect(clippy::expect_used, reason = "a case fails by panicking")]
pub mod lifecycle_messages;
#[cfg(feature = "suites")]
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a history is test code, and its own constants are valid"
)]
pub mod linear;
#[cfg(feature = "suites")]
#[expect(clippy::expect_used, reason = "a case fails by panicking")]
pub mod listing;
#[cfg(feature = "suites")]
#[expect(
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a walk is test code, and its own constants are valid"
)]
pub mod lockstep;
#[cfg(feature = "suites")]
#[expect(clippy::expect_used, reason = "a case fails by panicking")]
pub mod outbox;
#[cfg(any(feature = "suites", feature = "testing"))]
mod panics;
#[cfg(feature = "suites")]
#[expect(clippy::expect_used, reason = "a case fails by panicking")]
pub mod search;
#[cfg(feature = "suites")]
mod seed;
#[cfg(feature = "suites")]
mod show;
#[cfg(feature = "suites")]
mod step;
#[cfg(feature = "suites")]
mod suite;
#[cfg(feature = "suites")]
mod tally;
#[cfg(feature = "testing")]
#[expect(clippy::future_not_send, reason = "a test runs in one task, so its values need not be `Send`")]
pub mod testing;
#[cfg(feature = "suites")]
mod trail;
#[cfg(feature = "suites")]
#[expect(
    clippy::expect_used,
    reason = "a case fails by panicking when the answer is not the one that it needs"
)]
pub mod transactions;

pub use async_trait::async_trait;
#[cfg(feature = "suites")]
pub use cases::TestCase;
#[cfg(feature = "suites")]
pub use fault::{Call, DelayedCall, Faulty, Held};
#[cfg(all(feature = "testcontainers", feature = "postgres"))]
pub use harness::container::postgres::PostgresContainer;
#[cfg(all(feature = "testcontainers", feature = "redis-cache"))]
pub use harness::container::redis::RedisContainer;
pub use harness::memory::MemoryHarness;
#[cfg(feature = "postgres")]
pub use harness::postgres::PostgresHarness;
#[cfg(feature = "postgres")]
#[doc(hidden)]
pub use harness::postgres::elapse as __elapse;
#[cfg(feature = "redis-cache")]
pub use harness::redis::RedisHarness;
#[cfg(feature = "sqlite")]
pub use harness::sqlite::SqliteHarness;
pub use harness::{Harness, Tables};
#[cfg(feature = "suites")]
#[doc(hidden)]
pub use suite::run_alone as __run_alone;
#[cfg(feature = "suites")]
pub use suite::{cases, run_case};
#[cfg(feature = "suites")]
pub use tally::Tally;
