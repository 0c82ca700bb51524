//! An at-most-once call that returns after somebody has decided is logged as an error, and nothing else is.

use std::{sync::Arc, time::Duration};

use idem::{
    Effect, Engine, Error, Fingerprint, KeyId, MemoryStore, Operation, Policy, Scope, StoredResponse,
    admin::{Admin as _, Decided, Decision},
    conformance::{Call, Faulty},
    engine::{Answer, Completed},
    memory::ManualClock,
};

use crate::log;

const LINE: &str = "has returned a result";
const LEASE: Duration = Duration::from_secs(30);

#[derive(Clone)]
struct Shop {
    clock: ManualClock,
    store: MemoryStore,
    faulty: Faulty,
}

impl Shop {
    fn open() -> Self {
        log::collect();
        let clock = ManualClock::new();
        let store = MemoryStore::with_clock(clock.clone());
        Self { faulty: Faulty::new(Arc::new(store.clone())), clock, store }
    }

    /// Returns whether this run has completed the operation.
    async fn run<F>(&self, work: impl FnOnce(Operation) -> F + Send + 'static) -> bool
    where
        F: Future<Output = Result<Completed, Error>> + Send + 'static,
    {
        let policy = Policy::default().lease(LEASE);
        let engine = Engine::new(self.faulty.clone());
        let ran = engine.run(id(), Fingerprint::of("test").finish(), &policy, work).await;
        matches!(ran, Ok(Answer::Executed(_)))
    }

    /// Pays, and awaits `meanwhile` during the call.
    async fn pay(&self, effect: Effect, meanwhile: impl Future<Output = ()> + Send + 'static) -> bool {
        let call = async |_| {
            meanwhile.await;
            Ok("tr_secret".to_owned())
        };
        self.run(async move |mut op| {
            op.effect("payout", effect, call).await?;
            op.complete(StoredResponse::new(201, "tr_secret")?).await
        })
        .await
    }

    async fn decide(self) {
        self.clock.advance(LEASE * 2);
        let seen = self.store.find(&id()).await.unwrap().unwrap();
        let decided = Decided::new("operator", "the bank has no such payout").unwrap();
        let refusal = Decision::Complete(StoredResponse::new(409, "not paid").unwrap());
        self.store.resolve(&seen, &refusal, &decided, Policy::RETENTION).await.unwrap();
    }

    async fn take_over(self, effect: Effect) {
        self.clock.advance(LEASE * 2);
        assert!(self.pay(effect, async {}).await);
    }
}

fn id() -> KeyId {
    KeyId::new(Scope::new(1).unwrap(), "key-1".parse().unwrap())
}

#[track_caller]
fn assert_reported(effect: &str) {
    let lines = log::lines_with(LINE);
    let [line] = &lines[..] else { panic!("{lines:?}") };
    assert!(line.contains("ERROR") && line.contains("somebody may have decided otherwise"), "{line}");
    assert!(line.contains(&format!("{:?}", id())) && line.contains(&format!("{effect:?}")), "{line}");
    assert!(!line.contains("secret"), "{line}");
}

#[tokio::test(start_paused = true)]
async fn a_call_that_returns_after_a_decision_is_reported() {
    let shop = Shop::open();
    assert!(!shop.pay(Effect::at_most_once(), shop.clone().decide()).await);
    assert_reported("payout");
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_runs_at_most_once_and_returns_after_a_decision_is_reported() {
    let shop = Shop::open();
    let decision = shop.clone().decide();
    let work = async |mut op: Operation| {
        op.at_most_once().await?;
        decision.await;
        op.complete(StoredResponse::new(201, "tr_secret")?).await
    };
    assert!(!shop.run(work).await);
    assert_reported("handler");
}

#[tokio::test(start_paused = true)]
async fn a_late_result_without_a_decision_and_a_keyed_takeover_are_not_reported() {
    let shop = Shop::open();
    let clock = shop.clock.clone();
    assert!(shop.pay(Effect::at_most_once(), async move { clock.advance(LEASE * 2) }).await);

    let shop = Shop::open();
    let keyed = Effect::keyed(Duration::from_hours(6));
    assert!(!shop.pay(keyed, shop.clone().take_over(keyed)).await);
    assert_eq!(log::lines_with(LINE), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_result_that_was_committed_without_a_reply_is_not_reported_after_a_takeover() {
    let shop = Shop::open();
    let (tell, told) = tokio::sync::oneshot::channel();
    let faulty = shop.faulty.clone();
    let lose_reply = async move {
        faulty.lose_reply(Call::Checkpoint);
        assert!(tell.send(faulty.hold(Call::Checkpoint)).is_ok());
    };
    let take_over = async {
        let mut repeated_write = told.await.unwrap();
        repeated_write.arrived().await;
        shop.clone().take_over(Effect::at_most_once()).await;
        repeated_write.release();
    };
    let (has_completed, ()) = tokio::join!(shop.pay(Effect::at_most_once(), lose_reply), take_over);
    assert!(!has_completed);
    assert_eq!(log::lines_with(LINE), [""; 0]);
}
