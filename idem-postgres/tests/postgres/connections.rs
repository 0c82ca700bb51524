//! Connections that broke while they were idle do not make calls fail.

use std::{assert_matches, time::Duration};

use idem_core::{
    Engine, KeyStore as _, Operation, Policy, engine::Answer, error::StoreErrorKind, store::ClaimOutcome,
};
use idem_postgres::PostgresStore;

use crate::{
    faults::Wire,
    rig::{LEASE, RETENTION, Rig, answer, asks, claimed, id, kind, print},
};

/// A pooler removes prepared statements between two clients, and so does the code of some applications.
#[tokio::test]
async fn a_connection_without_its_prepared_statements_still_works() {
    let rig = Rig::new().await;
    let store = PostgresStore::new(rig.database.pool(1).await).await.expect("a store");
    let _claim = claimed(store.claim(&asks(&id("k"))).await);
    sqlx::query("DEALLOCATE ALL").execute(store.pool()).await.expect("allowed");
    for _ in 0..2 {
        let again = store.claim(&asks(&id("k"))).await;
        assert_matches!(again, Ok(ClaimOutcome::InProgress { .. }));
    }
}

/// After a restart or a failover every idle connection is dead. One request must not have to try all of them.
#[tokio::test]
async fn a_pool_of_dead_connections_costs_no_request() {
    let rig = Rig::new().await;
    let store = PostgresStore::connect(&rig.database.url()).await.expect("the server is up");
    let mut connections = Vec::new();
    // The store has the other places.
    for _ in 0..30 {
        connections.push(store.pool().acquire().await.expect("a connection"));
    }
    drop(connections);
    sqlx::query(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
         WHERE datname = current_database() AND pid <> pg_backend_pid()",
    )
    .execute(rig.store.pool())
    .await
    .expect("the tests' user may end sessions");
    #[expect(clippy::disallowed_methods, reason = "connections have to lie idle, by the driver's own clock")]
    tokio::time::sleep(Duration::from_millis(1100)).await;
    let work = async |op: Operation| op.complete(answer()).await;
    let ran = Engine::new(store).run(id("k"), print(1), &Policy::default(), work).await;
    assert_matches!(ran, Ok(Answer::Executed(_)));
}

#[tokio::test]
async fn an_error_says_why_there_is_no_connection() {
    let rig = Rig::new().await;
    let missing = rig.database.url().replace(rig.database.name(), "no_such_database");
    let error = PostgresStore::connect(&missing).await.expect_err("there is no such database");
    assert_eq!(
        (error.kind(), error.to_string().contains("SQLSTATE 3D000")),
        (StoreErrorKind::Invalid, true),
        "{error}"
    );
    // The store tries for 5 seconds. The paused clock skips them.
    tokio::time::pause();
    let error = PostgresStore::connect("postgres://127.0.0.1:1/x").await.expect_err("no server there");
    assert_eq!(error.kind(), StoreErrorKind::Unavailable);
    assert!(error.to_string().contains("connection to Postgres failed"), "{error}");
    let error = PostgresStore::connect("no url").await.expect_err("no url");
    assert_eq!(error.kind(), StoreErrorKind::Invalid);
    assert!(error.to_string().contains("not a Postgres URL"), "{error}");
}

#[tokio::test]
async fn broken_idle_connections_cost_at_most_one_unknown_outcome() {
    let wire = Wire::new().await;
    let claim = claimed(wire.store.claim(&asks(&id("k"))).await);
    wire.proxy.cut_all();
    // After an idle second, the store tests its connection and finds out by itself.
    if let Err(error) = wire.store.renew(&claim, LEASE).await {
        assert_eq!(error.kind(), StoreErrorKind::Unknown);
        wire.store.renew(&claim, LEASE).await.expect("another connection");
    }
    wire.proxy.refuse(true);
    wire.proxy.cut_all();
    assert!(wire.store.renew(&claim, LEASE).await.is_err());
    let away = wire.store.claim(&asks(&id("other"))).await;
    assert_eq!(kind(away), StoreErrorKind::Unavailable, "there is no server");
    wire.proxy.refuse(false);
    wire.store.complete(&claim, &answer(), RETENTION).await.expect("it is back");
}
