//! A service whose role may use the tables and nothing else, and tables that a role cannot use.

use idem_core::{
    KeyStore as _,
    admin::{Admin as _, Decision},
    error::StoreErrorKind,
    outbox::{MemoryPublisher, Message, Relay},
    store::Repeat,
};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::Postgres;

use crate::rig::{LEASE, RETENTION, Rig, answer, asks, claimed, decided, id, patient, point, pool_to};

/// The settings of every store here. The tests' servers run without `fsync`.
fn settings() -> Settings {
    patient().schema("Shop").unwrap().durable_without_fsync()
}

/// Tables in a server of their own, where a role without any right can connect.
async fn tables(server: &Postgres) -> (Rig, PostgresStore) {
    let rig = Rig::on(server, 2, patient()).await;
    rig.sql(r#"CREATE ROLE "The service"; CREATE SCHEMA "Shop""#).await;
    PostgresStore::with(rig.direct.clone(), settings()).await.unwrap().migrate().await.expect("the tables");
    let options = rig.database.options().options([("role", "The service")]);
    let service = PostgresStore::with(pool_to(options, 2), settings()).await.unwrap();
    (rig, service)
}

async fn refusal(store: &PostgresStore) -> String {
    let error = store.check().await.expect_err("a refusal");
    assert_eq!(error.kind(), StoreErrorKind::Invalid, "{error}");
    error.to_string()
}

/// Gives the role what `check` asks for.
async fn grant(rig: &Rig, service: &PostgresStore) {
    let refused = refusal(service).await;
    let (_, grants) = refused.split_once("this role lacks privileges: ").expect(&refused);
    rig.sql(grants.trim_end_matches(')')).await;
}

#[tokio::test]
async fn the_rights_that_check_asks_for_are_enough_for_every_call() {
    let server = Postgres::builder().start().await;
    let (rig, service) = tables(&server).await;
    let denied = service.migrate().await.expect_err("not even the list of migrations can be read");
    assert!(denied.to_string().contains("permission denied for schema Shop"), "{denied}");
    grant(&rig, &service).await;
    service.migrate().await.expect("there is nothing to do");
    service.check().await.expect("it has every right");

    let claim = claimed(service.claim(&asks(&id("k"))).await);
    service.renew(&claim, LEASE).await.expect("a renewal");
    service.checkpoint(&claim, &point(1), Repeat::Never).await.expect("a checkpoint");
    service.renew(&claim, std::time::Duration::ZERO).await.expect("a release of the lease");
    let record = service.find(&id("k")).await.unwrap().expect("a record");
    service.resolve(&record, &Decision::Complete(answer()), &decided(), RETENTION).await.expect("a decision");
    assert_eq!(service.decisions(&id("k")).await.expect("the log").len(), 1);
    assert_eq!(service.stuck(9).await.expect("a list").len(), 0);

    let mut tx = service.pool().begin().await.unwrap();
    assert!(service.inbox().once(&mut tx, "ledger", "paid-1").await.expect("a marker"));
    service.outbox().add(&mut tx, Message::json("paid", &1).unwrap()).await.expect("a message");
    tx.commit().await.unwrap();
    let (publisher, _received) = MemoryPublisher::bounded(9);
    assert_eq!(Relay::new(service.clone(), publisher).pass().await.expect("a pass").published, 1);
    for _ in 0..3 {
        service.sweep(9).await.expect("a sweep of every table");
    }
}

#[tokio::test]
async fn rows_that_row_level_security_hides_are_refused() {
    let server = Postgres::builder().start().await;
    let (rig, service) = tables(&server).await;
    grant(&rig, &service).await;
    rig.sql(r#"ALTER TABLE "Shop".idempotency_key_outbox ENABLE ROW LEVEL SECURITY"#).await;
    let refused = refusal(&service).await;
    assert!(refused.contains(r#"BYPASSRLS: "Shop".idempotency_key_outbox"#), "{refused}");
    rig.sql(r#"ALTER ROLE "The service" BYPASSRLS"#).await;
    service.check().await.expect("it sees every row");
}

/// Citus is not installed here. This is the trigger that it creates.
#[tokio::test]
async fn tables_that_an_old_citus_has_distributed_are_refused() {
    let rig = Rig::new().await;
    let store =
        PostgresStore::with(rig.direct.clone(), Settings::new().durable_without_fsync()).await.unwrap();
    store.check().await.expect("ordinary tables");
    rig.sql(
        "CREATE FUNCTION citus_truncate_trigger() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
         CREATE TRIGGER truncate_trigger_1 AFTER TRUNCATE ON idempotency_key EXECUTE FUNCTION citus_truncate_trigger()",
    )
    .await;
    let refused = refusal(&store).await;
    assert!(refused.contains("Citus 12 or later"), "{refused}");
}

#[tokio::test]
async fn a_second_set_of_tables_is_refused_unless_the_schema_is_named() {
    let rig = Rig::new().await;
    let options = rig.database.options().options([("search_path", "public, other")]);
    let sure = Settings::new().durable_without_fsync();
    let store = PostgresStore::with(pool_to(options.clone(), 1), sure.clone()).await.unwrap();
    rig.sql("CREATE SCHEMA other").await;
    store.check().await.expect("one set of tables");
    let other = PostgresStore::with(pool_to(options, 1), sure.schema("other").unwrap()).await.unwrap();
    other.migrate().await.expect("another process creates a second set");
    assert!(refusal(&store).await.contains("Settings::schema: other"));
    other.check().await.expect("its schema was named");
}
