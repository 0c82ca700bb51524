//! The application's transaction is the application's: its role, its search path and its clock.

use std::{assert_matches, sync::Arc, time::Duration};

use futures_util::future::join_all;
use idem_core::{
    BoxError, Effect, Engine, KeyId, Operation, Scope,
    engine::{Answer, Completed, RunError},
    error::ErrorKind,
    outbox::Message,
};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::Postgres;
use sqlx::{AssertSqlSafe, Executor as _, postgres::PgPoolOptions};
use tokio::sync::Barrier;
use uuid::Uuid;

use crate::{
    rig::{Rig, answer, id, patient, print},
    transactions::shop::{Ran, executed, policy},
};

tokio::task_local! {
    /// What the pool's hook sends before a handler gets a connection.
    static SESSION: &'static str;
}

const ORDER: &str = "INSERT INTO orders (item) VALUES ('book')";
const AS_TENANT: &str = "SET LOCAL ROLE tenant";
/// The tenant has every privilege and sees no row, as on hosts that secure each new table.
const HIDDEN: &str = "GRANT ALL ON ALL TABLES IN SCHEMA public TO tenant;
    ALTER TABLE idempotency_key ENABLE ROW LEVEL SECURITY;
    ALTER TABLE idempotency_key_outbox ENABLE ROW LEVEL SECURITY;
    ALTER TABLE idempotency_key_inbox ENABLE ROW LEVEL SECURITY";

async fn hooked(rig: &Rig) -> PostgresStore {
    hooked_with(rig, 8, patient()).await
}

async fn hooked_with(rig: &Rig, connections: u32, settings: Settings) -> PostgresStore {
    let pool = PgPoolOptions::new().max_connections(connections).before_acquire(|connection, _| {
        let session = SESSION.try_with(|session| *session).unwrap_or("RESET ROLE; RESET ALL");
        Box::pin(async move { connection.execute(session).await.map(|_| true) })
    });
    let pool = pool.after_connect(|connection, _| {
        let session = SESSION.try_with(|session| *session).unwrap_or("");
        Box::pin(async move { connection.execute(session).await.map(drop) })
    });
    let settings = settings.schema("public").unwrap();
    PostgresStore::with(pool.connect_lazy_with(rig.database.options()), settings).await.unwrap()
}

async fn run<F>(
    store: &PostgresStore,
    session: &'static str,
    work: impl FnOnce(PostgresStore, Operation) -> F + Send + 'static,
) -> Ran
where
    F: Future<Output = Result<Completed, BoxError>> + Send + 'static,
{
    let (engine, store) = (Engine::new(store.clone()), store.clone());
    let work = move |op| SESSION.scope(session, work(store, op));
    engine.run(id(&Uuid::new_v4().to_string()), print(1), &policy(), work).await
}

/// A role that may add its own orders and nothing else. A deferred trigger sees the role of the commit.
async fn secured(server: &Postgres) -> Rig {
    let rig = Rig::on(server, 8, patient()).await;
    rig.sql(
        "CREATE ROLE tenant; CREATE TABLE orders (item text, owner text DEFAULT current_user);
         GRANT INSERT ON orders TO tenant; ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
         CREATE POLICY own ON orders USING (owner = current_user);
         CREATE FUNCTION same() RETURNS trigger LANGUAGE plpgsql
           AS 'BEGIN ASSERT current_setting(''role'') = NEW.owner; RETURN NULL; END';
         CREATE CONSTRAINT TRIGGER same AFTER INSERT ON orders INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION same()",
    )
    .await;
    rig
}

#[tokio::test]
async fn a_role_of_the_handler_or_of_a_hook_holds_for_its_statements_and_not_for_those_of_the_store() {
    let server = Postgres::builder().start().await;
    let rig = secured(&server).await;
    let mut orders = 0;
    let roles = [("RESET ROLE", AS_TENANT), ("SET ROLE tenant", "SELECT")];
    for (tables, (session, first)) in ["", HIDDEN].into_iter().flat_map(|it| roles.map(|role| (it, role))) {
        rig.sql(format!("TRUNCATE idempotency_key_inbox; {tables}")).await;
        let store = hooked(&rig).await;
        let message = || Message::json("placed", &1).unwrap();
        let begun = run(&store, session, async move |store, mut op| {
            store
                .step(&mut op, "draft", async |tx| {
                    tx.execute(first).await?;
                    tx.emit(message()).await?;
                    Ok(tx.execute(ORDER).await.map(drop)?)
                })
                .await?;
            let mut tx = store.begin(op).await?;
            tx.execute(first).await?;
            tx.emit(message()).await?;
            tx.execute(ORDER).await?;
            Ok(tx.complete(answer()).await?)
        });
        let joined = run(&store, session, async move |store, op| {
            let mut tx = store.pool().begin().await?;
            tx.execute(first).await?;
            assert!(store.inbox().once(&mut tx, "consumer", first).await?);
            let mut tx = store.begin_in(tx, op).await?;
            tx.execute(ORDER).await?;
            Ok(tx.complete(answer()).await?)
        });
        let written = run(&store, session, async move |store, op| {
            let writes = store.write_set(op).execute(sqlx::query(first)).execute(sqlx::query(ORDER));
            Ok(writes.emit(message()).complete(answer()).await?)
        });
        for ran in [begun.await, joined.await, written.await] {
            assert!(executed(&ran), "{session}: {ran:?}");
        }
        orders += 4;
        assert_eq!(rig.count("SELECT count(*) FROM orders WHERE owner = 'tenant'").await, orders);
    }
    assert_eq!(rig.count("SELECT count(*) FROM idempotency_key_outbox").await, 12);
}

#[cfg(feature = "tokio-postgres")]
#[tokio::test]
async fn so_does_a_role_in_the_transaction_of_another_driver() {
    let server = Postgres::builder().start().await;
    let rig = secured(&server).await;
    let roles = [("", AS_TENANT), ("SET ROLE tenant", "")];
    for (tables, (before, after)) in ["", HIDDEN].into_iter().flat_map(|it| roles.map(|role| (it, role))) {
        rig.sql(tables).await;
        let url = crate::driver::Url(rig.database.url());
        let store = rig.another(4).await;
        let ran = run(&store, "", async move |store, op| {
            let mut tx = store.begin_with(url.with(before), op).await?;
            tx.client().batch_execute(after).await?;
            tx.emit(Message::json("placed", &1)?).await?;
            tx.client().batch_execute(ORDER).await?;
            Ok(tx.complete(answer()).await?)
        });
        let ran = ran.await;
        assert!(executed(&ran), "{ran:?}");
    }
    assert_eq!(rig.count("SELECT count(*) FROM orders WHERE owner = 'tenant'").await, 4);
}

#[cfg(feature = "tokio-postgres")]
#[tokio::test]
async fn a_charge_whose_transaction_cannot_see_the_record_is_listed_with_that_cause() {
    use idem_core::admin::{Admin as _, Notes};

    let server = Postgres::builder().start().await;
    let rig = secured(&server).await;
    rig.sql(HIDDEN).await;
    for (listed, in_step) in [(1, true), (2, false)] {
        let url = crate::driver::Url(rig.database.url());
        // The failure closes the route in its process.
        let store = rig.another(4).await;
        let ran = run(&store, "", async move |store, mut op| {
            op.effect("charge", Effect::keyed(Duration::from_hours(1)), async |_| Ok(())).await?;
            let login = "SET SESSION AUTHORIZATION tenant";
            if in_step {
                store.step_with(url.with(login), &mut op, "book", async |_| Ok(())).await?;
            }
            Ok(store.begin_with(url.with(login), op).await?.complete(answer()).await?)
        });
        let ran = ran.await;
        rig.elapse(Duration::from_mins(5)).await;
        let stuck = rig.store.stuck(10).await.unwrap();
        assert_eq!(stuck.iter().filter(|it| it.is_blocked()).count(), listed, "{ran:?}: {stuck:?}");
        for stuck in stuck {
            let notes = Notes::of(&rig.record(&stuck.id).await.unwrap());
            let error = notes.failure().unwrap();
            assert!(error.contains("row-level security"), "{error}");
        }
    }
}

#[tokio::test]
async fn a_hook_that_fails_for_one_tenant_holds_back_only_that_one() {
    let rig = Rig::new().await;
    // The broken tenant has to exceed this limit three times, so it cannot be as long as that of other tests.
    let store = hooked_with(&rig, 32, Settings::new().call_timeout(Duration::from_secs(8)).unwrap()).await;
    let policy = policy().lease(Duration::from_mins(4)).settle_within(Duration::from_secs(24));
    let order = async |scope: &str, session: &'static str, pause: u64| {
        tokio::time::sleep(Duration::from_millis(pause)).await;
        let (engine, store) = (Engine::new(store.clone()), store.clone());
        let work = async move |mut op: Operation| {
            op.effect("charge", Effect::repeatable(), async |_| Ok(())).await?;
            Ok::<_, BoxError>(SESSION.scope(session, store.begin(op)).await?.complete(answer()).await?)
        };
        let id = KeyId::new(Scope::new(scope).unwrap(), Uuid::new_v4().to_string().parse().unwrap());
        engine.run(id, print(1), &policy, work).await
    };
    // At different moments, so that their attempts overlap.
    let broken = join_all((0..4).map(|number| order("broken", "SET ROLE nobody", number * 1800))).await;
    assert!(broken.iter().any(|ran| matches!(ran, Ok(Answer::InProgress { .. }))), "{broken:?}");
    for _ in 0..10 {
        let sound = order("sound", "RESET ROLE", 800).await;
        assert!(executed(&sound), "{sound:?}");
    }
    let refused = order("broken", "SET ROLE nobody", 0).await;
    assert_matches!(&refused, Err(RunError::Engine(it)) if it.kind() == ErrorKind::Unavailable);
}

/// Ends 20 operations at the same moment, each with this statement.
async fn crowd(store: &PostgresStore, session: &'static str, sql: &'static str) -> Vec<Ran> {
    let together = Arc::new(Barrier::new(20));
    let one = |_| {
        let together = Arc::clone(&together);
        run(store, session, async move |store, op| {
            together.wait().await;
            Ok(store.write_set(op).execute(sqlx::query(sql)).complete(answer()).await?)
        })
    };
    join_all((0..20).map(one)).await
}

/// Returns whether write sets with this statement, which adds a row to `table`, come to share a commit.
async fn is_shared(rig: &Rig, store: &PostgresStore, table: &str, sql: &'static str) -> bool {
    let counts = format!("SELECT count(*), count(DISTINCT xmin::text) FROM {table}");
    for round in 1..=5 {
        assert!(crowd(store, "", sql).await.iter().all(executed), "{sql}");
        let (rows, commits): (i64, i64) =
            sqlx::query_as(AssertSqlSafe(&*counts)).fetch_one(&rig.direct).await.unwrap();
        assert_eq!(rows, round * 20, "{sql}");
        if commits < rows {
            return true;
        }
    }
    false
}

#[tokio::test]
async fn a_write_set_goes_to_the_schema_that_a_hook_chooses() {
    let rig = Rig::new().await;
    rig.sql("CREATE TABLE orders (item text); CREATE SCHEMA tenant; CREATE TABLE tenant.orders (item text)")
        .await;
    let store = hooked(&rig).await;
    for _ in 0..2 {
        assert!(crowd(&store, "SET search_path = tenant", ORDER).await.iter().all(executed));
    }
    assert_eq!(rig.count("SELECT count(*) FROM tenant.orders").await, 40);
    rig.sql("CREATE TABLE notes (tenant text DEFAULT current_setting('shop.tenant', true))").await;
    assert!(
        crowd(&store, "RESET search_path; SET shop.tenant = 'a'", "INSERT INTO notes DEFAULT VALUES")
            .await
            .iter()
            .all(executed)
    );
    assert_eq!(rig.count("SELECT count(*) FROM notes WHERE tenant = 'a'").await, 20);
    let qualified = "INSERT INTO public.orders (item) VALUES ('book')";
    assert!(is_shared(&rig, &store, "public.orders", qualified).await);
}

#[tokio::test]
async fn a_write_set_has_only_the_rights_of_the_role_that_a_hook_chooses() {
    let server = Postgres::builder().start().await;
    let rig = Rig::on(&server, 8, patient()).await;
    rig.sql("CREATE TABLE orders (item text); CREATE ROLE reader").await;
    let store = hooked(&rig).await;
    for _ in 0..2 {
        assert!(!crowd(&store, "SET ROLE reader", ORDER).await.iter().any(executed));
    }
    assert_eq!(rig.count("SELECT count(*) FROM orders").await, 0);
}

#[tokio::test]
async fn no_row_vanishes_because_its_neighbour_has_the_same_time() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _local = metrics::set_default_local_recorder(&recorder);
    let rig = Rig::new().await;
    rig.sql(
        "CREATE TABLE by_default (account int, at timestamptz DEFAULT now(), PRIMARY KEY (account, at));
         CREATE TABLE by_value (at timestamptz UNIQUE); CREATE TABLE by_search (at timestamptz);
         CREATE TABLE harmless (id serial PRIMARY KEY, at timestamptz DEFAULT now(), seen timestamptz)",
    )
    .await;
    for (table, sql, shares) in [
        ("by_default", "INSERT INTO by_default VALUES (1) ON CONFLICT DO NOTHING", false),
        ("by_value", "INSERT INTO by_value VALUES (CURRENT_TIMESTAMP) ON CONFLICT DO NOTHING", false),
        ("by_search", "INSERT INTO by_search SELECT now() WHERE now() NOT IN (TABLE by_search)", false),
        ("harmless", "INSERT INTO harmless (seen) VALUES (now())", true),
    ] {
        assert_eq!(is_shared(&rig, &rig.store, table, sql).await, shares, "{sql}");
        let counted = recorder.handle().render();
        assert!(counted.contains(r#"idem_write_sets_total{ran="alone"}"#), "{counted}");
        assert_eq!(counted.contains(r#"idem_write_sets_total{ran="shared"}"#), shares, "{counted}");
    }
}

#[tokio::test]
async fn a_trigger_that_cannot_fire_and_a_view_elsewhere_do_not_keep_write_sets_apart() {
    let rig = Rig::new().await;
    rig.sql(
        "CREATE TABLE orders (item text); CREATE SCHEMA reports; CREATE VIEW reports.orders AS SELECT 1;
         CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
         CREATE TRIGGER touch BEFORE UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION touch()",
    )
    .await;
    let store = PostgresStore::connect(&rig.database.url()).await.unwrap();
    assert!(is_shared(&rig, &store, "orders", ORDER).await);
}
