//! Tables that would forget keys.

use std::{fs, sync::Arc};

use idem_core::error::StoreErrorKind;
use idem_postgres::{PostgresStore, Warning};
use idem_test_support::{Postgres, postgres};

use super::{settings, shop};
use crate::rig::{pool, pool_to};

async fn warns(store: &PostgresStore, warning: Warning) -> bool {
    store.check().await.unwrap().warnings.contains(&warning)
}

#[tokio::test]
async fn no_store_starts_on_an_unlogged_table() {
    let rig = shop(postgres()).await;
    let store = PostgresStore::with(pool(&rig.database, 2), settings(30_000)).await.unwrap();
    for suffix in ["", "_inbox", "_outbox", "_part"] {
        rig.sql(format!("ALTER TABLE idempotency_key{suffix} SET UNLOGGED")).await;
        let remedy = format!("ALTER TABLE public.idempotency_key{suffix} SET LOGGED");
        for error in [store.migrate().await.unwrap_err(), store.check().await.unwrap_err()] {
            assert!(error.to_string().contains(&remedy), "{error}");
        }
        rig.sql(remedy).await;
        store.migrate().await.unwrap();
    }
}

#[tokio::test]
async fn migrate_logs_the_warnings_and_a_server_without_fsync() {
    let server = Postgres::builder().setting("fsync", "off").setting("full_page_writes", "off").start().await;
    let rig = shop(&server).await;
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(Arc::new(log.reopen().unwrap())).finish();
    let _default = tracing::subscriber::set_default(subscriber);
    rig.store.migrate().await.unwrap();
    let log = fs::read_to_string(log.path()).unwrap();
    assert!(log.contains("fsync is off") && log.contains("turn full_page_writes on"), "{log}");
    assert!(rig.store.check().await.unwrap_err().to_string().contains("fsync is off"));
}

#[tokio::test]
async fn nobody_is_told_to_drop_tables_whose_rows_are_only_hidden() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql("CREATE ROLE service; GRANT ALL ON SCHEMA public TO service").await;
    for suffix in ["", "_late", "_part", "_decision", "_inbox", "_outbox", "_migration"] {
        let table = format!("ALTER TABLE idempotency_key{suffix}");
        rig.sql(format!("{table} OWNER TO service, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"))
            .await;
    }
    let options = rig.database.options().options([("role", "service")]);
    let store = PostgresStore::with(pool_to(options, 2), settings(30_000)).await.unwrap();
    let (migrated, printed, checked) = (store.migrate().await, store.migration().await, store.check().await);
    for error in [migrated.unwrap_err(), printed.unwrap_err(), checked.unwrap_err()] {
        let text = error.to_string();
        assert!(text.contains("row level security hides") && !text.contains("drop"), "{text}");
    }
}

#[tokio::test]
async fn a_dump_of_the_schema_alone_is_told_which_rows_it_lacks() {
    let rig = shop(postgres()).await;
    rig.sql("TRUNCATE idempotency_key_migration, idempotency_key_late").await;
    for error in [rig.store.check().await.unwrap_err(), rig.store.migrate().await.unwrap_err()] {
        let rows =
            r#"copy the rows of "public"."idempotency_key_migration" and "public"."idempotency_key_late""#;
        assert!(error.to_string().contains(rows), "{error}");
    }
}

#[tokio::test]
async fn a_new_role_is_told_of_tables_that_it_cannot_use() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(
        "CREATE ROLE service; ALTER SCHEMA public RENAME TO old; REVOKE ALL ON SCHEMA old FROM PUBLIC;
         CREATE SCHEMA public; GRANT ALL ON SCHEMA public TO service",
    )
    .await;
    let options = rig.database.options().options([("role", "service")]);
    let open = |settings| PostgresStore::with(pool_to(options.clone(), 2), settings);
    let refused = open(settings(30_000)).await.unwrap_err().to_string();
    assert!(refused.contains(r#"["old"]"#) && refused.contains("USAGE"), "{refused}");

    rig.sql("CREATE SCHEMA AUTHORIZATION service").await;
    let tenant = open(settings(30_000)).await.expect("it may be another tenant");
    tenant.migrate().await.unwrap();
    assert!(warns(&tenant, Warning::HiddenTables).await);
    let named = open(settings(30_000).schema("service").unwrap()).await.unwrap();
    assert!(!warns(&named, Warning::HiddenTables).await && !warns(&named, Warning::PartsDenied).await);
    rig.sql("REVOKE DELETE ON service.idempotency_key_part FROM service").await;
    assert!(warns(&named, Warning::PartsDenied).await);
}

#[tokio::test]
async fn a_role_that_could_not_erase_actions_is_warned_and_passes_the_check() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql("CREATE ROLE service; GRANT ALL ON ALL TABLES IN SCHEMA public TO service").await;
    let options = rig.database.options().options([("role", "service")]);
    let store = PostgresStore::with(pool_to(options, 2), settings(30_000)).await.unwrap();
    for (change, is_warned) in [
        ("SELECT", false),
        ("REVOKE DELETE ON idempotency_key_action FROM service", true),
        ("GRANT DELETE ON idempotency_key_action TO service", false),
        ("ALTER TABLE idempotency_key_action ENABLE ROW LEVEL SECURITY", true),
        ("DROP TABLE idempotency_key_action", false),
    ] {
        rig.sql(change).await;
        assert_eq!(warns(&store, Warning::ActionsDenied).await, is_warned, "{change}");
    }
}

#[tokio::test]
async fn a_role_that_may_not_read_the_subscriptions_passes_the_check() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(
        "CREATE ROLE service; GRANT ALL ON ALL TABLES IN SCHEMA public TO service;
         REVOKE SELECT ON pg_subscription_rel FROM PUBLIC; REVOKE DELETE ON idempotency_key_part FROM service",
    )
    .await;
    let options = rig.database.options().options([("role", "service")]);
    let store = PostgresStore::with(pool_to(options, 2), settings(30_000)).await.unwrap();
    assert!(!warns(&store, Warning::Subscribed).await);
    assert!(warns(&store, Warning::PartsDenied).await);
}

#[tokio::test]
async fn a_server_without_a_built_in_function_is_called_unsupported() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql("ALTER FUNCTION pg_postmaster_start_time RENAME TO gone").await;
    let error = PostgresStore::connect(&rig.database.url()).await.unwrap_err();
    let text = error.to_string();
    assert!(text.contains("pg_postmaster_start_time") && text.contains("not support this server"), "{text}");
    assert!(error.kind() == StoreErrorKind::Invalid && !text.contains("retry"), "{text}");
}
