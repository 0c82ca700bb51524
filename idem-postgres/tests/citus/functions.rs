//! The functions that only claim to be IMMUTABLE. A plan that kept their result would keep the time at which
//! it was made, and would set nothing on the worker.

use std::time::Duration;

use idem_core::{
    BoxError, Engine, KeyStore as _, Policy,
    error::StoreErrorKind,
    store::{ClaimRequest, RecoveryPoint, Repeat},
};
use idem_postgres::PostgresStore;
use idem_test_support::Proxy;
use sqlx::{
    AssertSqlSafe, Executor as _,
    postgres::{PgConnectOptions, PgPoolOptions},
};

use crate::rig::{HOUR, Rig, answer, asks, by, cluster, nodes, take};

/// Postgres and Citus begin to keep a plan after five executions, and the Citus worker after five more.
const EXECUTIONS: usize = 110;
const LOCK_TIMEOUT: Duration = Duration::from_millis(200);
const CACHE: &str = "citus.enable_prepared_statement_caching";

/// Refuses each write of this role that commits without the two settings. The trigger runs on the shard's node.
const WITNESS: [&str; 3] = [
    "
CREATE FUNCTION witness() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF current_user = TG_TABLE_SCHEMA
    AND (current_setting('synchronous_commit') <> 'on' OR current_setting('lock_timeout') <> '200ms') THEN
    RAISE 'a write without its settings';
  END IF;
  RETURN NULL;
END $$",
    "SET LOCAL citus.enable_unsafe_triggers = on",
    "
CREATE CONSTRAINT TRIGGER witness AFTER INSERT OR UPDATE ON idempotency_key
  DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION witness()",
];

/// One of the nodes has the shard, and the others forward to it.
#[tokio::test]
async fn kept_plans_read_the_present_time_and_set_the_lock_timeout_and_a_durable_commit() {
    let rig = Rig::new(by()).await;
    let role = &rig.schema;
    rig.sql(&format!("CREATE ROLE {role} SUPERUSER LOGIN")).await;
    rig.sql(&format!("ALTER ROLE {role} SET synchronous_commit = off")).await;
    let mut tx = rig.direct.begin().await.unwrap();
    for sql in WITNESS {
        tx.execute(sql).await.unwrap();
    }
    tx.commit().await.unwrap();
    let has_cache = rig.count(&format!("pg_settings WHERE name = '{CACHE}'")).await == 1;
    let caches: &[_] = if has_cache { &[Some("off"), Some("on")] } else { &[None] };
    for node in nodes(&rig.direct).await {
        for cache in caches {
            println!("port {}, cache {cache:?}", node.get_port());
            let options = node.clone().username(role).options(cache.map(|it| (CACHE, it)));
            Box::pin(on_one_connection(&rig, options)).await;
            rig.sql("DELETE FROM idempotency_key").await;
        }
    }
    rig.sql(&format!("DROP ROLE {role}")).await;
}

async fn on_one_connection(rig: &Rig, options: PgConnectOptions) {
    let proxy = Proxy::to(format!("{}:{}", options.get_host(), options.get_port())).await;
    // The store takes one connection, and the transactions take the other.
    let pool = PgPoolOptions::new().max_connections(2).connect_lazy_with(proxy.reroute(options));
    let settings = rig.settings.clone().call_timeout(HOUR).unwrap().lock_timeout(LOCK_TIMEOUT).unwrap();
    let store = PostgresStore::with(pool, settings.accept_citus_worker()).await.unwrap();
    if cluster().is_none() {
        store.as_if_distributed(by());
    }
    let point = RecoveryPoint::new(1, "here", "data").unwrap();
    for number in 0..EXECUTIONS {
        let key = format!("k{number}");
        let request = asks("a", &key);
        let claimed =
            ["claimed_at", "created_at", "lease_until - '1h'::interval", "expires_at - '2h'::interval"];
        let claim = writes_now(rig, &key, &claimed, take(&store, &request)).await;
        let checkpoint = store.checkpoint(&claim, &point, Repeat::Until(HOUR));
        writes_now(rig, &key, &["repeat_until - '1h'::interval"], checkpoint).await.unwrap();
        let (answer, ended) = (answer(), ["ended_at", "expires_at - '3h'::interval"]);
        writes_now(rig, &key, &ended, store.complete(&claim, &answer, HOUR * 3)).await.unwrap();

        let key = format!("tx{number}");
        writes_now(rig, &key, &["ended_at"], complete_in_a_transaction(&store, &key)).await;
    }
    let is_full_form = |sql: &str| sql.contains("\"idempotency_key\"") && sql.contains("WITH");
    assert_eq!(proxy.count(is_full_form), 0, "only the statements with the functions were sent");

    // Nothing but the lock timeout can end these waits.
    let claim = take(&store, &asks("a", "held")).await;
    let mut holder = rig.direct.begin().await.unwrap();
    holder
        .execute("SELECT FROM idempotency_key WHERE scope = 'a' AND key = 'held' FOR UPDATE")
        .await
        .unwrap();
    let refused = [
        store.checkpoint(&claim, &point, Repeat::Never).await,
        store.complete(&claim, &answer(), HOUR).await,
    ];
    assert_eq!(refused.map(|it| it.unwrap_err().kind()), [StoreErrorKind::Unavailable; 2]);
    holder.rollback().await.unwrap();

    let plain = "UPDATE idempotency_key SET version = version WHERE scope = 'a' AND key = 'held'";
    let error = store.pool().execute(plain).await.unwrap_err().to_string();
    assert!(error.contains("without its settings"), "the witness sees other writes: {error}");
    store.pool().close().await;
}

async fn complete_in_a_transaction(store: &PostgresStore, key: &str) {
    let (ClaimRequest { id, fingerprints, .. }, store) = (asks("a", key), store.clone());
    let engine = Engine::new(store.clone());
    let work = async move |op| Ok::<_, BoxError>(store.begin(op).await?.complete(answer()).await?);
    drop(engine.run(id, fingerprints, &Policy::default(), work).await.unwrap());
}

/// Checks that each of these `times` of the record lies between the beginning and the end of the write.
async fn writes_now<T>(rig: &Rig, key: &str, times: &[&str], write: impl Future<Output = T>) -> T {
    let now = sqlx::query_scalar::<_, String>("SELECT clock_timestamp()::text");
    let before = now.fetch_one(&rig.direct).await.unwrap();
    let written = write.await;
    let list = times.join(", ");
    let sql = format!(
        "SELECT $2::timestamptz <= least({list}) AND greatest({list}) <= clock_timestamp() AND num_nulls({list}) = 0
         FROM idempotency_key WHERE scope = 'a' AND key = $1"
    );
    let is_present = sqlx::query_scalar::<_, bool>(AssertSqlSafe(sql)).bind(key).bind(before);
    assert!(is_present.fetch_one(&rig.direct).await.unwrap(), "{key}: {list}");
    written
}
