//! Another driver's slow pool holds back only the HTTP route that books on it.

use std::{future::pending, sync::Arc, time::Duration};

use axum::{Router, body::Body, routing::post};
use idem::{
    BoxError, Effect, Engine, Idempotency, Operation, PostgresStore, Problem, Reply, Scope, StoredResponse,
    postgres::{Settings, driver::TokioPostgres},
};
use tokio::sync::Notify;
use tower::ServiceExt as _;

async fn status(app: Router, path: &str, key: &str) -> u16 {
    let request = http::Request::post(path).header("idempotency-key", key).body(Body::empty());
    app.oneshot(request.unwrap()).await.unwrap().status().as_u16()
}

async fn serves_the_other_route(has_patterns: bool) {
    let database = idem_test_support::postgres().database().await;
    let settings = Settings::new().call_timeout(Duration::from_secs(2)).unwrap();
    let store = PostgresStore::with(database.pool(12).await, settings).await.unwrap();
    store.migrate().await.unwrap();
    let (shop, waits) = (store.clone(), Arc::new(Notify::new()));
    let (idem, told) =
        (Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok()), Arc::clone(&waits));
    let slow = async move |mut op: Operation| -> Result<Reply, Problem> {
        op.effect("charge", Effect::keyed(Duration::from_hours(6)), async |_| Ok(1)).await?;
        let never = async {
            // The store holds a route back after a wait of one second.
            tokio::time::sleep(Duration::from_secs(1)).await;
            told.notify_one();
            pending::<Result<TokioPostgres<tokio_postgres::Client>, BoxError>>().await
        };
        Ok(shop.begin_with(never, op).await?.complete(StoredResponse::new(201, "")?).await?.into())
    };
    let other = async move |op: Operation| -> Result<Reply, Problem> {
        Ok(store.begin(op).await?.complete(StoredResponse::new(201, "")?).await?.into())
    };
    let app = if has_patterns {
        Router::new().route("/slow", post(idem.resumable(slow))).route("/other", post(idem.resumable(other)))
    } else {
        Router::new()
            .nest("/slow", Router::new().fallback(idem.clone().completable("slow").resumable(slow)))
            .fallback(idem.completable("other").resumable(other))
    };
    tokio::spawn(status(app.clone(), "/slow", "first"));
    waits.notified().await;
    let statuses = tokio::join!(status(app.clone(), "/slow", "second"), status(app, "/other", "third"));
    assert_eq!(statuses, (503, 201));
}

#[tokio::test]
async fn routes_are_told_apart_by_their_patterns() {
    serves_the_other_route(true).await;
}

#[tokio::test]
async fn routes_without_a_pattern_are_told_apart_by_their_names() {
    serves_the_other_route(false).await;
}
