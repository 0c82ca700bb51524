//! Keeps a run from deciding anything if a failing connection may have given its work wrong results.
//!
//! Suppose a handler looks up an order in its transaction, and sqlx's driver for SQLite fails so that the
//! result looks empty. The handler drops the transaction and responds with 404. The failure shows only
//! afterwards. If that 404 were stored, every retry would get it, although the order exists. So the run waits
//! until the store confirms that the connection was sound. Otherwise the run is *misled*, and its response
//! does not count.

use std::sync::PoisonError;

use futures_util::future::BoxFuture;
use tokio::time::timeout;

use super::InTransaction;
use crate::{
    Error,
    error::{StoreError, StoreErrorKind},
    run::{Progress, Run},
};

/// Succeeds if the connection of a dropped transaction was sound to its end.
pub(crate) type Confirmation = BoxFuture<'static, Result<(), StoreError>>;

impl InTransaction {
    /// Reports that the connection has failed, and may have given the work wrong results. Every further call
    /// of the run fails with `RolledBack`, and so does its response. Not a stable interface.
    #[doc(hidden)]
    pub fn misled(&mut self, error: StoreError) -> Error {
        self.run.note_misled(&mut self.progress, error)
    }

    /// Has the same effect as a drop, but the work's response counts only if `confirmation` succeeds.
    /// Otherwise the run is [`misled`](Self::misled). Not a stable interface.
    #[doc(hidden)]
    pub fn abandon(self, confirmation: impl Future<Output = Result<(), StoreError>> + Send + 'static) {
        *self.run.confirmation.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::pin(confirmation));
    }
}

impl Run {
    fn note_misled(&self, progress: &mut Progress, error: StoreError) -> Error {
        progress.is_misled = true;
        self.note_error(self.failed_in_transaction(progress, error, true))
    }

    /// Returns whether the work was misled. It waits for the confirmation of a dropped transaction.
    pub(crate) async fn is_misled(&self, progress: &mut Progress) -> bool {
        let confirmation = self.confirmation.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(confirmation) = confirmation {
            let confirmed = timeout(self.policy().settle_within, confirmation).await.unwrap_or_else(|_| {
                let error = StoreError::new(StoreErrorKind::Unavailable, "rollback");
                Err(error.because("the connection of a dropped transaction does not respond"))
            });
            if let Err(error) = confirmed {
                self.note_misled(progress, error);
            }
        }
        progress.is_misled
    }
}
