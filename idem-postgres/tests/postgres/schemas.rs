//! A store finds the schema of its tables when it is created. A later change of the search path has no effect.

use std::assert_matches;

use idem_core::{KeyStore as _, error::StoreErrorKind, store::ClaimOutcome};
use idem_postgres::{PostgresStore, Settings};

use crate::rig::{RETENTION, Rig, answer, asks, claimed, id, patient, pool_to};

/// A store whose connections have this search path, as after a restart of the service.
async fn restarted(rig: &Rig, path: &str, settings: Settings) -> Result<PostgresStore, String> {
    let options = rig.database.options().options([("search_path", path)]);
    let store = PostgresStore::with(pool_to(options, 2), settings).await;
    store.map_err(|error| {
        assert_eq!(error.kind(), StoreErrorKind::Invalid, "{error}");
        error.to_string()
    })
}

#[tokio::test]
async fn a_schema_that_comes_first_in_the_search_path_hides_no_key() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    rig.store.complete(&claim, &answer(), RETENTION).await.unwrap();
    rig.sql("CREATE SCHEMA service").await;
    let store = restarted(&rig, "service, public", patient()).await.expect("the tables are in public");
    store.migrate().await.expect("there is nothing to do");
    assert_matches!(store.claim(&asks(&id("k"))).await, Ok(ClaimOutcome::Completed(_)));
}

#[tokio::test]
async fn a_search_path_that_changes_on_a_connection_leads_to_no_other_table() {
    let rig = Rig::new().await;
    let store = restarted(&rig, "public", patient()).await.unwrap();
    let claim = claimed(store.claim(&asks(&id("k"))).await);
    rig.sql("CREATE SCHEMA copy; CREATE TABLE copy.idempotency_key (LIKE idempotency_key INCLUDING ALL)")
        .await;
    for _ in 0..2 {
        sqlx::query("SET search_path = copy").execute(store.pool()).await.unwrap();
    }
    store.complete(&claim, &answer(), RETENTION).await.expect("the same table");
    assert_matches!(store.claim(&asks(&id("k"))).await, Ok(ClaimOutcome::Completed(_)));
}

#[tokio::test]
async fn tables_in_doubt_are_refused_until_the_schema_is_named() {
    let rig = Rig::new().await;
    rig.sql("CREATE SCHEMA service").await;
    let outside = restarted(&rig, "service", patient()).await.expect_err("the keys are elsewhere");
    assert!(outside.contains("\"public\"") && outside.contains("Settings::schema"), "{outside}");

    let named = |schema: &str| patient().schema(schema).unwrap();
    let store = restarted(&rig, "service", named("service")).await.expect("the operator has decided");
    store.migrate().await.expect("new tables");
    let two = restarted(&rig, "service, public", patient()).await.expect_err("two sets of tables");
    assert!(two.contains(r#"["public", "service"]"#), "{two}");
    let store = restarted(&rig, "service", named("public")).await.expect("the operator has decided");
    store.migrate().await.expect("there is nothing to do");
    drop(claimed(store.claim(&asks(&id("k"))).await));
    assert!(rig.record(&id("k")).await.is_some());
}

#[tokio::test]
async fn a_search_path_without_a_schema_is_refused() {
    let rig = Rig::new().await;
    rig.sql("DROP TABLE idempotency_key_migration").await;
    let refused = restarted(&rig, "nowhere", patient()).await.expect_err("there is no such schema");
    assert!(refused.contains("search path"), "{refused}");
}

#[tokio::test]
async fn a_schema_may_have_any_name() {
    let rig = Rig::new().await;
    let name = r#"My "Shop", 1"#;
    rig.sql(r#"DROP TABLE idempotency_key_migration; CREATE SCHEMA "My ""Shop"", 1""#).await;
    for settings in [patient(), patient(), patient().schema(name).unwrap()] {
        let store = restarted(&rig, r#""My ""Shop"", 1""#, settings).await.expect("it is found");
        store.migrate().await.expect("tables");
        assert!(store.claim(&asks(&id("k"))).await.is_ok());
    }
    assert_eq!(rig.count(r#"SELECT count(*) FROM "My ""Shop"", 1".idempotency_key"#).await, 1);
}
