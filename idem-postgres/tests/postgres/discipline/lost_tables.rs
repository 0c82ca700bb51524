//! Tables that a tool or a restore has dropped.

use std::{fs, sync::Arc};

use idem_postgres::PostgresStore;
use idem_test_support::{Postgres, postgres};
use tracing::{Level, instrument::WithSubscriber as _};

use super::settings;
use crate::rig::{Rig, pool, pool_to};

const NO_KEY: &str = "knows no key";

/// Migrates and checks, as a service does when it starts, and returns the warnings.
async fn warnings_of_start(store: &PostgresStore) -> String {
    // With a single subscriber, tracing lets the thread of another test decide that a log line is unused.
    let _second = tracing::Dispatch::new(tracing_subscriber::fmt().finish());
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_max_level(Level::WARN).with_ansi(false);
    let start = async {
        store.migrate().await.unwrap();
        store.check().await.unwrap();
    };
    Box::pin(start).with_subscriber(subscriber.with_writer(Arc::new(log.reopen().unwrap())).finish()).await;
    fs::read_to_string(log.path()).unwrap().trim_end().to_owned()
}

#[tokio::test]
async fn only_the_start_that_creates_the_table_of_keys_says_that_it_knows_none() {
    let database = postgres().database().await;
    let store = PostgresStore::with(pool(&database, 4), settings(30_000)).await.unwrap();
    let first = warnings_of_start(&store).await;
    assert!(first.contains(NO_KEY) && first.contains("idempotency_key"), "{first}");
    assert_eq!(warnings_of_start(&store).await, "");

    let older = "DROP TABLE idempotency_key_part; DELETE FROM idempotency_key_migration WHERE version > 1";
    sqlx::raw_sql(older).execute(store.pool()).await.unwrap();
    assert_eq!(warnings_of_start(&store).await, "", "an upgrade loses no key");
}

#[tokio::test]
async fn a_missing_table_is_named_and_the_start_succeeds() {
    let rig = Rig::new().await;
    let store = PostgresStore::with(pool(&rig.database, 4), settings(30_000)).await.unwrap();
    for suffix in ["", "_late", "_decision", "_inbox", "_outbox", "_part"] {
        rig.sql(format!("ALTER TABLE idempotency_key{suffix} RENAME TO aside")).await;
        let log = warnings_of_start(&store).await;
        assert!(log.contains("missing") && log.ends_with(&format!("=idempotency_key{suffix}")), "{log}");
        rig.sql(format!("ALTER TABLE aside RENAME TO idempotency_key{suffix}")).await;
    }
    assert_eq!(warnings_of_start(&store).await, "");
}

#[tokio::test]
async fn a_role_with_few_privileges_misses_no_table() {
    let server = Postgres::builder().start().await;
    let rig = Rig::on(&server, 4, settings(30_000)).await;
    rig.sql(
        "CREATE ROLE service;
         GRANT SELECT, INSERT, UPDATE, DELETE ON idempotency_key, idempotency_key_inbox, idempotency_key_outbox TO service;
         GRANT SELECT, UPDATE ON idempotency_key_late TO service;
         GRANT SELECT, INSERT ON idempotency_key_decision TO service;
         GRANT SELECT ON idempotency_key_migration TO service",
    )
    .await;
    let options = rig.database.options().options([("role", "service")]);
    let store = PostgresStore::with(pool_to(options, 4), settings(30_000)).await.unwrap();
    let warnings = warnings_of_start(&store).await;
    let is_of_optional_table = |line: &str| line.contains("PartsDenied") || line.contains("ActionsDenied");
    assert!(warnings.lines().all(is_of_optional_table), "{warnings}");

    rig.sql("DROP TABLE idempotency_key_part; DELETE FROM idempotency_key_migration WHERE version > 1").await;
    assert!(store.migrate().await.is_err() && store.check().await.is_err(), "it needs the third migration");
}
