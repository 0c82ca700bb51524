//! The test of a delayed job in docs/guides/testing.md. `.ci/docs` checks that the page quotes this file.

use std::time::{Duration, SystemTime};

use axum::{Router, extract::State, http::StatusCode};
use idem::{
    Delayed, Scope,
    prelude::*,
    testing::{Harness as _, SqliteHarness},
};
use tower::ServiceExt as _;

use crate::rig::{postgres, request};

const REMINDER: JobName<(), (), Delayed> =
    JobName::new("reminder").longest_delay(Duration::from_hours(8 * 24));

fn in_a_week() -> SystemTime {
    SystemTime::now() + Duration::from_hours(7 * 24)
}

async fn sign_up(op: Operation, State(store): State<SqliteStore>) -> Result<Reply, Problem> {
    let mut tx = store.begin(op).await?;
    tx.emit(REMINDER.message_at(1, (), in_a_week())?).await?;
    Ok(tx.complete(StatusCode::CREATED).await?)
}

fn wire(engine: Engine, store: SqliteStore) -> (Router, Service<SqliteStore>) {
    let mut service = Service::new(&engine, &store, store.clone());
    service.job(REMINDER, async |_, _, ()| Ok(()));
    let idem = Idempotency::new(engine, |_| Scope::new(42).ok());
    (service.route("POST /", idem.resumable(sign_up)).with_state(store), service)
}

#[tokio::test]
async fn the_reminder_runs_after_a_week() -> Result<(), BoxError> {
    let harness = SqliteHarness::start().await;
    let store = harness.sqlite();
    let (router, service) = wire(Engine::new(store.clone()), store.clone());
    let running = service.without_relay().start();
    let relay = Relay::without_publisher(store).job(running.job(REMINDER));

    assert_eq!(router.oneshot(request("{}")).await?.status(), 201);
    harness.elapse(Duration::from_hours(6 * 24)).await;
    assert_eq!(relay.pass().await?.published, 0);
    harness.elapse(Duration::from_hours(24)).await;
    assert_eq!(relay.pass().await?.published, 1);
    Ok(())
}

#[tokio::test]
async fn the_week_passes_on_postgres_too() -> Result<(), BoxError> {
    let harness = postgres().await;
    let store = harness.postgres();
    let job = REMINDER.job(&Engine::new(store.clone()), (), async |_, (), ()| Ok(()));
    let mut tx = store.pool().begin().await?;
    store.outbox().add(&mut tx, REMINDER.message_at(1, (), in_a_week())?).await?;
    store.commit(tx).await?;

    let relay = Relay::without_publisher(store).job(&job);
    for (days, published) in [(6, 0), (1, 1)] {
        harness.elapse(Duration::from_hours(days * 24)).await;
        assert_eq!(relay.pass().await?.published, published);
    }
    Ok(())
}
