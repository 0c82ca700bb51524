//! The reference store, which keeps records in the memory of the process.
//!
//! Use it for tests, examples, and single processes that may lose all records on a restart. Read it first if you write a store:
//! each method calls a pure function of [`idem_core::store::state`] under a lock.
//!
//! ```
//! # mod idem { pub use {idem_core::*, idem_memory::MemoryStore}; }
//! use std::time::Duration;
//! use idem::{Fingerprint, KeyId, KeyStore, MemoryStore, Scope, store::{ClaimOutcome, ClaimRequest}};
//!
//! # tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
//! let store = MemoryStore::new();
//! let id = KeyId::new(Scope::new("tenant 7")?, "a3f7b9d1".parse()?);
//! let same = Fingerprint::of("charge").body(b"{}").finish();
//! let ask = || ClaimRequest::new(id.clone(), same.clone(), Duration::from_secs(90), Duration::from_hours(24));
//!
//! assert!(matches!(store.claim(&ask()?).await?, ClaimOutcome::Claimed(_)));
//! assert!(matches!(store.claim(&ask()?).await?, ClaimOutcome::InProgress { .. }));
//! # Ok::<_, Box<dyn std::error::Error>>(()) })?;
//! # Ok::<_, Box<dyn std::error::Error>>(())
//! ```

// tests/verification/schedules builds this crate so that every lock and atomic is a step of a schedule.
#[cfg(all(test, idem_schedules))]
extern crate idem_schedules_std as std;

mod clock;
mod room;
#[cfg(test)]
#[cfg(idem_schedules)]
mod schedules;
mod shard;
mod store;

pub use clock::ManualClock;
pub use room::MAX_RECORDS;
pub use store::MemoryStore;
