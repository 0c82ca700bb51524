//! How the table is created, where it is, and which rows it refuses.

use std::collections::BTreeSet;

use idem_core::{KeyId, KeyStore, Scope, store::Key};
use idem_postgres::PostgresStore;
use idem_test_support::postgres;

use crate::{
    races::together,
    rig::{RETENTION, Rig, answer, asks, checks, claimed, id, patient, pool},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_processes_may_migrate_at_once_and_again() {
    let database = postgres().database().await;
    let pods = together(8, |_| {
        let pool = pool(&database, 1);
        async move { PostgresStore::with(pool, patient()).await?.migrate().await }
    });
    for migrated in pods.await {
        migrated.expect("it is migrated");
    }
    let store = PostgresStore::with(pool(&database, 1), patient()).await.expect("a store");
    let claim = claimed(store.claim(&asks(&id("k"))).await);
    store.migrate().await.expect("again");
    store.complete(&claim, &answer(), RETENTION).await.expect("nothing was lost");
    let applied: i64 = sqlx::query_scalar("SELECT count(*) FROM idempotency_key_migration")
        .fetch_one(store.pool())
        .await
        .unwrap();
    assert_eq!(applied, 4, "each migration once");
}

#[tokio::test]
async fn schema_and_table_are_settings_and_tables_do_not_mix() {
    let rig = Rig::new().await;
    rig.sql("CREATE SCHEMA shop").await;
    let settings = [
        patient().schema("shop").unwrap(),
        patient().table("select").unwrap(),
        patient().schema("shop").unwrap().table(&"x".repeat(48)).unwrap(),
    ];
    let mut operations = BTreeSet::from([rig.take(&id("k")).await.fence().operation]);
    for settings in settings {
        let store = PostgresStore::with(pool(&rig.database, 1), settings).await.expect("a store");
        store.migrate().await.expect("a table of its own");
        store.migrate().await.expect("again");
        operations.insert(claimed(store.claim(&asks(&id("k"))).await).fence().operation);
    }
    assert_eq!(operations.len(), 4);
    let missing = PostgresStore::with(pool(&rig.database, 1), patient().schema("nowhere").unwrap())
        .await
        .expect("a store");
    let error = missing.migrate().await.expect_err("the schema is not created");
    assert_eq!(error.kind(), idem_core::error::StoreErrorKind::Invalid);
}

#[tokio::test]
async fn the_third_migration_drops_only_our_checks_and_does_not_wait_for_a_backup() {
    let (rig, table) = (Rig::new().await, "x".repeat(48));
    let store = PostgresStore::with(pool(&rig.database, 2), patient().table(&table).unwrap()).await.unwrap();
    store.migrate().await.unwrap();
    let count =
        "SELECT count(*) FROM pg_constraint WHERE contype = 'c' AND conrelid = repeat('x', 48)::regclass";
    assert_eq!(rig.count(count).await, 0);
    let claim = claimed(store.claim(&asks(&id("k"))).await);
    rig.sql(checks(&table)).await;
    rig.sql(format!(
        "ALTER TABLE {table} ADD CHECK (scope <> key), ADD CHECK (key <> 'x'), ADD CONSTRAINT my_check CHECK (true);
         DELETE FROM {table}_migration WHERE version >= 3"
    ))
    .await;

    let mut backup = rig.direct.begin().await.unwrap();
    sqlx::raw_sql(sqlx::AssertSqlSafe(format!("TABLE {table}"))).execute(&mut *backup).await.unwrap();
    let error = store.migrate().await.expect_err("it gives up");
    assert!(error.to_string().contains("such as a backup"), "{error}");
    assert_eq!(rig.count(count).await, 23);
    backup.rollback().await.unwrap();
    store.migrate().await.unwrap();
    assert_eq!(rig.count(count).await, 3);
    store.complete(&claim, &answer(), RETENTION).await.expect("nothing was lost");
}

#[tokio::test]
async fn the_table_of_these_tests_refuses_impossible_rows() {
    let rig = Rig::new().await;
    drop(rig.take(&id("k")).await);
    let rows = [
        "scope = ''",
        "scope = repeat('s', 1025)",
        "key = ''",
        "key = repeat('k', 256)",
        "token = 0",
        "version = 0",
        "checkpoint = -1",
        "fingerprint = '\\x01'",
        "status = 'paused'",
        "status = 'completed'",
        "status = 'completed', ended_at = now()",
        "status = 'failed'",
        "status = 'failed', ended_at = now(), repeat_until = '-infinity'",
        "ended_at = now()",
        "response_code = 201, response_headers = '', response_body = ''",
        "status = 'completed', ended_at = now(), response_code = 99, response_headers = '', response_body = ''",
        "recovery_point = 'here', checkpoint = 1",
        "recovery_point = 'here', recovery_data = ''",
        "recovery_point = '', recovery_data = '', checkpoint = 1",
        "request_route = 'charges'",
        "request_data = ''",
        "request_route = '', request_data = ''",
        "request_route = repeat('r', 256), request_data = ''",
        "request_route = 'charges', request_data = convert_to(repeat('d', 1572865), 'UTF8')",
        "status = 'completed', ended_at = now(), response_code = 200, response_headers = '', response_body = '',
            request_route = 'charges', request_data = ''",
        "lease_until = 'infinity'",
        "expires_at = '-infinity'",
    ];
    rig.refuses("idempotency_key", &rows).await;
}

#[tokio::test]
async fn the_table_is_set_up_for_updates_on_the_page() {
    let rig = Rig::new().await;
    let options: Vec<String> =
        sqlx::query_scalar("SELECT unnest(reloptions) FROM pg_class WHERE relname = 'idempotency_key'")
            .fetch_all(&rig.direct)
            .await
            .unwrap();
    assert!(options.contains(&"fillfactor=35".to_owned()), "{options:?}");
    assert!(options.iter().any(|option| option.starts_with("autovacuum_")), "{options:?}");
    let indexed: Vec<String> = sqlx::query_scalar(
        "SELECT DISTINCT a.attname::text FROM pg_index i JOIN pg_attribute a ON a.attrelid = i.indrelid
         AND a.attnum = ANY (i.indkey) WHERE i.indrelid = 'idempotency_key'::regclass ORDER BY 1",
    )
    .fetch_all(&rig.direct)
    .await
    .unwrap();
    assert_eq!(
        indexed,
        ["created_at", "expires_at", "key", "name", "operation", "scope"],
        "no index changes with every operation"
    );
    // Duplicates must not use up a sequence.
    rig.until("SELECT count(*) FROM pg_class WHERE relkind = 'S'", 0).await;
}

#[tokio::test]
async fn names_are_compared_by_their_bytes_in_every_locale() {
    let rig = Rig::new().await;
    let collations: Vec<String> = sqlx::query_scalar(
        "SELECT c.collname::text FROM pg_attribute a JOIN pg_collation c ON c.oid = a.attcollation
         WHERE a.attrelid = 'idempotency_key'::regclass AND a.attnum > 0",
    )
    .fetch_all(&rig.direct)
    .await
    .unwrap();
    assert_eq!(collations, ["C"; 6]);
}

/// A fixed stream of letters that do not compress, cut into names of the requested lengths.
pub(crate) fn noise() -> impl FnMut(usize) -> String {
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    move |length| {
        let letters = std::iter::repeat_with(|| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            char::from(b'!' + u8::try_from(state % 94).unwrap())
        });
        letters.take(length).collect()
    }
}

#[tokio::test]
async fn the_longest_names_fit_the_index_random_ones_too() {
    let rig = Rig::new().await;
    let mut noise = noise();
    for (scope, key) in [(noise(Scope::MAX), noise(Key::MAX)), ("s".repeat(Scope::MAX), "k".repeat(Key::MAX))]
    {
        let Ok(key) = key.parse::<Key>() else { panic!("not a key: {key}") };
        let id = KeyId::new(Scope::new(scope).unwrap(), key);
        let claim = rig.take(&id).await;
        rig.store.complete(&claim, &answer(), RETENTION).await.unwrap();
        assert_eq!(rig.record(&id).await.unwrap().id, id);
    }
}
