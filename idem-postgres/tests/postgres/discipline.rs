//! Every path to the server, under every condition of its connections.

mod checks;
#[cfg(feature = "tokio-postgres")]
mod driver;
mod exposure;
mod hosts;
mod logins;
mod lost_tables;
mod maintenance;
mod paths;
mod poolers;
mod positions;
mod recovery;
mod reindex;
mod reliances;
mod standby_away;
mod standbys;
mod tls;

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::join_all;
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::{Fault, Postgres, Proxy, postgres};
use sqlx::{Executor as _, PgPool};

use crate::rig::{Rig, pool, pool_to};
use paths::{Path, shop};

/// The limit for what has to happen at all. It is not a measurement.
fn in_the_end<T>(what: impl Future<Output = T> + Send) -> impl Future<Output = T> + Send {
    let what = Box::pin(what);
    async { tokio::time::timeout(Duration::from_mins(1), what).await.expect("it ends") }
}

async fn pause() {
    tokio::time::sleep(Duration::from_millis(20)).await;
}

fn settings(call_timeout_ms: u64) -> Settings {
    Settings::new().durable_without_fsync().call_timeout(Duration::from_millis(call_timeout_ms)).unwrap()
}

/// Leaves something on six idle connections, which is more than a transaction tries after other failures.
async fn leave(pool: &PgPool, stray: &'static str) {
    for connection in join_all((0..6).map(|_| pool.acquire())).await {
        let mut connection = connection.unwrap();
        drop(connection.execute(stray).await);
        connection.return_to_pool().await;
    }
}

/// Names a synchronous standby while the store's connections live, as a cluster manager does.
async fn name_standby(rig: &Rig, name: &str) {
    rig.sql(format!("ALTER SYSTEM SET synchronous_standby_names = '{name}'")).await;
    rig.sql("SELECT pg_reload_conf()").await;
    let length = "SELECT length(current_setting('synchronous_standby_names'))::bigint";
    rig.until(length, name.len().try_into().unwrap()).await;
    // The checkpointer tells the backends whether to wait.
    rig.sql("CHECKPOINT").await;
}

/// Meanwhile, cancels or terminates every wait for a standby.
async fn interrupted<T>(rig: &Rig, how: &str, what: impl Future<Output = T> + Send) -> T {
    let watchdog = async {
        loop {
            rig.sql(format!(
                "SELECT pg_{how}_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
            ))
            .await;
            pause().await;
        }
    };
    tokio::select! { ended = in_the_end(what) => ended, never = watchdog => never }
}

#[tokio::test]
async fn every_path_gets_past_what_others_left_on_the_pool() {
    let rig = shop(postgres()).await;
    let strays = [
        "BEGIN",
        "BEGIN; INSERT INTO orders VALUES ('stray')",
        "BEGIN; SELECT FROM no_such_table",
        "SET default_transaction_read_only = on",
        "SET search_path = pg_catalog; SET synchronous_commit = off; DEALLOCATE ALL",
    ];
    for (number, stray) in strays.into_iter().enumerate() {
        for path in Path::ALL {
            let store = PostgresStore::with(pool(&rig.database, 8), settings(30_000)).await.unwrap();
            let name = path.prepare(&rig, number).await;
            leave(store.pool(), stray).await;
            let mut went = path.go(&store, &name).await;
            // The application has chosen the connection. Each spoiled one may cost it one try.
            for _ in 0..6 {
                if went.is_err() && path.is_begun_by_caller() {
                    went = path.go(&store, &name).await;
                }
            }
            assert!(went.is_ok(), "{path:?} after {stray}: {went:?}");
            path.is_done_once(&rig, &name).await;
        }
    }
}

#[tokio::test]
async fn every_path_gives_a_silent_server_up_and_recovers() {
    join_all(Path::ALL.map(async |path| {
        let (rig, proxy) = (shop(postgres()).await, Proxy::to(postgres().addr()).await);
        let pool = PostgresStore::pool_options().connect_lazy_with(proxy.options(&rig.database));
        let store = PostgresStore::with(pool, settings(1000).schema("public").unwrap()).await.unwrap();
        let name = path.prepare(&rig, 0).await;
        let held = proxy.next(move |sql| sql.contains(path.statement()), Fault::Hold);
        in_the_end(async {
            while held.count() == 0 {
                let went = path.go(&store, &name).await;
                // The engine repeats a write by itself.
                assert!(went.is_err() || path == Path::Keys, "{path:?}");
            }
            proxy.cut_all();
            held.release().await;
            while path.go(&store, &name).await.is_err() {
                rig.elapse(Duration::from_mins(5)).await;
            }
        })
        .await;
        path.is_done_once(&rig, &name).await;
    }))
    .await;
}

#[tokio::test]
async fn no_path_acknowledges_what_the_standby_lacks() {
    let server = Postgres::builder().start().await;
    let rig = shop(&server).await;
    let mut trials = Vec::new();
    for how in ["cancel", "terminate"] {
        // The standby leaves when each path stands before its commit.
        for path in Path::ALL.into_iter().filter(|path| path.writes()) {
            let proxy = Proxy::to(server.addr()).await;
            let pool = pool_to(proxy.options(&rig.database), 4);
            let store = PostgresStore::with(pool, settings(1000).schema("public").unwrap()).await.unwrap();
            trials.push((how, path, path.prepare(&rig, trials.len()).await, proxy, store));
        }
    }
    for now in ["cancel", "terminate"] {
        let standby = standbys::Standby::of(&server, &rig).await;
        let mut going = Vec::new();
        for (_, path, name, proxy, store) in trials.iter().filter(|trial| trial.0 == now) {
            let (path, name, store) = (*path, name.clone(), store.clone());
            // A commit may time out while the others arrive, and its repeat must not reach the standby either.
            let held = proxy.every(move |sql| path.commits_with(sql), Fault::Hold);
            going.push((
                path,
                held,
                tokio::spawn(async move { [path.go(&store, &name).await, path.go(&store, &name).await] }),
            ));
        }
        join_all(going.iter().map(|(_, held, _)| held.struck())).await;
        drop(standby);
        let ended = going.into_iter().map(async |(path, held, went)| {
            held.release().await;
            let went = went.await.unwrap();
            assert!(went.iter().all(Result::is_err), "{path:?}, {now}: {went:?}");
        });
        interrupted(&rig, now, join_all(ended)).await;
        name_standby(&rig, "").await;
        rig.elapse(Duration::from_mins(5)).await;
    }
}

/// `tests/verification/pgbouncer` runs this behind a pooler, where the neighbour shares the server's sessions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_path_meets_the_statements_of_a_busy_neighbour() {
    let rig = shop(postgres()).await;
    let is_over = AtomicBool::new(false);
    let neighbours = join_all((0..2).map(async |_| {
        let mut inserted = 0;
        while !is_over.load(Relaxed) {
            let insert = sqlx::query("INSERT INTO orders VALUES ('neighbour')").persistent(false);
            inserted += i64::from(insert.execute(&rig.direct).await.is_ok());
        }
        inserted
    }));
    let paths = async {
        for (number, cache) in [100, 0, 100, 0].into_iter().enumerate() {
            for path in Path::ALL {
                let hosts = rig.database.options().statement_cache_capacity(cache).into();
                let store =
                    PostgresStore::connect_with(hosts, PostgresStore::pool_options(), settings(30_000));
                let (store, name) = (store.await.unwrap(), path.prepare(&rig, number).await);
                path.go(&store, &name).await.unwrap_or_else(|error| panic!("{path:?}, {cache}: {error:?}"));
                path.is_done_once(&rig, &name).await;
            }
        }
        is_over.store(true, Relaxed);
    };
    let (inserted, ()) = tokio::join!(neighbours, paths);
    assert_eq!(paths::count(&rig, "orders WHERE item = 'neighbour'").await, inserted.iter().sum::<i64>());
}
