//! A resumed claim has the stored request and the age of its operation, also in a process without a worker.

use std::time::Duration;

use axum::{Extension, Router, body::Body, http::Request, routing::post};
use idem::{
    Engine, Idempotency, Operation, Problem, Scope,
    encryption::Keyring,
    engine::{EffectName, ProviderKey},
};
use idem_test_kit::{Bank, Mood, TestStore, on_both, shop::KEYED};
use tower::ServiceExt as _;

on_both! {
    the_retry_of_a_colleague_gets_the_first_member,
    a_process_without_a_worker_gives_up,
}

const DEADLINE: Duration = Duration::from_hours(1);

/// Sends the request of a member to a new process, which responds with the member that it has served.
async fn send(store: &impl TestStore, bank: &Bank, member: u64) -> (u16, String) {
    let bank = bank.clone();
    let pay = async move |mut op: Operation, Extension(member): Extension<u64>| {
        let name = EffectName::new("pay").give_up_after(DEADLINE, &false);
        let call = async |key: ProviderKey| bank.pay(key.hex(), String::new()).await.map(|()| true);
        let is_paid = op.effect(name, KEYED, call).await?;
        Ok::<_, Problem>(format!("member {member}: {}", if is_paid { "paid" } else { "given up" }))
    };
    let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(1).ok()).store_requests();
    let router = Router::new().route("/", post(idem.store_extension::<u64>().resumable(pay)));
    let request = Request::post("/").header("idempotency-key", "k").extension(member);
    let response = router.oneshot(request.body(Body::empty()).unwrap()).await.unwrap();
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8(body.into()).unwrap())
}

async fn the_retry_of_a_colleague_gets_the_first_member<S: TestStore>() {
    // The first mood leaves the operation in progress, and the second one fails its record.
    for (mood, encrypts) in [(Mood::HidesPayment, false), (Mood::HidesPayment, true), (Mood::Refuses, false)]
    {
        let ((store, _place), bank) = (S::open().await, Bank::default());
        let store = if encrypts { store.encrypted(Keyring::new(&[7; 32]).unwrap()) } else { store };
        bank.books().mood = mood;
        assert_eq!(send(&store, &bank, 1).await.0, 503);
        bank.books().mood = Mood::Pays;
        assert_eq!(send(&store, &bank, 2).await, (200, "member 1: paid".to_owned()), "{mood:?}");
    }
}

async fn a_process_without_a_worker_gives_up<S: TestStore>() {
    let ((store, _place), bank) = (S::open().await, Bank::default());
    bank.books().mood = Mood::Refuses;
    for _ in 0..2 {
        assert_eq!(send(&store, &bank, 1).await.0, 503);
        store.elapse(DEADLINE * 2 / 3).await;
    }
    assert_eq!(send(&store, &bank, 1).await, (200, "member 1: given up".to_owned()));
}
