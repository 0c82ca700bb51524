//! The state machine of idempotency keys, the [`KeyStore`] trait, and the engine that runs work once for each key.
//!
//! | task | start with |
//! |---|---|
//! | run work once for each key | [`Engine`], [`Policy`], [`Operation`] |
//! | call another system during the work | [`Operation::effect`], [`Effect`], [`Fault`] |
//! | define when two requests are the same | [`fingerprint`] |
//! | write a store | [`KeyStore`], and [`store::state`], which has all rules as pure functions |
//! | publish messages after a commit | [`outbox`] |
//! | monitor it | [`engine`] lists the metrics |
//! | settle operations in doubt | [`admin`] by hand, [`worker`] by a look-up |
//! | finish operations that clients abandon, delete old keys | [`worker`] |
//!
//! This crate depends on no web framework and on no database.

#![cfg_attr(
    all(test, idem_schedules),
    allow(
        unfulfilled_lint_expectations,
        dead_code,
        reason = "clippy disallows sleep and spawn of tokio, not these; the worker is left out"
    )
)]

// tests/verification/schedules builds this crate so that every lock, channel and await is a step of a schedule.
#[cfg(all(test, idem_schedules))]
extern crate idem_schedules as tokio;
#[cfg(all(test, idem_schedules))]
extern crate idem_schedules_std as std;

pub mod admin;
mod canonical;
mod checkpoint;
mod claim;
mod decision;
mod doubt;
mod effect;
mod ending;
pub mod engine;
pub mod error;
mod event;
pub mod fingerprint;
#[cfg(test)]
#[cfg(not(idem_schedules))]
mod fuzz;
mod journal;
mod key;
mod notes;
mod operation;
#[cfg(not(all(test, idem_schedules)))]
pub mod outbox;
mod policy;
mod provider_key;
mod request;
mod response;
mod run;
#[cfg(test)]
#[cfg(idem_schedules)]
mod schedules;
mod settle;
mod shield;
pub mod store;
#[cfg(not(all(test, idem_schedules)))]
#[doc(hidden)]
pub mod trace_context;

// No schedule has a worker, which only calls the engine and the store.
#[cfg(not(all(test, idem_schedules)))]
pub mod worker;

pub use effect::{Effect, Fault};
pub use engine::Engine;
pub use error::{BoxError, Error};
pub use fingerprint::Fingerprint;
pub use key::{KeyId, Scope};
pub use operation::Operation;
pub use policy::Policy;
pub use response::StoredResponse;
pub use store::KeyStore;
#[cfg(all(test, idem_schedules))]
use tokio::planted;

/// Whether a planted fault is switched on. Only the build for the schedule tests has such faults.
///
/// A fault that holds a large future is under `#[cfg]` instead. Otherwise the future of every caller would be larger.
#[cfg(not(all(test, idem_schedules)))]
const fn planted(_fault: &str) -> bool {
    false
}
