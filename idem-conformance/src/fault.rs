//! A store whose calls fail on demand, for tests of code that uses a store.

mod plan;

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::{FutureExt, TryFutureExt as _};
use idem_core::{
    KeyId, KeyStatus, KeyStore, Scope, StoredResponse,
    admin::{
        Admin, Decided, Decision, Erased, LoggedDecision, Stuck,
        copy::{Row, Table},
    },
    error::{StoreError, StoreErrorKind},
    store::{Claim, ClaimOutcome, ClaimRequest, Record, RecoveryPoint, Repeat},
};

pub use plan::{DelayedCall, Held};
use plan::{Fault, Plan};

/// A method of the store traits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "each is named after its method")]
pub enum Call {
    Claim,
    Look,
    Renew,
    Checkpoint,
    Complete,
    Release,
    Ended,
    Sweep,
    Stuck,
    Find,
    Resolve,
    Decisions,
}

impl Call {
    /// The method's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Claim => "claim",
            Self::Look => "look",
            Self::Renew => "renew",
            Self::Checkpoint => "checkpoint",
            Self::Complete => "complete",
            Self::Release => "release",
            Self::Ended => "ended",
            Self::Sweep => "sweep",
            Self::Stuck => "stuck",
            Self::Find => "find",
            Self::Resolve => "resolve",
            Self::Decisions => "decisions",
        }
    }
}

/// Wraps any store and adds planned faults. Clones share the plan.
///
/// Each planned fault applies to one call of its kind, in the order of planning. A call without a fault goes through.
///
/// The method `KeyStore::ended` returns nothing, so its caller sees no fault. With a lost reply the inner store still
/// gets that call, and with a definite error it does not.
///
/// ```
/// use std::{sync::Arc, time::Duration};
/// use idem_conformance::{Call, Faulty};
/// use idem_core::{Fingerprint, KeyId, KeyStore, Scope, store::{ClaimOutcome, ClaimRequest, Origin}, error::StoreErrorKind};
/// use idem_memory::MemoryStore;
///
/// # tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
/// let store = Faulty::new(Arc::new(MemoryStore::new()));
/// let id = KeyId::new(Scope::new("tenant 7")?, "a3f7b9d1".parse()?);
/// let same = Fingerprint::of("charge").body(b"{}").finish();
/// let request = ClaimRequest::new(id, same, Duration::from_secs(90), Duration::from_hours(24))?;
///
/// store.lose_reply(Call::Claim);
/// let error = store.claim(&request).await.expect_err("the reply is lost");
/// assert_eq!(error.kind(), StoreErrorKind::Unknown);
///
/// let again = store.claim(&request).await?;
/// assert!(matches!(again, ClaimOutcome::Claimed(claim) if claim.origin() == Origin::Reissued));
/// assert_eq!(store.seen(Call::Claim), 2);
/// # Ok::<_, Box<dyn std::error::Error>>(()) })?;
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Faulty {
    store: Arc<dyn Admin>,
    plan: Arc<Plan>,
}

impl Faulty {
    /// Wraps `store`, without any planned fault.
    pub fn new(store: Arc<dyn Admin>) -> Self {
        Self { store, plan: Arc::default() }
    }

    /// Lets the next such call through without a fault. Use it when a fault must come later.
    pub fn pass(&self, call: Call) {
        self.plan.add(call, Fault::Pass);
    }

    /// The next such call never reaches the store. Its caller gets `Unknown`.
    pub fn lose_request(&self, call: Call) {
        self.plan.add(call, Fault::LoseRequest);
    }

    /// The next such call is done. Its caller gets `Unknown` in place of the reply.
    pub fn lose_reply(&self, call: Call) {
        self.plan.add(call, Fault::LoseReply);
    }

    /// The next such call is not done. Its caller gets `kind`.
    pub fn fail(&self, call: Call, kind: StoreErrorKind) {
        self.plan.add(call, Fault::Fail(kind));
    }

    /// The next such call is delayed: its caller gets `Unknown` at once, and [`DelayedCall::land`] does the call later.
    pub fn delay(&self, call: Call) -> DelayedCall {
        let (fault, delayed) = plan::delay();
        self.plan.add(call, fault);
        delayed
    }

    /// The next such call waits before it reaches the store, until [`Held::release`].
    pub fn hold(&self, call: Call) -> Held {
        let (gate, held) = plan::gate();
        self.plan.add(call, Fault::HoldRequest(gate));
        held
    }

    /// The next such call is done. Its caller waits for the reply until [`Held::release`].
    pub fn hold_reply(&self, call: Call) -> Held {
        let (gate, held) = plan::gate();
        self.plan.add(call, Fault::HoldReply(gate));
        held
    }

    /// The number of such calls through this store and its clones, with or without a fault.
    pub fn seen(&self, call: Call) -> usize {
        self.plan.seen(call)
    }

    /// The number of planned faults that no call has met yet.
    pub fn pending(&self) -> usize {
        self.plan.pending()
    }

    /// One call and its fault. `make` owns its arguments, since a delayed call outlives its caller. `shown` is
    /// what the test sees of a delayed call's answer.
    async fn meet<T: Send + 'static, F: Future<Output = Result<T, StoreError>> + Send + 'static>(
        &self,
        call: Call,
        shown: fn(T) -> Option<ClaimOutcome>,
        make: impl FnOnce(Arc<dyn Admin>) -> F + Send,
    ) -> Result<T, StoreError> {
        let now = make(Arc::clone(&self.store));
        let error = |kind| StoreError::new(kind, call.name()).because("planned by the test");
        match self.plan.next(call) {
            Fault::Pass => now.await,
            Fault::LoseRequest => Err(error(StoreErrorKind::Unknown)),
            Fault::LoseReply => {
                let _lost = now.await;
                Err(error(StoreErrorKind::Unknown))
            }
            Fault::Fail(kind) => Err(error(kind)),
            Fault::Delay(delayed) => {
                // The test dropped its handle, so it will never call `land`.
                drop(delayed.send(now.map_ok(shown).boxed()));
                Err(error(StoreErrorKind::Unknown))
            }
            Fault::HoldRequest(gate) => {
                gate.pass().await;
                now.await
            }
            Fault::HoldReply(gate) => {
                let reply = now.await;
                gate.pass().await;
                reply
            }
        }
    }
}

/// The store's answer to a delayed call: the outcome if it was a claim.
type Landing = Result<Option<ClaimOutcome>, StoreError>;

/// The same request for a repeated call, with the same attempt id.
fn same_request(request: &ClaimRequest) -> ClaimRequest {
    let mut same = request.again();
    same.attempt = request.attempt;
    same
}

/// The same fence for a repeated call.
pub(crate) fn same_claim(claim: &Claim) -> Claim {
    Claim::new(claim.id().clone(), claim.fence(), claim.fingerprint(), claim.origin())
        .resumed_at(claim.checkpoint(), claim.point().cloned())
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl KeyStore for Faulty {
    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        let request = same_request(request);
        self.meet(Call::Claim, Some, |store| async move { store.claim(&request).await }).await
    }

    async fn look(&self, request: &ClaimRequest) -> Result<Option<ClaimOutcome>, StoreError> {
        let request = same_request(request);
        self.meet(Call::Look, |seen| seen, |store| async move { store.look(&request).await }).await
    }

    async fn renew(&self, claim: &Claim, lease: Duration) -> Result<(), StoreError> {
        let claim = same_claim(claim);
        self.meet(Call::Renew, |()| None, |store| async move { store.renew(&claim, lease).await }).await
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        let (claim, point) = (same_claim(claim), point.clone());
        let write = |store: Arc<dyn Admin>| async move { store.checkpoint(&claim, &point, repeat).await };
        self.meet(Call::Checkpoint, |()| None, write).await
    }

    async fn complete(
        &self,
        claim: &Claim,
        response: &StoredResponse,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let (claim, response) = (same_claim(claim), response.clone());
        let write = |store: Arc<dyn Admin>| async move { store.complete(&claim, &response, retention).await };
        self.meet(Call::Complete, |()| None, write).await
    }

    async fn release(&self, claim: &Claim, retention: Duration) -> Result<(), StoreError> {
        let claim = same_claim(claim);
        self.meet(Call::Release, |()| None, |store| async move { store.release(&claim, retention).await })
            .await
    }

    fn takes_unsynced_claims(&self) -> bool {
        false // a planned fault counts on the same checkpoints in each run
    }

    fn takes_start_records(&self) -> bool {
        false // a planned fault has to meet each checkpoint
    }

    async fn ended(&self, claim: &Claim) {
        let claim = same_claim(claim);
        let notice = |store: Arc<dyn Admin>| async move { store.ended(&claim).map(Ok).await };
        // `ended` returns nothing, so its caller cannot see the fault.
        let _unanswered = self.meet(Call::Ended, |()| None, notice).await;
    }

    idem_core::__forward!(self, self.store => max_recovery_data key_status cancel_key identity);
}

#[deny(clippy::missing_trait_methods)]
#[async_trait]
impl Admin for Faulty {
    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        self.meet(Call::Sweep, |_| None, |store| async move { store.sweep(limit).await }).await
    }

    async fn stuck(&self, limit: u32) -> Result<Vec<Stuck>, StoreError> {
        self.meet(Call::Stuck, |_| None, |store| async move { store.stuck(limit).await }).await
    }

    async fn find(&self, id: &KeyId) -> Result<Option<Record>, StoreError> {
        let id = id.clone();
        self.meet(Call::Find, |_| None, |store| async move { store.find(&id).await }).await
    }

    async fn resolve(
        &self,
        seen: &Record,
        decision: &Decision,
        decided: &Decided,
        retention: Duration,
    ) -> Result<(), StoreError> {
        let (seen, decision, decided) = (seen.clone(), decision.clone(), decided.clone());
        let write =
            |store: Arc<dyn Admin>| async move { store.resolve(&seen, &decision, &decided, retention).await };
        self.meet(Call::Resolve, |()| None, write).await
    }

    async fn decisions(&self, id: &KeyId) -> Result<Vec<LoggedDecision>, StoreError> {
        let id = id.clone();
        self.meet(Call::Decisions, |_| None, |store| async move { store.decisions(&id).await }).await
    }

    idem_core::__forward!(self, self.store => drop_answers sweep_decisions erase_scope export_rows
        import_rows log_actions list_log);
}
