//! The conversion of the tables, and tables that must not be touched.

use idem::{KeyId, PostgresStore, Scope, client::PostgresJournal, error::StoreErrorKind, postgres::Settings};
use idem_test_support::postgres;
use sqlx::PgPool;

use super::{restored, run, texts};

/// Everything but the order of the columns, and the names that Postgres 18 gives to `NOT NULL`.
const SCHEMA: &str = "
    WITH c AS (SELECT * FROM pg_class WHERE relnamespace = 'public'::regnamespace)
    SELECT concat_ws(' ', relname, pg_get_indexdef(oid), ARRAY(SELECT unnest(reloptions) ORDER BY 1)) FROM c
    UNION ALL SELECT concat_ws(' ', table_name, column_name, data_type, collation_name, is_nullable,
        column_default, is_identity) FROM information_schema.columns WHERE table_schema = 'public'
    UNION ALL SELECT concat_ws(' ', conname, pg_get_constraintdef(oid)) FROM pg_constraint
        WHERE conrelid IN (SELECT oid FROM c) AND contype <> 'n'
    UNION ALL SELECT (to_jsonb(m) - 'applied_at')::text FROM idempotency_key_migration m
    ORDER BY 1";

async fn rows(pool: &PgPool) -> Vec<serde_json::Value> {
    let sql = "SELECT r::text FROM (
        SELECT key, to_jsonb(k) - 'name' - 'is_late' AS r FROM idempotency_key k
        UNION ALL SELECT topic, to_jsonb(o) FROM idempotency_key_outbox o
        UNION ALL SELECT event, to_jsonb(i) FROM idempotency_key_inbox i) t ORDER BY key";
    let renamed = |row: &String| {
        row.replace("locked_at", "claimed_at")
            .replace("rerun_until", "repeat_until")
            .replace("parked_at", "dead_at")
    };
    texts(pool, sql).await.iter().map(|row| renamed(row).parse().unwrap()).collect()
}

#[tokio::test]
async fn converted_tables_equal_new_ones_and_keep_every_value() {
    let database = postgres().database().await;
    let new = PostgresStore::new(database.pool(2).await).await.unwrap();
    new.migrate().await.unwrap();
    PostgresJournal::open(new.pool().clone()).await.unwrap();
    for by_hand in [false, true] {
        let (_database, store) = restored().await;
        let pool = store.pool();
        let mut expected = rows(pool).await;
        expected.iter_mut().find(|row| row["key"] == "payout").unwrap()["recovery_point"] = "payout".into();
        let refused = store.check().await.unwrap_err().to_string();
        assert!(refused.contains("before 0.1.0") && refused.contains("call migrate"), "{refused}");
        if by_hand {
            run(pool, &store.migration().await.unwrap()).await;
        } else {
            tokio::try_join!(store.migrate(), store.migrate(), store.migrate()).unwrap();
        }
        PostgresJournal::open(pool.clone()).await.unwrap();

        assert_eq!(store.check().await.unwrap().warnings, []);
        assert_eq!(texts(pool, SCHEMA).await, texts(new.pool(), SCHEMA).await);
        assert_eq!(rows(pool).await, expected);
        let names =
            sqlx::query_as::<_, (String, String, String)>("SELECT scope, key, name FROM idempotency_key");
        for (scope, key, name) in names.fetch_all(pool).await.unwrap() {
            assert_eq!(KeyId::new(Scope::new(scope).unwrap(), key.parse().unwrap()).name(), name);
        }
    }
}

#[tokio::test]
async fn a_conversion_logs_no_warning_of_lost_keys() {
    let (_database, store) = restored().await;
    // With a single subscriber, tracing lets the thread of another test decide that a log line is unused.
    let _second = tracing::Dispatch::new(tracing_subscriber::fmt().finish());
    let log = tempfile::NamedTempFile::new().unwrap();
    let writer = std::sync::Arc::new(log.reopen().unwrap());
    let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN).with_writer(writer);
    let _default = tracing::subscriber::set_default(subscriber.finish());
    store.migrate().await.unwrap();
    store.check().await.unwrap();
    assert_eq!(std::fs::read_to_string(log.path()).unwrap(), "");
}

#[tokio::test]
async fn a_conversion_keeps_what_the_owner_has_added() {
    let (_database, store) = restored().await;
    let added = r#"GRANT SELECT ON idempotency_key TO pg_monitor;
        CREATE INDEX mine ON idempotency_key (status);
        ALTER TABLE idempotency_key ADD CONSTRAINT my_check CHECK (scope <> key);
        UPDATE idempotency_key SET recovery_data = '\xff00' WHERE key = 'lost';
        ALTER SCHEMA public RENAME TO "Zoë's""#;
    run(store.pool(), added).await;
    let store =
        PostgresStore::with(store.pool().clone(), Settings::new().schema("Zoë's").unwrap()).await.unwrap();
    store.migrate().await.unwrap();
    let kept = r#"DROP INDEX "Zoë's".mine; ALTER TABLE "Zoë's".idempotency_key DROP CONSTRAINT my_check"#;
    run(store.pool(), kept).await;
    let rights =
        texts(store.pool(), "SELECT relacl::text FROM pg_class WHERE relname = 'idempotency_key'").await;
    assert!(rights[0].contains("pg_monitor=r"), "{rights:?}");
}

#[tokio::test]
async fn unknown_and_newer_tables_are_refused_and_stay_as_they_are() {
    let (_database, store) = restored().await;
    let pool = store.pool();
    for (change, theirs) in [
        ("DELETE FROM idempotency_key_migration WHERE version = 4", "version 3"),
        ("INSERT INTO idempotency_key_migration VALUES (77)", "version 77"),
        (
            "ALTER TABLE idempotency_key_migration ADD oldest_code int DEFAULT 76",
            "77 and need code of version 76",
        ),
    ] {
        run(pool, change).await;
        let before = (texts(pool, SCHEMA).await, rows(pool).await);
        for refused in
            [store.migrate().await, store.migration().await.map(drop), store.check().await.map(drop)]
        {
            let refused = refused.unwrap_err();
            let text = refused.to_string();
            assert_eq!(refused.kind(), StoreErrorKind::Invalid);
            assert!(text.contains(theirs) && text.contains("this code has version"), "{text}");
        }
        assert_eq!((texts(pool, SCHEMA).await, rows(pool).await), before);
    }
}

#[tokio::test]
async fn a_role_that_may_not_migrate_starts_only_once_the_tables_are_migrated() {
    let (database, owner) = restored().await;
    let pool = PgPool::connect_lazy_with(database.options().options([("role", "pg_read_all_data")]));
    let service = PostgresStore::with(pool, Settings::new().durable_without_fsync()).await.unwrap();
    assert!(service.needs_migration().await.unwrap());
    assert_eq!(service.migrate().await.unwrap_err().kind(), StoreErrorKind::Invalid);

    let sql = service.migration().await.unwrap();
    let (first, _) = sql.split_once("VALUES (1, 1);").unwrap();
    let grant = "GRANT INSERT, UPDATE, DELETE ON idempotency_key, idempotency_key_late,
        idempotency_key_decision, idempotency_key_inbox, idempotency_key_outbox TO pg_read_all_data";
    run(owner.pool(), &format!("{first} VALUES (1, 1); {grant}; COMMIT")).await;
    assert!(service.needs_migration().await.unwrap(), "version 1 refuses a large stored request");
    assert_eq!(service.migrate().await.unwrap_err().kind(), StoreErrorKind::Invalid);

    owner.migrate().await.unwrap();
    service.migrate().await.unwrap();
    assert!(!service.needs_migration().await.unwrap());
}
