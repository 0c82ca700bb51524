//! Asks what has become of a key, and cancels it.

use tokio::time::timeout;

use super::Engine;
use crate::{
    Error, KeyId, KeyStatus, Policy,
    error::{ErrorKind, StoreErrorKind},
    event,
    run::write_retry::{catch_panic, retry_until_known},
    values::keyring::Unopened,
};

impl Engine {
    /// Returns what has become of a key. It writes nothing, and needs no permit.
    ///
    /// The key alone unlocks the stored response, so take the scope from your authentication.
    /// [`Unknown`](KeyStatus::Unknown) does not make a new key safe; [`cancel`](Self::cancel) does.
    ///
    /// # Errors
    /// `Unavailable` if the store fails or takes longer than [`Policy::SETTLE_WITHIN`]. `Corrupt`. `Invalid`
    /// if the store does not implement [`key_status`](crate::KeyStore::key_status).
    ///
    /// # Cancel safety
    /// Dropping the future has no effect.
    pub async fn status(&self, id: &KeyId) -> Result<KeyStatus, Error> {
        let unavailable = || Error::new(ErrorKind::Unavailable, "the status of the key could not be read");
        match timeout(Policy::SETTLE_WITHIN, catch_panic("key_status", self.store.key_status(id))).await {
            Ok(Err(error)) if error.kind() == StoreErrorKind::Unknown => {
                Err(unavailable().with_source(error))
            }
            Ok(status) => reject_sealed(status?, "key_status"),
            Err(_) => Err(unavailable()),
        }
    }

    /// Cancels a key if nothing was done for it, and returns its status afterwards.
    ///
    /// After [`Cancelled`](KeyStatus::Cancelled), each request with the key is refused, and runs nothing. An
    /// HTTP client gets [`StoredResponse::cancelled`](crate::StoredResponse::cancelled). The cancellation
    /// lasts for the retention of `policy`, which for a job is 30 days unless the job sets another. Any other
    /// status means that a request with the key has come first, and nothing was changed.
    ///
    /// Cancel only within the retention of the key's first attempt. Once its record is deleted, the key looks
    /// unused, so you would get `Cancelled` even for a payment that was made.
    ///
    /// ```
    /// # #[cfg(feature = "__test")] {
    /// # mod idem { pub use {idem_core::*, idem_memory::MemoryStore}; }
    /// use idem::{Engine, KeyId, KeyStatus, Policy, Scope, store::Key};
    ///
    /// # tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
    /// # let engine = Engine::new(idem::MemoryStore::new());
    /// let id = KeyId::new(Scope::new(42)?, Key::new("order-7")?);
    /// assert_eq!(engine.status(&id).await?, KeyStatus::Unknown);
    /// assert_eq!(engine.cancel(&id, &Policy::default()).await?, KeyStatus::Cancelled);
    /// # Ok::<_, Box<dyn std::error::Error>>(()) })?; }
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    /// `Unavailable` or `Unknown` after the policy's `settle_within`: call it again. `Corrupt`. `Invalid` for
    /// a wrong policy, or if the store does not implement [`cancel_key`](crate::KeyStore::cancel_key).
    ///
    /// # Cancel safety
    /// A dropped call may have cancelled the key. The next call says so.
    pub async fn cancel(&self, id: &KeyId, policy: &Policy) -> Result<KeyStatus, Error> {
        policy.check()?;
        let cancel = || self.store.cancel_key(id, policy.retention_span());
        let status = retry_until_known(policy.settle_within, "cancel_key", cancel).await?;
        event::cancelled(id, status.name());
        reject_sealed(status, "cancel_key")
    }
}

/// Refuses a response that the store has left encrypted.
fn reject_sealed(status: KeyStatus, call: &'static str) -> Result<KeyStatus, Error> {
    if let KeyStatus::Done(response) = &status
        && let Some(value) = response.sealed_response()
    {
        return Err(Unopened::NoKey(value).at(call).into());
    }
    Ok(status)
}
