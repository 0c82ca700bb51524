//! Ordinary maintenance of the server, and unusual settings.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::join_all;
use idem_core::{
    BoxError, Effect, Engine, Fault, KeyStore as _, Operation, Policy, Scope,
    admin::Admin as _,
    outbox::{MemoryPublisher, Message, Relay},
    store::ClaimOutcome,
};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::{Pooler, Postgres, postgres};
use tokio::time::Instant;

use super::{Path, name_standby, settings, shop, standbys::Standby};
use crate::rig::{Rig, answer, asks, id, pool, pool_to, print};

/// `REINDEX CONCURRENTLY` has such an index for a while. `ON CONFLICT` does not cover it, so the second of two inserts
/// at the same moment fails. The trigger stands for that moment.
#[tokio::test]
async fn a_claim_that_meets_an_index_under_construction_is_sent_again() {
    let rig = Rig::new().await;
    rig.sql(
        "CREATE SEQUENCE inserts;
         CREATE FUNCTION collide() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
           IF nextval('inserts') % 2 = 1 THEN
             RAISE unique_violation USING MESSAGE = 'duplicate key value violates unique constraint \"idempotency_key_pkey_ccnew\"';
           END IF;
           RETURN NEW;
         END $$;
         CREATE TRIGGER collide BEFORE INSERT ON idempotency_key FOR EACH ROW EXECUTE FUNCTION collide()",
    )
    .await;
    assert_matches!(rig.store.claim(&asks(&id("k"))).await, Ok(ClaimOutcome::Claimed(_)));
    let status = rig.store.cancel_key(&id("cancelled"), Duration::from_hours(1)).await.unwrap();
    assert_eq!(status, idem_core::KeyStatus::Cancelled);
}

#[tokio::test]
async fn duplicates_beside_an_index_under_construction_get_no_error() {
    let rig = Rig::new().await;
    rig.sql(
        "CREATE UNIQUE INDEX idempotency_key_pkey_ccnew ON idempotency_key (scope, key);
         UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'idempotency_key_pkey_ccnew'::regclass",
    )
    .await;
    let stores = rig.others(4, 4).await;
    for number in 0..idem_test_support::rounds(100, 3000) {
        let key = id(&number.to_string());
        let outcomes =
            join_all(stores.iter().map(async |store| store.claim(&asks(&key)).await.unwrap())).await;
        assert_eq!(outcomes.iter().filter(|it| matches!(it, ClaimOutcome::Claimed(_))).count(), 1);
    }
}

#[tokio::test]
async fn every_path_works_with_escaped_bytes() {
    let rig = shop(postgres()).await;
    rig.sql(format!("ALTER DATABASE {} SET bytea_output = 'escape'", rig.database.name())).await;
    let store = PostgresStore::with(pool(&rig.database, 8), settings(30_000)).await.unwrap();
    for path in Path::ALL {
        let name = path.prepare(&rig, 0).await;
        path.go(&store, &name).await.unwrap();
        path.is_done_once(&rig, &name).await;
    }
}

#[tokio::test]
async fn a_relay_runs_its_first_batch_after_a_restart_behind_a_pooler() {
    let server = Postgres::builder().start().await;
    let mut rig = shop(&server).await;
    let _before = Standby::of(&server, &rig).await;
    let pooler = Pooler::to(&rig.database).await;
    let store = PostgresStore::with(pool_to(pooler.options(), 8), settings(60_000)).await.unwrap();
    let (broker, mut messages) = MemoryPublisher::bounded(9);
    let relay = Relay::new(store, broker);
    assert_eq!(relay.pass().await.unwrap().claimed, 0);
    let mut tx = rig.begin().await;
    rig.store.outbox().add(&mut tx, Message::json("a", "").unwrap()).await.unwrap();
    tx.commit().await.unwrap();

    pooler.command("PAUSE").await;
    server.kill().await;
    server.start().await;
    rig.direct = pool(&rig.database, 4);
    let _after = Standby::of(&server, &rig).await;
    pooler.command("RESUME").await;
    let report = relay.pass().await;
    name_standby(&rig, "").await;
    assert_eq!(report.unwrap().published, 1);
    assert!(messages.recv().await.is_some());
}

#[tokio::test]
async fn transactions_keep_their_connections_after_a_restart_behind_a_pooler() {
    let server = Postgres::builder().start().await;
    let mut rig = shop(&server).await;
    let pooler = Pooler::to(&rig.database).await;
    let logins = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&logins);
    let options = PostgresStore::pool_options().max_connections(8).after_connect(move |_, _| {
        counted.fetch_add(1, Relaxed);
        Box::pin(async { Ok(()) })
    });
    let pool_of_store = options.connect_lazy_with(pooler.options());
    let store = PostgresStore::with(pool_of_store, settings(60_000)).await.unwrap();
    Path::Begin.go(&store, "before").await.unwrap();

    pooler.command("PAUSE").await;
    server.kill().await;
    server.start().await;
    rig.direct = pool(&rig.database, 4);
    pooler.command("RESUME").await;
    // The probe needs some time, so any ten in a row without a login count.
    let mut calm = 0;
    for number in 0..200 {
        let before = logins.load(Relaxed);
        Path::Begin.go(&store, &format!("after-{number}")).await.unwrap();
        calm = if logins.load(Relaxed) == before { calm + 1 } else { 0 };
        if calm == 10 {
            return;
        }
    }
    panic!("the transactions still need logins");
}

#[tokio::test]
async fn failing_calls_on_a_slow_server_cause_no_storm_of_logins() {
    const POOL: u32 = 32;
    let rig = Rig::new().await;
    rig.sql(
        "CREATE TABLE backends (pid int);
         CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
           INSERT INTO backends VALUES (pg_backend_pid());
           PERFORM pg_sleep(0.02);
           RETURN NULL;
         END $$;
         CREATE TRIGGER slow AFTER UPDATE ON idempotency_key FOR EACH STATEMENT EXECUTE FUNCTION slow()",
    )
    .await;
    let engine = Engine::new(rig.another(POOL).await);
    let began = Instant::now();
    for round in 0..40 {
        join_all((0..16).map(async |caller| {
            let work = async |mut op: Operation| {
                let call = async |_| Err::<(), _>(Fault::unknown("the provider is down"));
                op.effect("charge", Effect::keyed(Duration::from_hours(6)), call).await?;
                Ok::<_, BoxError>(op.complete(answer()).await?)
            };
            let key = id(&format!("{round}-{caller}"));
            assert!(engine.run(key, print(1), &Policy::default(), work).await.is_err());
        }))
        .await;
    }
    // A slow machine needs longer, and additional connections are kept for five seconds.
    let allowed = 8 * (began.elapsed().as_secs().cast_signed() / 5 + 1);
    let backends = rig.count("SELECT count(DISTINCT pid) FROM backends").await;
    println!("{backends} backends in {:?}", began.elapsed());
    assert!(
        backends <= allowed.max(i64::from(POOL - POOL / 4)),
        "{backends} backends in {:?}",
        began.elapsed()
    );
}

#[tokio::test]
async fn an_erase_deletes_messages_in_pages() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    rig.store.complete(&claim, &answer(), Duration::from_hours(1)).await.unwrap();
    rig.sql(
        "INSERT INTO idempotency_key_outbox
           (id, seq, operation, topic, content_type, headers, payload, created_at, due_at, published_at, expires_at)
         SELECT gen_random_uuid(), n, CASE WHEN n % 5 > 0 THEN operation END, 't', 'a/b', '\\x01', '', now(), now(), p, p
         FROM idempotency_key, generate_series(1, 25000) n, LATERAL (SELECT CASE WHEN n > 5 THEN now() END) AS by (p);
         CREATE TABLE deletes (messages bigint);
         CREATE FUNCTION counted() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
           INSERT INTO deletes SELECT count(*) FROM gone;
           RETURN NULL;
         END $$;
         CREATE TRIGGER counted AFTER DELETE ON idempotency_key_outbox REFERENCING OLD TABLE AS gone
           FOR EACH STATEMENT EXECUTE FUNCTION counted()",
    )
    .await;
    let scope: Scope = id("k").scope().clone();
    for dry_run in [true, false] {
        let erased = rig.store.erase_scope(&scope, dry_run).await.unwrap();
        assert_eq!((erased.messages, erased.unpublished), (19_996, 4));
    }
    assert_eq!(rig.count("SELECT count(*) FROM idempotency_key_outbox").await, 5004);
    assert_eq!(rig.count("SELECT max(messages) FROM deletes").await, 1000);
}

#[tokio::test]
async fn the_target_of_a_logical_subscription_gets_a_warning() {
    let server = Postgres::builder().start().await;
    let (source, target) = (shop(&server).await, shop(&server).await);
    let store = PostgresStore::with(pool(&target.database, 2), Settings::new().durable_without_fsync())
        .await
        .unwrap();
    for (table, is_warned) in [("orders", false), ("idempotency_key_outbox", true)] {
        source.sql(format!("CREATE PUBLICATION of_{table} FOR TABLE {table}")).await;
        let url = source.database.url();
        let options = "create_slot = false, enabled = false, slot_name = NONE";
        target
            .sql(format!(
                "CREATE SUBSCRIPTION {table} CONNECTION '{url}' PUBLICATION of_{table} WITH ({options})"
            ))
            .await;
        let warnings = format!("{:?}", store.check().await.unwrap().warnings);
        target.sql(format!("DROP SUBSCRIPTION {table}")).await;
        assert_eq!(warnings.contains("Subscribed"), is_warned, "{warnings}");
    }
}
