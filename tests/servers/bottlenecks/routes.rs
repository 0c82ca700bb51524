//! Another driver's slow pool holds back only the HTTP route that books on it.

use std::{future::pending, sync::Arc, time::Duration};

use axum::{Router, body::Body, routing::post};
use idem::{
    BoxError, Effect, Engine, Idempotency, Operation, Policy, PostgresStore, Problem, Reply, Scope,
    StoredResponse,
    postgres::{Settings, driver::TokioPostgres},
};
use tokio::sync::Notify;
use tower::ServiceExt as _;

/// Only a jump of the clock reaches it.
const CALL_TIMEOUT: Duration = Duration::from_mins(1);

async fn status(app: Router, path: &str, key: &str) -> u16 {
    let request = http::Request::post(path).header("idempotency-key", key).body(Body::empty());
    app.oneshot(request.unwrap()).await.unwrap().status().as_u16()
}

async fn serves_the_other_route(has_patterns: bool) {
    let database = idem_test_support::postgres().database().await;
    let settings = Settings::new().call_timeout(CALL_TIMEOUT).unwrap();
    let store = PostgresStore::with(database.pool(12).await, settings).await.unwrap();
    store.migrate().await.unwrap();
    let (shop, waits) = (store.clone(), Arc::new(Notify::new()));
    let told = Arc::clone(&waits);
    let policy = Policy::default().settle_within(CALL_TIMEOUT * 5);
    let idem =
        Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok()).policy(policy).store_requests();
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
    let second = tokio::spawn(status(app.clone(), "/slow", "second"));
    assert_eq!(status(app, "/other", "third").await, 201);
    // A claim is held back for one and a half call timeouts.
    tokio::time::pause();
    tokio::time::advance(CALL_TIMEOUT * 2).await;
    tokio::time::resume();
    assert_eq!(second.await.unwrap(), 503);
    let keys = sqlx::query_scalar::<_, String>("SELECT key FROM idempotency_key ORDER BY key");
    assert_eq!(keys.fetch_all(&database.pool(1).await).await.unwrap(), ["first", "third"]);
}

#[tokio::test]
async fn routes_are_told_apart_by_their_patterns() {
    serves_the_other_route(true).await;
}

#[tokio::test]
async fn routes_without_a_pattern_are_told_apart_by_their_names() {
    serves_the_other_route(false).await;
}
