//! Counters at their limit, errors that must not show stored data, and servers that `check` refuses.

use std::{error::Error, time::Duration};

use idem_core::{KeyStore, admin::Admin, error::StoreErrorKind};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::Postgres;
use sqlx::postgres::PgConnectOptions;

use crate::rig::{LEASE, RETENTION, Rig, answer, asks, id, kind, patient, pool_to};

#[tokio::test]
async fn a_token_that_cannot_be_raised_is_an_error_and_no_wrap() {
    let rig = Rig::new().await;
    drop(rig.take(&id("k")).await);
    rig.sql(format!("UPDATE idempotency_key SET token = {}", i64::MAX)).await;
    rig.elapse(LEASE).await;
    assert_eq!(kind(rig.store.claim(&asks(&id("k"))).await), StoreErrorKind::Corrupt);
    assert_eq!(rig.record(&id("k")).await.unwrap().token, u64::try_from(i64::MAX).unwrap());
}

#[tokio::test]
async fn errors_and_debug_output_show_no_key_and_no_password() {
    let rig = Rig::new().await;
    // The DETAIL line of Postgres quotes the whole row that violates this constraint.
    rig.sql("ALTER TABLE idempotency_key ADD CHECK (key <> 'secret-key')").await;
    let error = rig.store.claim(&asks(&id("secret-key"))).await.unwrap_err();
    assert_eq!(error.kind(), StoreErrorKind::Invalid);
    let source = error.source().expect("the server's error");
    for text in [format!("{error}"), format!("{error:?}"), format!("{source}"), format!("{source:?}")] {
        assert!(!text.contains("secret-key") && !text.contains("tenant-1"), "{text}");
    }
    assert!(source.to_string().contains("23514"), "the source has the SQLSTATE: {source}");

    let options = PgConnectOptions::new_without_pgpass().host("127.0.0.1").port(1).password("pass-word");
    let impatient =
        Settings::new().schema("public").unwrap().call_timeout(Duration::from_millis(100)).unwrap();
    let store = PostgresStore::with(pool_to(options, 1), impatient).await.expect("a store");
    let error = store.claim(&asks(&id("secret-key"))).await.unwrap_err();
    assert_eq!(error.kind(), StoreErrorKind::Unavailable);
    for text in [format!("{store:?}"), format!("{error:?}")] {
        assert!(!text.contains("pass-word") && !text.contains("secret-key"), "{text}");
    }
}

async fn refusal(options: PgConnectOptions) -> String {
    let error =
        PostgresStore::new(pool_to(options, 2)).await.expect("a store").check().await.expect_err("a refusal");
    assert_eq!(error.kind(), StoreErrorKind::Invalid);
    error.to_string()
}

#[tokio::test]
async fn a_default_isolation_above_that_of_a_step_has_to_be_accepted() {
    let server = Postgres::builder().setting("fsync", "on").setting("full_page_writes", "on").start().await;
    for (level, is_higher) in [("read committed", false), ("repeatable read", true), ("serializable", true)] {
        let rig = Rig::on(&server, 2, patient()).await;
        rig.sql(format!(
            "ALTER DATABASE {} SET default_transaction_isolation TO '{level}'",
            rig.database.name()
        ))
        .await;
        let store = PostgresStore::connect(&rig.database.url()).await.expect("a store");
        for refusal in [store.migrate().await.err(), store.check().await.err()] {
            assert_eq!(
                refusal.is_some_and(|it| it.to_string().contains("accept_read_committed")),
                is_higher,
                "{level}"
            );
        }
        let with = |settings| PostgresStore::with(store.pool().clone(), settings);
        assert_eq!(
            with(Settings::new().accept_read_committed()).await.unwrap().check().await.unwrap().warnings,
            []
        );
        let warnings = with(Settings::new().for_command()).await.unwrap().check().await.unwrap().warnings;
        assert_eq!(format!("{warnings:?}"), if is_higher { "[IsolationLowered]" } else { "[]" }, "{level}");
    }
}

#[tokio::test]
async fn check_does_not_wait_for_the_only_connection_of_the_application() {
    let server = Postgres::builder().setting("fsync", "on").start().await;
    let database = server.database().await;
    let long = Duration::from_mins(20);
    let pool = sqlx::postgres::PgPoolOptions::new().max_connections(1).acquire_timeout(long);
    let pool = pool.connect_with(database.options()).await.expect("a pool");
    let store = PostgresStore::with(pool.clone(), Settings::new().call_timeout(long).expect("valid"))
        .await
        .expect("a store");
    store.migrate().await.expect("the tables");
    let _held = pool.acquire().await.expect("the connection");
    // A wait would last so long that the test counts as hanging.
    store.check().await.expect("it may be used");
}

#[tokio::test]
async fn a_server_whose_commits_are_not_durable_is_refused() {
    let server = Postgres::builder().setting("fsync", "on").setting("full_page_writes", "off").start().await;
    let rig = Rig::on(&server, 2, patient()).await;
    let checked = rig.store.check().await.expect("it may be used");
    assert_eq!(checked.warnings, [idem_postgres::Warning::FullPageWritesOff]);
    let version: i32 = sqlx::query_scalar("SELECT current_setting('server_version_num')::int")
        .fetch_one(rig.store.pool())
        .await
        .unwrap();
    assert_eq!(checked.server_version, version);

    let options = |name: &str, value: &str| rig.database.options().options([(name, value)]);
    let unsynced = PostgresStore::new(pool_to(options("synchronous_commit", "off"), 2)).await.unwrap();
    unsynced.check().await.expect("each write turns the setting on");
    assert!(refusal(options("default_transaction_read_only", "on")).await.contains("read-only"));
    let empty = server.database().await;
    assert!(refusal(empty.options()).await.contains("call migrate"));
    rig.sql("CREATE DATABASE latin ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0").await;
    assert!(refusal(rig.database.options().database("latin")).await.contains("encoding"));
    rig.sql("INSERT INTO idempotency_key_migration (version, oldest_code) VALUES (99, 99)").await;
    assert!(refusal(rig.database.options()).await.contains("newer version"));
    let migrated = rig.store.migrate().await.expect_err("a downgrade");
    assert_eq!(migrated.kind(), StoreErrorKind::Invalid);

    let careless = Postgres::builder().setting("fsync", "off").start().await;
    let careless = Rig::on(&careless, 2, patient()).await;
    assert!(refusal(careless.database.options()).await.contains("fsync is off"));
    let vouched = Settings::new().durable_without_fsync();
    let vouched = PostgresStore::with(careless.direct.clone(), vouched).await.unwrap();
    vouched.check().await.expect("the operator vouches for the storage");
}

#[tokio::test]
async fn a_standby_decides_nothing() {
    let server = Postgres::builder().setting("fsync", "on").start().await;
    let rig = Rig::on(&server, 2, patient()).await;
    let claim = rig.take(&id("k")).await;
    // A server that finds this file at its start waits for a primary, and answers reads meanwhile.
    rig.sql(
        "DO $$ BEGIN
           EXECUTE format('COPY (SELECT 1) TO %L', current_setting('data_directory') || '/standby.signal');
         END $$",
    )
    .await;
    server.restart().await;
    let store = rig.another(2).await;
    assert!(refusal(rig.database.options()).await.contains("standby"));
    assert_eq!(kind(store.claim(&asks(&id("k"))).await), StoreErrorKind::Unavailable);
    assert_eq!(kind(store.complete(&claim, &answer(), RETENTION).await), StoreErrorKind::Unavailable);
    assert_eq!(kind(store.sweep(9).await), StoreErrorKind::Unavailable);
    assert!(store.find(&id("k")).await.unwrap().is_some());
    sqlx::query("SELECT pg_promote()").execute(store.pool()).await.unwrap();
    store.complete(&claim, &answer(), RETENTION).await.expect("the server is the primary now");
}
