//! Runs the calls of a store on tokio's blocking threads, for a driver that blocks, such as files, `RocksDB` or
//! rusqlite.
//!
//! Put the whole of a call into one closure: take the lock, read the record and the clock, write, and only
//! then free the lock. A lock that the future holds is freed when the future is dropped, while its write still
//! runs and may overwrite a later one.
//!
//! [`ClaimRequest`] and [`Claim`] are not `Clone`, so [`claim`] and [`write()`] lend them to the closure. Clone
//! all other arguments, and pass them to [`run`].
//!
//! ```
//! # mod idem { pub use idem_core::*; }
//! use std::{collections::HashMap, sync::{Arc, Mutex}, time::SystemTime};
//! use idem::{KeyId, error::StoreError, store::*};
//!
//! #[derive(Clone)]
//! struct MyStore(Arc<Mutex<HashMap<KeyId, Record>>>); // the map stands for your database
//!
//! impl MyStore {
//!     /// Blocks, and holds the lock from the read to the end of the write.
//!     fn step<T>(&self, id: &KeyId, decide: impl FnOnce(Option<&Record>, SystemTime) -> Transition<T>) -> Result<T, StoreError> {
//!         let mut records = self.0.lock().unwrap();
//!         let Transition { write, answer } = decide(records.get(id), SystemTime::now());
//!         if let Some(record) = write {
//!             records.insert(id.clone(), record);
//!         }
//!         answer
//!     }
//!
//!     /// The body of `KeyStore::claim`.
//!     async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
//!         let (store, fresh) = (self.clone(), OperationId::random());
//!         blocking::claim(request, move |request| {
//!             store.step(&request.id, |record, now| state::claim(record, request, now, fresh))
//!         }).await
//!     }
//!
//!     /// For all later writes, such as `self.write(claim.id(), Command::Renew(claim, lease))`.
//!     async fn write(&self, id: &KeyId, command: Command<'_>) -> Result<(), StoreError> {
//!         let (store, id) = (self.clone(), id.clone());
//!         blocking::write(command, move |command| {
//!             store.step(&id, |record, now| state::write(record, command, now))
//!         }).await
//!     }
//! }
//! ```
//!
//! `look` also uses [`claim`]. The other reads and `sweep` call [`run`]. The closure of `resolve` also writes
//! the entry of the log, in the record's transaction.

use tokio::task::spawn_blocking;

use super::{Claim, ClaimRequest, Command};
use crate::error::{StoreError, StoreErrorKind};

/// Runs `call` on a blocking thread. `name` is the store's method, such as `"find"`, for the text of an error.
///
/// # Errors
/// The error of `call`. `Unknown` if it panics, or if the runtime shuts down.
///
/// # Panics
/// Outside a tokio runtime.
///
/// # Cancel safety
/// After the first poll, `call` runs to its end even if the future is dropped.
pub async fn run<T: Send + 'static>(
    name: &'static str,
    call: impl FnOnce() -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    // The error is no source, since the text of a panic may show a record.
    let lost =
        |_| StoreError::new(StoreErrorKind::Unknown, name).because("its thread panicked or was stopped");
    spawn_blocking(call).await.map_err(lost)?
}

/// Runs a claim or a look on a blocking thread, and lends it the request.
///
/// # Errors
/// The errors of [`run`].
///
/// # Cancel safety
/// As for [`run`].
pub async fn claim<T: Send + 'static>(
    request: &ClaimRequest,
    call: impl FnOnce(&ClaimRequest) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let same = ClaimRequest { attempt: request.attempt, ..request.again() };
    run("claim", move || call(&same)).await
}

/// Runs a write after the claim on a blocking thread, and lends it the command.
///
/// # Errors
/// The errors of [`run`].
///
/// # Cancel safety
/// As for [`run`].
pub async fn write(
    command: Command<'_>,
    call: impl FnOnce(&Command<'_>) -> Result<(), StoreError> + Send + 'static,
) -> Result<(), StoreError> {
    match command {
        Command::Renew(claim, lease) => {
            let claim = same_owner(claim);
            run("renew", move || call(&Command::Renew(&claim, lease))).await
        }
        Command::Checkpoint(claim, point, repeat) => {
            let (claim, point) = (same_owner(claim), point.clone());
            run("checkpoint", move || call(&Command::Checkpoint(&claim, &point, repeat))).await
        }
        Command::Complete(claim, response, retention) => {
            let (claim, response) = (same_owner(claim), response.clone());
            run("complete", move || call(&Command::Complete(&claim, &response, retention))).await
        }
        Command::Release(claim, retention) => {
            let claim = same_owner(claim);
            run("release", move || call(&Command::Release(&claim, retention))).await
        }
        Command::Resolve(seen, decision, retention, fresh) => {
            let (seen, decision) = (seen.clone(), decision.clone());
            run("resolve", move || call(&Command::Resolve(&seen, &decision, retention, fresh))).await
        }
    }
}

fn same_owner(claim: &Claim) -> Claim {
    Claim::new(claim.id().clone(), claim.fence(), claim.fingerprint(), claim.origin())
        .resumed_at(claim.checkpoint(), claim.point().cloned())
}

#[cfg(all(test, not(idem_schedules)))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_is_an_unknown_outcome_without_its_text() {
        let error = run::<()>("find", || panic!("secret")).await.unwrap_err();
        assert_eq!((error.kind(), error.operation()), (StoreErrorKind::Unknown, "find"));
        assert!(!format!("{error} {error:?}").contains("secret"));
    }
}
