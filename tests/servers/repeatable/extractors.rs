//! On axum, the extractors that run before a replay may lack what a layer inside the wrapper adds.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use axum::{
    Extension, Router,
    extract::{FromRequestParts, State},
    handler::Handler as _,
    http::{Request, StatusCode, request::Parts},
    routing::{MethodRouter, post},
};
use idem::prelude::*;
use tower::ServiceExt as _;

type Runs = Arc<AtomicUsize>;

/// Refuses with the status in the header `refuse`.
struct Permission;

/// Reads an extension, and panics without it.
struct Transaction;

impl FromRequestParts<Runs> for Permission {
    type Rejection = StatusCode;

    #[expect(clippy::unused_async_trait_impl, reason = "as users write it")]
    async fn from_request_parts(parts: &mut Parts, _: &Runs) -> Result<Self, StatusCode> {
        StatusCode::from_bytes(parts.headers.get("refuse").unwrap().as_bytes()).map_or(Ok(Self), Err)
    }
}

impl FromRequestParts<Runs> for Transaction {
    type Rejection = StatusCode;

    #[expect(clippy::unused_async_trait_impl, reason = "as users write it")]
    async fn from_request_parts(parts: &mut Parts, _: &Runs) -> Result<Self, StatusCode> {
        Ok(parts.extensions.get::<u8>().map(|_| Self).unwrap())
    }
}

/// Returns the status of a request for each refusal, and the number of runs.
async fn statuses(
    route: impl Fn(Idempotency) -> MethodRouter<Runs>,
    refusals: [&str; 4],
) -> ([u16; 4], usize) {
    let (runs, mut statuses) = (Runs::default(), [0; 4]);
    let idem = Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new("ann").ok());
    let router = Router::new().route("/pay", route(idem)).with_state(Arc::clone(&runs));
    for (status, refusal) in statuses.iter_mut().zip(refusals) {
        let request = Request::post("/pay").header("idempotency-key", "k").header("refuse", refusal);
        *status =
            router.clone().oneshot(request.body(String::new()).unwrap()).await.unwrap().status().as_u16();
    }
    (statuses, runs.load(SeqCst))
}

async fn pay(State(runs): State<Runs>, _: Permission) {
    runs.fetch_add(1, SeqCst);
}

#[tokio::test]
async fn each_refusal_replaces_a_replay() {
    let seen = statuses(|idem| post(idem.repeatable(pay)), ["no", "403", "500", "no"]).await;
    assert_eq!(seen, ([200, 403, 500, 200], 1));
}

#[tokio::test]
async fn a_missing_extension_is_passed_over_and_the_later_extractors_run() {
    let layered = async |_: Extension<u8>, _: Transaction, runs, permission| pay(runs, permission).await;
    let route = |idem: Idempotency| post(idem.repeatable(layered.layer(Extension(7_u8))));
    assert_eq!(statuses(route, ["no", "no", "403", "no"]).await, ([200, 200, 403, 200], 1));
}

#[tokio::test]
async fn under_at_most_once_a_retry_gets_its_receipt_although_its_code_is_used_up() {
    let seen = statuses(|idem| post(idem.at_most_once(pay)), ["no", "403", "500", "no"]).await;
    assert_eq!(seen, ([200; 4], 1));
}
