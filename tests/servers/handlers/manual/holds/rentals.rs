//! The route that captures a hold, beside the job that releases it and a second capture.

use std::{assert_matches, collections::BTreeSet, time::Duration};

use axum::{Router, routing::post};
use idem::{
    Engine, Idempotency, Job, Scope, SqliteStore,
    outbox::Relay,
    testing::{Harness as _, ProviderError, SqliteHarness, crash_test},
};
use tower::ServiceExt as _;

use super::{
    provider::{CAPTURES, RELEASED},
    rental::{HOLDS, RELEASE, capture_hold, keep_hold, release_hold},
};
use crate::{
    manual::install,
    rig::{app, request},
};

async fn one_hold(store: &SqliteStore) {
    for sql in [HOLDS, "INSERT INTO holds VALUES ('h', 'auth 1', NULL)"] {
        sqlx::raw_sql(sql).execute(store.pool()).await.unwrap();
    }
}

#[tokio::test]
async fn a_hold_is_captured_or_released_wherever_its_deadline_meets_a_failed_capture() {
    for declines in [false, true] {
        let mut statuses = BTreeSet::new();
        crash_test(SqliteHarness::start().await, async |trial| {
            let store = trial.harness().sqlite();
            let bank = trial.provider("bank");
            let bank = install(if declines { bank.declining() } else { bank });
            one_hold(&store).await;
            let app = app(trial, &store, |op, store| capture_hold(op, store, "h".to_owned()));
            trial.send_once(&app, &request("{}")).await;
            release_job(&Engine::new(store.clone()), store).run("h", "h".to_owned()).await?;
            let status = trial.send(&app, &request("{}")).await.status().as_u16();
            let expected = if status == 201 { (1, 0) } else { (0, 1) };
            assert_eq!((bank.ledger().len(), RELEASED.take().len()), expected);
            statuses.insert(status);
            Ok(())
        })
        .await;
        assert_eq!(Vec::from_iter(statuses), [if declines { 402 } else { 201 }, 409]);
    }
}

#[tokio::test]
async fn of_two_captures_at_once_only_one_calls_the_provider() {
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    one_hold(&store).await;
    let idem = Idempotency::new(Engine::new(store.clone()), |_| Scope::new(42).ok()).store_requests();
    let app =
        Router::new().route("/", post(idem.resumable(move |op| capture_hold(op, store, "h".to_owned()))));
    CAPTURES.set(vec![ProviderError::TimedOut; 2]);
    let send = async |key: &str| {
        let mut request = request("{}");
        request.headers_mut().insert("idempotency-key", key.parse().unwrap());
        app.clone().oneshot(request).await.unwrap().status().as_u16()
    };
    let statuses = tokio::join!(send("desk-1"), send("desk-2"));
    assert_matches!(statuses, (503, 409) | (409, 503));
    assert_eq!(CAPTURES.take().len(), 1);
}

#[tokio::test]
async fn a_hold_is_released_at_its_deadline_unless_the_capture_has_taken_it() {
    for is_captured in [false, true] {
        crash_test(SqliteHarness::start().await, async |trial| {
            let store = trial.harness().sqlite();
            sqlx::raw_sql(HOLDS).execute(store.pool()).await?;
            // A trial follows one operation, so the job has an engine of its own.
            let job = release_job(&Engine::new(store.clone()), store.clone());
            let app = app(trial, &store, async |op, store| keep_hold(op, &store, "auth 1").await);
            assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
            let capture = sqlx::query("UPDATE holds SET taken_by = 'capture' WHERE $1").bind(is_captured);
            capture.execute(store.pool()).await?;
            let relay = Relay::without_publisher(store).job(&job);
            assert_eq!(relay.pass().await?.published, 0);
            trial.harness().elapse(Duration::from_hours(6 * 24)).await;
            assert_eq!((relay.pass().await?.published, RELEASED.take().is_empty()), (1, is_captured));
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_release_that_has_taken_its_hold_is_finished() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let store = trial.harness().sqlite();
        for sql in [HOLDS, "INSERT INTO holds VALUES ('h', 'auth 1', NULL)"] {
            sqlx::raw_sql(sql).execute(store.pool()).await?;
        }
        let job = release_job(&trial.engine(), store);
        trial.run(|| job.run("h", "h".to_owned())).await?;
        assert_eq!(Vec::from_iter(RELEASED.take()), ["auth 1"]);
        Ok(())
    })
    .await;
}

fn release_job(engine: &Engine, store: SqliteStore) -> Job<String, ()> {
    RELEASE.job(engine, store, release_hold)
}
