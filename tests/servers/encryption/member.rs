//! The value of `store_extension` is sealed with its request.

use std::time::Duration;

use axum::{Extension, Router, routing::post};
use idem::{
    Effect, Engine, Fault, Idempotency, Operation, Problem, Scope, engine::ProviderKey, worker::Worker,
};
use idem_test_kit::{TestStore, on_both};
use tower::ServiceExt as _;

use crate::keyring;

const MEMBER: &str = "member-4711";

on_both! {
    the_member_is_sealed_and_reaches_a_worker_with_the_key
}

async fn pay(mut op: Operation, Extension(member): Extension<String>) -> Result<String, Problem> {
    let call = async |key: ProviderKey| key.is_repeat().then_some(()).ok_or(Fault::unknown("timed out"));
    op.effect("charge", Effect::keyed(Duration::from_hours(6)), call).await?;
    Ok(member)
}

async fn the_member_is_sealed_and_reaches_a_worker_with_the_key<S: TestStore>() {
    for is_sealed in [false, true] {
        let (plain, _place) = S::open().await;
        let store = if is_sealed { plain.clone().encrypted(keyring(1)) } else { plain.clone() };
        let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok());
        let handler = idem.store_extension::<String>().resumable(pay);
        let worker = Worker::new(&store).route("POST /", &handler, ());
        let app = Router::new().route("/", post(handler));
        let send = async |member: &str| {
            let request =
                http::Request::post("/").header("idempotency-key", "k").extension(member.to_owned());
            let response = app.clone().oneshot(request.body(String::new()).unwrap()).await.unwrap();
            axum::body::to_bytes(response.into_body(), 1000).await.unwrap()
        };
        send(MEMBER).await;
        let stored = plain.bytes("SELECT request_data FROM idempotency_key").await;
        assert_eq!(String::from_utf8_lossy(&stored).contains(MEMBER), !is_sealed);

        plain.elapse(Duration::from_mins(5)).await;
        assert_eq!(worker.pass().await.unwrap().settled, 1);
        assert_eq!(send("a colleague").await, MEMBER);
    }
}
