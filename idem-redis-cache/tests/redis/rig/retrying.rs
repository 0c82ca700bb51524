//! A client that waits and asks again.

use std::sync::Arc;

use idem_conformance::async_trait;
use idem_core::{
    KeyStore as _,
    admin::Admin,
    error::StoreError,
    store::{ClaimOutcome, ClaimRequest},
};
use idem_redis_cache::{Hints, NegativeCache};
use idem_test_support::Hook;

use super::LONGEST;

/// A Redis that lies or loses data may make a client wait for no reason, but no longer than the longest lease. Then the client
/// asks again. Here it has already waited after the first answer, so the second answer counts. All other answers count at once.
#[derive(Debug)]
pub(crate) struct Retrying {
    pub(crate) cache: NegativeCache<Arc<dyn Admin>>,
    /// The store behind the cache, which answers when there are no hints any more.
    pub(crate) store: Arc<dyn Admin>,
    /// Hints whose connection breaks again and again.
    pub(crate) lost: Option<Hints>,
}

#[async_trait]
impl Hook for Retrying {
    fn store(&self) -> &dyn Admin {
        &self.cache
    }

    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        // The cache itself would reconnect after two seconds, and the case is over by then.
        if let Some(hints) = &self.lost {
            let _there_or_not = hints.connect().await;
        }
        let first = self.cache.claim(request).await?;
        let ClaimOutcome::InProgress { retry_after } = first else { return Ok(first) };
        let second = self.store.claim(request).await;
        // The store may also tell the client to wait, for any time.
        let is_true = matches!(&second, Ok(ClaimOutcome::InProgress { .. }));
        assert!(is_true || retry_after <= LONGEST, "told to wait {retry_after:?} without a reason");
        second
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        match self.cache.look(request).await? {
            Some(ClaimOutcome::InProgress { .. }) => self.store.look(request).await,
            seen => Ok(seen),
        }
    }
}
