//! The pool heals by itself, and no operation starts that could not end.

use std::time::Duration;

use futures_util::future::join_all;
use idem_core::{KeyStore as _, error::ErrorKind, outbox::Message};
use idem_postgres::PostgresStore;
use idem_test_support::{Fault, Postgres, Proxy, contains, postgres};
use sqlx::{Executor as _, postgres::PgPoolOptions};

use super::{Path, in_the_end, leave, paths::count, pause, settings, shop};
use crate::rig::{asks, id, patient, pool, pool_to};

#[tokio::test]
async fn a_handler_that_waits_for_a_replaced_server_gives_its_place_back() {
    let server = Postgres::builder().start().await;
    let (rig, proxy) = (shop(&server).await, Proxy::to(server.addr()).await);
    let store = PostgresStore::with(pool_to(proxy.options(&rig.database), 3), settings(8000)).await.unwrap();
    let mut waiting = Vec::new();
    for (path, name) in [(Path::Begin, "begin"), (Path::Step, "step")] {
        let (held, store) = (proxy.next(contains("public.orders"), Fault::Hold), store.clone());
        waiting.push((path, name, tokio::spawn(async move { path.go(&store, name).await })));
        held.struck().await;
    }
    server.restart().await;
    for (path, name, went) in waiting {
        assert!(in_the_end(went).await.unwrap().is_err());
        path.go(&store, name).await.expect("the retry");
    }
    let orders = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM orders");
    assert_eq!(orders.fetch_one(store.pool()).await.unwrap(), 2);
}

#[tokio::test]
async fn statements_of_a_transaction_may_take_longer_than_a_call() {
    let rig = shop(postgres()).await;
    rig.sql(
        "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(3.5); RETURN NULL; END';
         CREATE TRIGGER slow AFTER INSERT ON orders EXECUTE FUNCTION slow();
         CREATE TRIGGER slow AFTER INSERT ON idempotency_key_outbox EXECUTE FUNCTION slow()",
    )
    .await;
    let store = PostgresStore::with(pool(&rig.database, 8), settings(2000)).await.unwrap();
    // On a busy machine another call can exceed the limit. If it held for the slow statements, each try would fail.
    let succeeds = async |path: Path| {
        for number in 0.. {
            match path.go(&store, &format!("{path:?}{number}")).await {
                Ok(()) => return,
                Err(error) => println!("{path:?}: {error}"),
            }
        }
    };
    in_the_end(join_all([Path::Begin, Path::Step].map(succeeds))).await;
}

#[tokio::test]
async fn silent_idle_connections_cost_no_request() {
    let (rig, old) = (shop(postgres()).await, Proxy::to(postgres().addr()).await);
    for is_tested in [true, false] {
        old.black_hole(false);
        let pool =
            PgPoolOptions::new().test_before_acquire(is_tested).connect_lazy_with(rig.database.options());
        let store = PostgresStore::with(pool.clone(), settings(5000)).await.unwrap();
        pool.set_connect_options(old.options(&rig.database));
        leave(&pool, "SELECT 1").await;
        pool.set_connect_options(rig.database.options());
        old.black_hole(true);
        Path::Begin.go(&store, &is_tested.to_string()).await.expect("a new connection");
    }
}

#[tokio::test]
async fn no_operation_starts_while_no_transaction_can_begin() {
    let rig = shop(postgres()).await;
    let store = PostgresStore::with(pool(&rig.database, 3), settings(30_000)).await.unwrap();
    Path::Keys.go(&store, "old").await.unwrap();
    // The check before the first claim has left a connection that can write.
    store.pool().acquire().await.unwrap().close().await.unwrap();
    store
        .pool()
        .set_connect_options(rig.database.options().options([("default_transaction_read_only", "on")]));
    Path::Begin.go(&store, "first").await.expect_err("only the store's own connection can write");

    let refused = store.claim(&asks(&id("second"))).await.expect_err("it could not end");
    assert!(refused.to_string().contains("no transaction can begin"), "{refused}");
    assert!(rig.record(&id("second")).await.is_none());
    Path::Keys.go(&store, "old").await.expect("a replay");
    store.pool().set_connect_options(rig.database.options());
    for name in ["second", "first"] {
        Path::Begin.go(&store, name).await.expect("the pool can write again");
    }
}

#[tokio::test]
async fn a_transaction_that_waits_for_the_pool_comes_before_new_operations() {
    let rig = shop(postgres()).await;
    let pool = PgPoolOptions::new().max_connections(2).connect_lazy_with(rig.database.options());
    let store = PostgresStore::with(pool, settings(30_000)).await.unwrap();
    Path::Keys.go(&store, "old").await.unwrap();
    let taken = store.pool().acquire().await.unwrap();
    let others = async {
        for number in 0.. {
            let request = asks(&id(&number.to_string()));
            if tokio::time::timeout(Duration::from_secs(1), store.claim(&request)).await.is_err() {
                break;
            }
            pause().await;
        }
        Path::Keys.go(&store, "old").await.expect("a replay is not held back");
        drop(taken);
    };
    tokio::join!(Path::Begin.go(&store, "begun"), in_the_end(others)).0.expect("it has kept its place");
    Path::Begin.go(&store, "new").await.unwrap();
}

#[tokio::test]
async fn a_marker_that_arrives_after_its_call_gave_up_cannot_be_committed() {
    let (rig, proxy) = (shop(postgres()).await, Proxy::to(postgres().addr()).await);
    let named = settings(300).schema("public").unwrap();
    let store = PostgresStore::with(pool_to(proxy.options(&rig.database), 2), named).await.unwrap();
    let held = proxy.next(contains("_inbox"), Fault::Hold);
    let mut tx = store.pool().begin().await.unwrap();
    assert_eq!(store.inbox().once(&mut tx, "shop", "paid").await.unwrap_err().kind(), ErrorKind::Unavailable);
    // A careless consumer goes on.
    let careless = async {
        for _ in 0..2 {
            tx.execute("INSERT INTO orders VALUES ('alone')").await.expect_err("the session has ended");
        }
        drop(tx.commit().await);
    };
    tokio::join!(held.release(), careless);
    assert_eq!((count(&rig, "idempotency_key_inbox").await, count(&rig, "orders").await), (0, 0));
}

#[tokio::test]
async fn the_commit_of_a_failed_transaction_is_an_error() {
    let rig = shop(postgres()).await;
    let mut tx = rig.begin().await;
    rig.store.outbox().add(&mut tx, Message::json("paid", &1).unwrap()).await.unwrap();
    tx.execute("SELECT 1 / 0").await.unwrap_err();
    rig.store.commit(tx).await.expect_err("it is rolled back");
}

#[tokio::test]
async fn the_default_pool_closes_a_connection_whose_rollback_gets_no_answer() {
    let (rig, proxy) = (shop(postgres()).await, Proxy::to(postgres().addr()).await);
    let pool = PostgresStore::pool_options().connect_lazy_with(proxy.options(&rig.database));
    let tx = pool.begin().await.unwrap();
    proxy.black_hole(true);
    drop(tx);
    in_the_end(async {
        while pool.size() > 0 {
            pause().await;
        }
    })
    .await;
}

#[tokio::test]
async fn the_inbox_says_why_it_could_not_mark_an_event() {
    let (rig, other) = (shop(postgres()).await, postgres().database().await);
    let impatient = patient().lock_timeout(Duration::from_secs(1)).unwrap();
    let store = PostgresStore::with(pool(&rig.database, 4), impatient).await.unwrap();
    let (inbox, mut first) = (store.inbox(), rig.begin().await);
    assert!(inbox.once(&mut first, "shop", "paid").await.unwrap());
    let elsewhere = other.pool(1).await.begin().await.unwrap();
    for (mut tx, why) in [(rig.begin().await, "another delivery"), (elsewhere, "database has no inbox")] {
        let error = inbox.once(&mut tx, "shop", "paid").await.unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}
