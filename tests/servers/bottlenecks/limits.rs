//! A Postgres that allows fewer connections than the pool has.

use std::{fs, sync::Arc, time::Duration};

use idem::{PostgresStore, postgres::Settings};
use idem_test_support::{Database, Pooler, Postgres};
use sqlx::{AssertSqlSafe, Connection as _, PgConnection};
use tokio::time::{sleep, timeout};

use crate::runtimes::order;

/// Returns a database, and the URL of a role that owns it.
async fn hosted(server: &Postgres) -> (Database, String) {
    let database = server.database().await;
    send(&database, "CREATE ROLE shop LOGIN PASSWORD 'shop'; ALTER DATABASE {} OWNER TO shop").await;
    let options = database.options();
    let url =
        format!("postgres://shop:shop@{}:{}/{}", options.get_host(), options.get_port(), database.name());
    (database, url)
}

async fn send(database: &Database, sql: &str) {
    let mut connection = PgConnection::connect_with(&database.options()).await.unwrap();
    sqlx::raw_sql(AssertSqlSafe(sql.replace("{}", database.name()))).execute(&mut connection).await.unwrap();
    connection.close().await.unwrap();
}

#[tokio::test]
async fn the_default_pool_fits_the_limits_of_server_database_and_role() {
    let server = Postgres::builder().setting("max_connections", "38").start().await;
    let (database, url) = hosted(&server).await;
    for (limit, url, size) in [
        ("", &url, 30),
        ("ALTER DATABASE {} CONNECTION LIMIT 25", &url, 20),
        ("ALTER ROLE shop CONNECTION LIMIT 20", &url, 16),
        ("ALTER ROLE shop CONNECTION LIMIT 5", &url, 4),
        // A superuser has only the server's limit.
        ("", &database.url(), 32),
    ] {
        send(&database, limit).await;
        let store = PostgresStore::connect(url).await.unwrap();
        assert_eq!(store.pool().options().get_max_connections(), size, "{limit}");
        store.migrate().await.unwrap();
        order(store.clone(), &size.to_string()).await;
        store.pool().close().await;
    }
}

#[tokio::test]
async fn a_transaction_that_gets_no_new_connection_takes_one_that_comes_free() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(Arc::new(log.reopen().unwrap())).finish();
    tracing::subscriber::set_global_default(subscriber).unwrap();
    let server = Postgres::builder().start().await;
    let (database, url) = hosted(&server).await;
    // No timeout ends the wait.
    let patience = Duration::from_mins(5);
    let (pool, settings) = (PostgresStore::pool_options(), Settings::new().call_timeout(patience).unwrap());
    let store = PostgresStore::connect_with(url.parse().unwrap(), pool.acquire_timeout(patience), settings);
    let store = store.await.unwrap();
    store.migrate().await.unwrap();
    order(store.clone(), "first").await;
    let mut held = Vec::new();
    for _ in 0..8 {
        held.push(store.pool().acquire().await.unwrap());
    }
    // As if other processes had taken the rest.
    send(&database, "ALTER ROLE shop CONNECTION LIMIT 1").await;
    let size = store.pool().size();
    let ordered = tokio::spawn(order(store.clone(), "second"));
    while store.pool().size() <= size {
        sleep(Duration::from_millis(10)).await;
    }
    drop(held);
    timeout(Duration::from_secs(40), ordered).await.unwrap().unwrap();
    assert!(fs::read_to_string(log.path()).unwrap().contains("too many connections for role"));
}

#[tokio::test]
async fn a_start_at_a_full_server_names_the_limit() {
    let server = Postgres::builder().start().await;
    let (database, url) = hosted(&server).await;
    let store = PostgresStore::connect(&url).await.unwrap();
    send(&database, "ALTER ROLE shop CONNECTION LIMIT 0").await;
    let (connected, migrated) = tokio::join!(PostgresStore::connect(&url), store.migrate());
    for error in [connected.unwrap_err(), migrated.unwrap_err()] {
        assert!(error.to_string().contains("too many connections for role"), "{error}");
    }
}

#[tokio::test]
async fn a_role_that_may_not_read_the_other_roles_works() {
    let server = Postgres::builder().start().await;
    let (database, url) = hosted(&server).await;
    send(&database, "REVOKE SELECT ON pg_roles, pg_auth_members FROM PUBLIC").await;
    let store = PostgresStore::connect(&url).await.unwrap();
    store.migrate().await.unwrap();
    order(store, "first").await;
}

#[tokio::test]
async fn the_log_names_a_pooler_once() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(Arc::new(log.reopen().unwrap())).finish();
    // The tasks of the store run on this thread too.
    let _default = tracing::subscriber::set_default(subscriber);
    let database = idem_test_support::postgres().database().await;
    let pooler = Pooler::to(&database).await;
    for (url, times) in [(database.url(), 0), (pooler.url(), 1)] {
        let store = PostgresStore::connect(&url).await.unwrap();
        store.migrate().await.unwrap();
        futures_util::future::try_join_all((0..16).map(|_| store.migration())).await.unwrap();
        assert_eq!(fs::read_to_string(log.path()).unwrap().matches("behind a pooler").count(), times);
    }
}
