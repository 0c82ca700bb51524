//! A host grants every new table to the roles with which its generated API serves the public.

use idem_core::error::StoreErrorKind;
use idem_postgres::PostgresStore;
use idem_test_support::Postgres;

use super::{settings, shop};
use crate::rig::{Rig, pool, pool_to};

const ROLES: &str = "CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE service LOGIN;
    CREATE ROLE authenticator LOGIN NOINHERIT IN ROLE anon, authenticated";
const EXPOSE: &str = "GRANT ALL ON ALL TABLES IN SCHEMA public TO anon, authenticated";

async fn exposed(rig: &Rig) -> i64 {
    rig.count(
        "SELECT count(*) FROM pg_class, unnest('{anon,authenticated}'::text[]) AS role
         WHERE relname LIKE '%key%' AND relkind = 'r' AND has_table_privilege(role, oid, 'SELECT, INSERT')",
    )
    .await
}

async fn service(rig: &Rig) -> PostgresStore {
    let options = rig.database.options().options([("role", "service")]);
    PostgresStore::with(pool_to(options, 2), settings(30_000)).await.unwrap()
}

#[tokio::test]
async fn new_tables_do_not_keep_the_default_grants_of_an_api() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    let schema = r#"it's $$ \ "odd""#;
    rig.sql(format!(
        r#"{ROLES}; CREATE SCHEMA "{}"; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, authenticated, service"#,
        schema.replace('"', "\"\"")
    ))
    .await;
    for (schema, table, is_by_hand) in [("public", "own_key", false), (schema, "printed_key", true)] {
        let settings = settings(30_000).schema(schema).unwrap().table(table).unwrap();
        let store = PostgresStore::with(pool(&rig.database, 2), settings).await.unwrap();
        if is_by_hand {
            rig.sql(store.migration().await.unwrap()).await;
        } else {
            store.migrate().await.unwrap();
        }
        assert_eq!(exposed(&rig).await, 0, "{table}");
    }
    assert_eq!(rig.count("SELECT has_table_privilege('service', 'own_key', 'UPDATE')::int::bigint").await, 1);
}

#[tokio::test]
async fn the_table_of_a_later_migration_does_not_keep_them_either() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(format!("{ROLES}; ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon, authenticated")).await;
    rig.sql("DROP TABLE idempotency_key_action; DELETE FROM idempotency_key_migration WHERE version = 4")
        .await;
    rig.sql(rig.store.migration().await.unwrap()).await;
    assert_eq!((exposed(&rig).await, rig.count("SELECT count(*) FROM idempotency_key_action").await), (0, 0));
}

#[tokio::test]
async fn only_the_owner_can_start_on_exposed_tables_and_then_everybody() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(format!("{ROLES}; {EXPOSE}, service")).await;
    let service = service(&rig).await;
    for refusal in [service.migrate().await.unwrap_err(), service.check().await.unwrap_err()] {
        assert_eq!(refusal.kind(), StoreErrorKind::Invalid);
        assert!(
            refusal.to_string().contains("REVOKE ALL ON public.idempotency_key_outbox FROM anon"),
            "{refusal}"
        );
    }
    assert!(service.migration().await.unwrap().contains("REVOKE ALL ON public.idempotency_key FROM anon;\n"));
    let owners = rig.others(4, 2).await;
    for migrated in futures_util::future::join_all(owners.iter().map(PostgresStore::migrate)).await {
        migrated.unwrap();
    }
    assert_eq!(exposed(&rig).await, 0);
    service.migrate().await.unwrap();
    assert_eq!(rig.count("SELECT has_table_privilege('anon', 'orders', 'SELECT')::int::bigint").await, 1);
}

#[tokio::test]
async fn a_service_that_inherits_its_only_rights_from_such_a_role_keeps_them() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(format!("{ROLES}; {EXPOSE}; GRANT authenticated TO service")).await;
    let refusal = rig.store.migrate().await.unwrap_err().to_string();
    assert!(refusal.contains("REVOKE ALL ON") && refusal.contains("service"), "{refusal}");
    assert_eq!(exposed(&rig).await, 16);

    rig.sql("GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO service").await;
    rig.store.migrate().await.unwrap();
    assert_eq!(exposed(&rig).await, 0);
}

#[tokio::test]
async fn a_role_that_is_shut_out_in_another_way_is_left_alone() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(format!("{ROLES}; {EXPOSE}; REVOKE ALL ON SCHEMA public FROM PUBLIC")).await;
    rig.store.migrate().await.unwrap();
    assert_eq!(exposed(&rig).await, 16);

    rig.sql("GRANT USAGE ON SCHEMA public TO anon, authenticated").await;
    for suffix in ["", "_late", "_part", "_decision", "_action", "_inbox", "_outbox", "_migration"] {
        rig.sql(format!("ALTER TABLE idempotency_key{suffix} ENABLE ROW LEVEL SECURITY")).await;
    }
    rig.store.migrate().await.unwrap();
    assert_eq!(exposed(&rig).await, 16);

    rig.sql("CREATE POLICY all_rows ON idempotency_key TO anon USING (true)").await;
    rig.store.migrate().await.unwrap();
    assert_eq!(exposed(&rig).await, 15);
}

#[tokio::test]
async fn a_grant_to_everybody_counts_once_there_is_such_a_role() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql("GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC").await;
    rig.store.migrate().await.unwrap();
    rig.sql(ROLES).await;
    let refusal = rig.store.migrate().await.unwrap_err().to_string();
    assert!(refusal.contains("idempotency_key FROM PUBLIC") && refusal.contains("service"), "{refusal}");
}

#[tokio::test]
async fn a_grant_on_columns_is_revoked_too() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(format!("{ROLES}; GRANT SELECT (scope) ON idempotency_key TO anon")).await;
    rig.store.migrate().await.unwrap();
    let reads = "SELECT has_any_column_privilege('anon', 'idempotency_key', 'SELECT')::int::bigint";
    assert_eq!(rig.count(reads).await, 0);
}

#[tokio::test]
async fn such_a_role_loses_its_grants_although_it_can_log_in() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(format!("{ROLES}; {EXPOSE}; ALTER ROLE authenticated LOGIN")).await;
    rig.store.migrate().await.unwrap();
    assert_eq!(exposed(&rig).await, 0);
}

#[tokio::test]
async fn the_refusal_names_another_role_that_has_made_the_grant() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    rig.sql(format!(
        "{ROLES}; GRANT ALL ON idempotency_key TO service WITH GRANT OPTION;
         SET ROLE service; GRANT SELECT ON idempotency_key TO anon; RESET ROLE"
    ))
    .await;
    let refusal = rig.store.migrate().await.unwrap_err().to_string();
    let (before, statements) = refusal.trim_end_matches(')').split_once("run: ").unwrap();
    assert!(before.contains("as service"), "{refusal}");
    rig.sql(format!("SET ROLE service; {statements}; RESET ROLE")).await;
    rig.store.migrate().await.unwrap();
}
