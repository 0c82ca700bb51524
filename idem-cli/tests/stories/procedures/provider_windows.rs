//! The lines that the page on providers gives for each provider.

use std::time::Duration;

use axum::{
    Extension, Json, Router,
    body::Body,
    http::{Request, StatusCode},
    routing::post,
};
use idem::{Effect, Engine, Idempotency, MemoryStore, Operation, Policy, Problem, Reply};
use tower::ServiceExt as _;

const PAGE: &str = include_str!("../../../../docs/guides/providers.md");
const THIS_FILE: &str = include_str!("provider_windows.rs");

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Account(u64);

async fn charge(mut op: Operation, effect: Effect) -> Result<Reply, Problem> {
    let charge = op.effect("charge", effect, async |key| Ok(key.hex())).await?;
    Ok(op.complete((StatusCode::CREATED, Json(charge))).await?)
}

async fn status_of(idem: Idempotency, effect: Effect) -> StatusCode {
    let handler = idem.never_finished().resumable(move |op: Operation| charge(op, effect));
    let router = Router::new().route("/charges", post(handler)).layer(Extension(Account(42)));
    let request = Request::post("/charges").header("idempotency-key", "k1").body(Body::empty());
    router.oneshot(request.expect("a request")).await.expect("a response").status()
}

#[test]
fn each_line_of_the_page_is_compiled_here() {
    let blocks = PAGE.split("```rust,ignore\n").skip(1).map(|it| it.split_once("```").unwrap().0);
    let lines: Vec<_> = blocks.flat_map(str::lines).collect();
    assert_ne!(lines, [""; 0]);
    for line in lines {
        assert!(THIS_FILE.contains(line), "{line}");
    }
}

#[tokio::test]
async fn each_window_fits_the_default_retention() {
    let mut effects = Vec::new();
    let keyed = Effect::keyed(Duration::from_hours(20));
    effects.push(("Stripe", keyed));
    let keyed = Effect::keyed(Duration::from_hours(7 * 24));
    effects.push(("Adyen", keyed));
    let keyed = Effect::keyed(Duration::from_hours(6));
    effects.push(("PayPal Orders", keyed));
    let keyed = Effect::keyed(Duration::from_hours(24));
    effects.push(("PayPal Payments", keyed));
    let effect = Effect::at_most_once();
    effects.push(("Square", effect));
    for (provider, effect) in effects {
        let idem = Idempotency::for_account::<Account>(Engine::new(MemoryStore::new()));
        assert_eq!(status_of(idem, effect).await, 201, "{provider}");
    }
}

#[tokio::test]
async fn the_raised_retention_covers_45_days_and_the_default_does_not() {
    let longest = Effect::keyed(Duration::from_hours(45 * 24));
    let default = Idempotency::for_account::<Account>(Engine::new(MemoryStore::new()));
    assert_eq!(status_of(default, longest).await, 500);

    let engine = Engine::new(MemoryStore::new());
    let policy = Policy::default().retention(Duration::from_hours(45 * 24));
    let idem = Idempotency::for_account::<Account>(engine).policy(policy);
    assert_eq!(status_of(idem, longest).await, 201);
}
