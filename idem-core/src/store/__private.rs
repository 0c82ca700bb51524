//! What idem's own crates share. Nothing in this module is a stable interface.

pub mod api_roles;
mod mounts;
// A schedule has only one runtime.
#[cfg(not(all(test, idem_schedules)))]
mod runtime;

use crate::error::StoreError;
pub use crate::{
    event::causes,
    journal::{ANSWERED, Hold, Point, PointName},
    outbox::{
        job_commits::JobCommits,
        watermarks::{DueTimes, Walked, Watermarks},
    },
    run::{
        store_wait::TransactionWait,
        transaction::{StepTransaction, run_step},
    },
    store::request::{SEALED, http::HttpParts},
    values::{error_text::ErrorText, url_secrets::without_secrets},
};
pub use mounts::check_mount;
#[cfg(not(all(test, idem_schedules)))]
pub use runtime::CreatingThread;

/// Creates the error of an optional method that a store lacks.
pub fn unsupported(method: &'static str) -> StoreError {
    StoreError::unsupported(method)
}

/// Returns whether the store lacks the method that has failed.
pub fn is_unsupported(error: &StoreError) -> bool {
    error.is_unsupported
}
