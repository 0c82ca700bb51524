//! Transactions on the application's connections, through sqlx or through another driver.

pub(super) mod adapter;
mod borrowed;
pub(super) mod other_driver;
pub(super) mod sqlx;

use idem_core::error::{StoreError, StoreErrorKind};

use super::Failure;
use crate::sql::NO_GUARD;

/// Explains the failure of a statement of the guard.
fn guard_error(failure: Failure, call: &'static str) -> StoreError {
    if !failure.has_code(NO_GUARD) {
        return failure.into_error(call);
    }
    StoreError::new(StoreErrorKind::Invalid, call).because(
        "other code has ended the transaction or closed its cursor `idem_guard`, so it was rolled back; send no \
         COMMIT, ROLLBACK or CLOSE ALL",
    )
}
