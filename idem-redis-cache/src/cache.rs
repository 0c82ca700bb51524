//! A key store with hints in front of it.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use idem_core::{
    KeyId, KeyStatus, KeyStore, Scope, StoredResponse,
    admin::{
        Admin, Decided, Decision, Erased, LoggedDecision, Stuck,
        copy::{Row, Table},
    },
    error::StoreError,
    store::{Claim, ClaimOutcome, ClaimRequest, Record, RecoveryPoint, Repeat, state},
};
use tokio::{join, time::Instant};

use crate::{
    Hints,
    duplicates::{ActiveClaim, Duplicates},
    event,
    hints::Seen,
};

/// A key store with hints in front of it, which tell the duplicates of running requests to wait.
///
/// Every outcome except "busy" comes from the store. Clones share the hints. It needs a tokio runtime.
///
/// ```
/// use idem_memory::MemoryStore;
/// use idem_redis_cache::{Hints, NegativeCache};
///
/// let store = NegativeCache::new(MemoryStore::new(), Hints::open("redis://localhost")?); // does not connect yet
/// # Ok::<_, idem_core::error::Invalid>(())
/// ```
///
/// # Cancel safety
///
/// A dropped call has the same effect on the store as without the cache. The key's hint may then be missing, so that a
/// duplicate asks the store. The hint may also stay after its request has stopped running, as after a crash.
#[derive(Clone, Debug)]
pub struct NegativeCache<S> {
    store: S,
    hints: Hints,
    duplicates: Arc<Duplicates>,
}

impl<S: KeyStore> NegativeCache<S> {
    /// Puts these hints in front of `store`.
    pub fn new(store: S, hints: Hints) -> Self {
        let hints = hints.of_store(store.identity().as_deref());
        Self { store, hints, duplicates: Arc::new(Duplicates::new()) }
    }

    /// Asks Redis if that may spare the store a question.
    async fn hint(&self, request: &ClaimRequest, active: &ActiveClaim<'_>, duplicates_likely: bool) -> Seen {
        // The store refuses an invalid request, so no hint may answer "busy" for it.
        if !(duplicates_likely || self.hints.are_always_asked()) || state::check_claim(request).is_err() {
            return Seen::Nothing;
        }
        let seen = self.hints.look(request).await;
        if matches!(seen, Seen::Nothing) {
            active.note_no_hint();
        }
        seen
    }
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl<S: KeyStore> KeyStore for NegativeCache<S> {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let active = self.duplicates.enter(&request.id);
        let duplicates_likely = active.duplicates_likely();
        let seen = self.hint(request, &active, duplicates_likely).await;
        if let Seen::Busy(retry_after) = seen {
            active.note_duplicate();
            event::hit(&request.id);
            return Ok(ClaimOutcome::InProgress { retry_after });
        }
        let sent = Instant::now();
        let outcome = self.store.claim(request).await?;
        match (&outcome, seen) {
            (ClaimOutcome::InProgress { .. }, _) => active.note_duplicate(),
            (_, Seen::AskAgain(fence)) => self.hints.refute(&request.id, fence).await,
            _ => {}
        }
        if let ClaimOutcome::Claimed(claim) = &outcome {
            self.hints.write(claim, request, sent, duplicates_likely).await;
        }
        Ok(outcome)
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        let active = self.duplicates.enter(&request.id);
        let hint = self.hint(request, &active, active.duplicates_likely()).await;
        if let Seen::Busy(retry_after) = hint {
            active.note_duplicate();
            event::hit(&request.id);
            return Ok(Some(ClaimOutcome::InProgress { retry_after }));
        }
        let seen = self.store.look(request).await?;
        match (&seen, hint) {
            (Some(ClaimOutcome::InProgress { .. }), _) => active.note_duplicate(),
            (_, Seen::AskAgain(fence)) => self.hints.refute(&request.id, fence).await,
            _ => {}
        }
        Ok(seen)
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        if lease.is_zero() {
            let forget = self.hints.forget(claim.id(), claim.fence());
            return join!(forget, self.store.renew(claim, lease)).1;
        }
        let sent = Instant::now();
        self.store.renew(claim, lease).await?;
        self.hints.extend(claim, lease, sent).await;
        Ok(())
    }

    /// Removes the hint while the store commits, so the call waits only for the slower of the two. A hint that goes too early
    /// costs the store a question. A hint that goes too late tells a client to wait for a finished operation.
    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let forget = self.hints.forget(claim.id(), claim.fence());
        join!(forget, self.store.complete(claim, response, retention)).1
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        let forget = self.hints.forget(claim.id(), claim.fence());
        join!(forget, self.store.release(claim, retention)).1
    }

    async fn ended(&self, claim: &Claim) {
        join!(self.hints.forget(claim.id(), claim.fence()), self.store.ended(claim));
    }

    idem_core::__forward!(self, self.store => checkpoint key_status cancel_key max_recovery_data identity
        takes_unsynced_claims takes_start_records);
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl<S: Admin> Admin for NegativeCache<S> {
    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        self.store.resolve(seen, decision, decided, retention).await?;
        self.hints.forget(&seen.id, seen.fence()).await;
        Ok(())
    }

    idem_core::__forward!(self, self.store => sweep stuck find decisions drop_answers sweep_decisions
        erase_scope export_rows import_rows log_actions list_log);
}
