//! The layer inside a nested router of axum 0.7, which hides the prefix of the path.

use axum07::{Router, body::Body, extract::OriginalUri, http::Request, routing::post};
use idem::{Engine, Idempotency, MemoryStore, Scope, http::IdempotencyLayer};
use tower::ServiceExt as _;

fn app(layer: IdempotencyLayer) -> Router {
    let pay = Router::new().route("/pay", post(async || "paid")).route_layer(layer);
    Router::new().nest("/orders/:id", pay.clone()).nest("/refunds/:id", pay)
}

/// Returns the status, and whether the response is a replay. All requests have one key.
async fn send(app: &Router, path: &str) -> (u16, bool) {
    let request = Request::post(path).header("idempotency-key", "k").body(Body::empty()).unwrap();
    let response = app.clone().oneshot(request).await.unwrap();
    let is_replay = response.headers().get("idempotent-replayed").is_some_and(|it| it == "true");
    (response.status().as_u16(), is_replay)
}

#[tokio::test]
async fn a_response_is_replayed_only_to_its_own_path() {
    let idem = Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new(42).ok());
    assert_eq!(send(&app(idem.layer()), "/orders/1/pay").await, (500, false));

    let layer = idem.layer().whole_path(|request| Some(request.extensions.get::<OriginalUri>()?.path()));
    let app = app(layer);
    assert_eq!(send(&app, "/orders/1/pay").await, (200, false));
    assert_eq!(send(&app, "/orders/2/pay").await, (422, false));
    assert_eq!(send(&app, "/refunds/1/pay").await, (422, false));
    assert_eq!(send(&app, "/orders/1/pay").await, (200, true));
}
