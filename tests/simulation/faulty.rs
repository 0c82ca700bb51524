//! The store as a process sees it: each call waits for its turn, and each write may meet a trouble.

use std::{fmt, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use idem::{
    KeyId, KeyStatus, KeyStore, StoredResponse,
    admin::{Admin, Decided, Decision, LoggedDecision, Stuck},
    error::{StoreError, StoreErrorKind},
    store::{Claim, ClaimOutcome, ClaimRequest, Origin, Record, RecoveryPoint, Repeat, probe::Probe},
};

use crate::{
    facts::Key,
    features::Feature as F,
    host::Host,
    story::{Fault, Place},
};

#[derive(Clone)]
pub(crate) struct Faulty {
    pub(crate) store: Arc<dyn Admin>,
    pub(crate) host: Arc<Host>,
}

impl Faulty {
    fn key(&self, id: &KeyId) -> Key {
        self.host.story.key(id)
    }

    async fn real<T>(&self, call: impl Future<Output = T>) -> T {
        let _io = self.host.io();
        call.await
    }

    async fn read<T>(&self, id: &KeyId, call: impl Future<Output = T>) -> T {
        self.host.turn(self.key(id)).await;
        self.real(call).await
    }

    /// Lets the database lose the first unsynced claim of a key, while its owner goes on. A freed record stands
    /// for a missing one: the owner's writes fail, and the next claim begins another operation.
    async fn lose_if_unsynced(&self, request: &ClaimRequest, claim: &Claim) -> Result<(), StoreError> {
        let key = self.key(&request.id);
        let may_be_lost = !request.needs_sync && claim.origin() == Origin::New;
        if !may_be_lost || !self.host.story.purchases[key.purchase].loses_claim {
            return Ok(());
        }
        {
            let mut facts = self.host.outside.facts();
            if std::mem::replace(&mut facts.of(key).has_lost_claim, true) {
                return Ok(());
            }
            facts.note(format!("{key}: the database crashes, and loses the claim"));
        }
        self.store.release(claim, Duration::ZERO).await
    }

    async fn write<T: Send>(
        &self,
        id: &KeyId,
        name: &str,
        call: BoxFuture<'_, Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        self.host.turn(self.key(id)).await;
        let fault = self.host.reach(self.key(id), Place::Write);
        let written = self.meet(self.key(id), fault, name, call).await;
        // The engine pauses before it repeats a write, except a renewal.
        if written.is_err() && matches!(fault, Some((Fault::Lose(_), _))) && name != RENEWAL {
            self.host.hold_clock(self.key(id), false);
        }
        written
    }

    async fn meet<T: Send>(
        &self,
        key: Key,
        fault: Option<(Fault, bool)>,
        name: &str,
        call: BoxFuture<'_, Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let strike = async |is_after: bool| {
            let Some((fault, _)) = fault.filter(|fault| fault.1 == is_after) else { return Ok(()) };
            let side = if is_after { "after" } else { "before" };
            self.host.strike(key, fault, &format!("{side} {name}")).await;
            let Fault::Lose(_) = fault else { return Ok(()) };
            let mut facts = self.host.outside.facts();
            facts.meet(key, F::StoreErrors);
            facts.note_once(format!("{key}: the connection to the database breaks {side} {name}"));
            let kind = if is_after { StoreErrorKind::Unknown } else { StoreErrorKind::Unavailable };
            Err(StoreError::new(kind, "write").because("the connection broke"))
        };
        strike(false).await?;
        let written = self.real(call).await;
        strike(true).await?;
        written
    }
}

const RENEWAL: &str = "a renewal";

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl KeyStore for Faulty {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let _work = Arc::clone(&self.host.work);
        let claiming = async {
            let outcome = self.store.claim(request).await?;
            if let ClaimOutcome::Claimed(claim) = &outcome {
                self.lose_if_unsynced(request, claim).await?;
            }
            Ok(outcome)
        };
        let outcome = self.write(&request.id, "the claim", Box::pin(claiming)).await?;
        let ClaimOutcome::Claimed(claim) = outcome else { return Ok(outcome) };
        let run = Run { store: self.clone(), key: self.key(&request.id), _work: Arc::clone(&self.host.work) };
        Ok(ClaimOutcome::Claimed(claim.probed(Arc::new(run))))
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        self.read(&request.id, self.store.look(request)).await
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        if self.host.is_in_transaction(self.key(claim.id())) {
            // The engine renews beside a transaction's start, and drops the call when that is over. A turn
            // would race with the real database, and the store carries out a dropped call too.
            let claim = Claim::new(claim.id().clone(), claim.fence(), claim.fingerprint(), claim.origin());
            let (store, io) = (Arc::clone(&self.store), self.host.io());
            return tokio::spawn(async move { (store.renew(&claim, lease).await, io).0 }).await.unwrap();
        }
        let name = if lease.is_zero() { "the release of the lease" } else { RENEWAL };
        self.write(claim.id(), name, self.store.renew(claim, lease)).await
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        let name = match repeat {
            Repeat::Until(_) | Repeat::Never | Repeat::Again => "a start record",
            _ => "a checkpoint",
        };
        self.write(claim.id(), name, self.store.checkpoint(claim, point, repeat)).await
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        self.write(claim.id(), "the write of the response", self.store.complete(claim, response, retention))
            .await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        self.write(claim.id(), "the release of the key", self.store.release(claim, retention)).await
    }

    async fn ended(&self, claim: &Claim) {
        self.read(claim.id(), self.store.ended(claim)).await;
    }

    async fn key_status(&self, id: &KeyId) -> Result<KeyStatus, StoreError> {
        self.read(id, self.store.key_status(id)).await
    }

    async fn cancel_key(&self, id: &KeyId, retention: Duration) -> Result<KeyStatus, StoreError> {
        self.write(id, "the cancel", self.store.cancel_key(id, retention)).await
    }

    fn max_recovery_data(&self) -> usize {
        self.store.max_recovery_data()
    }

    fn identity(&self) -> Option<String> {
        self.store.identity()
    }

    fn takes_unsynced_claims(&self) -> bool {
        self.store.takes_unsynced_claims()
    }

    fn takes_start_records(&self) -> bool {
        self.store.takes_start_records()
    }
}

/// Only what the worker calls.
#[async_trait]
impl Admin for Faulty {
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        let swept = self.real(self.store.sweep(limit)).await?;
        if swept > 0 {
            self.host.outside.facts().note(format!("the sweep deletes {swept} rows"));
        }
        Ok(swept)
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        self.real(self.store.stuck(limit)).await
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        self.read(id, self.store.find(id)).await
    }

    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        self.write(&seen.id, "the decision", self.store.resolve(seen, decision, decided, retention)).await
    }

    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError> {
        self.read(id, self.store.decisions(id)).await
    }

    async fn drop_answers(&self, older_than: Duration, limit: u32) -> Result<u64, StoreError> {
        let dropped = self.real(self.store.drop_answers(older_than, limit)).await?;
        self.host.outside.facts().dropped(dropped);
        Ok(dropped)
    }
}

/// Sees the commits of a run's transactions, which are no calls of `KeyStore`.
#[derive(Debug)]
struct Run {
    store: Faulty,
    key: Key,
    _work: Arc<()>,
}

#[async_trait]
impl Probe for Run {
    async fn starting(&self) {}

    async fn killed(&self) {
        std::future::pending::<()>().await;
    }

    async fn commit(
        &self,
        step: Option<String>,
        commit: BoxFuture<'static, Result<(), StoreError>>,
    ) -> Result<(), StoreError> {
        let name = step.map_or("the final commit".to_owned(), |step| format!("the commit of step {step}"));
        // A process that froze with its locks would stop the others in real time.
        let fault = self.store.host.reach(self.key, Place::Write);
        let fault = fault.map(|(fault, is_after)| (fault, is_after || matches!(fault, Fault::Freeze(_))));
        self.store.meet(self.key, fault, &name, commit).await
    }

    fn left(&self, _: Option<String>) {}
}

impl fmt::Debug for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}
