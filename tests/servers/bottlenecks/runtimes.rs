//! Threads with a runtime of their own, as actix-web has them, share one store.

use std::{sync::mpsc, thread, time::Duration};

use futures_util::FutureExt as _;
use idem::{
    BoxError, Engine, Fingerprint, KeyId, KeyStore, Operation, Policy, PostgresStore, Scope, StoredResponse,
    conformance::SqliteHarness,
    store::{ClaimRequest, Key},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    runtime::Builder,
    time::timeout,
};

const EVENT: &str = "INSERT INTO events DEFAULT VALUES";

fn id(key: &str) -> KeyId {
    KeyId::new(Scope::new(42).unwrap(), Key::new(key).unwrap())
}

/// Does this on a thread of its own, whose runtime then blocks until the result is dropped.
fn then_block(work: impl Future<Output = ()> + Send + 'static) -> mpsc::Sender<()> {
    let ((release, released), (tell, told)) = (mpsc::channel(), mpsc::channel());
    thread::spawn(move || {
        Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            work.await;
            tell.send(()).unwrap();
            released.recv().unwrap_or_default();
        });
    });
    tokio::task::block_in_place(|| told.recv().unwrap());
    release
}

pub(crate) async fn order(store: PostgresStore, key: &str) {
    let engine = Engine::new(store.clone());
    let work = async move |op: Operation| -> Result<_, BoxError> {
        Ok(store.begin(op).await?.complete(StoredResponse::new(201, "")?).await?)
    };
    drop(engine.run(id(key), Fingerprint::of("order").finish(), &Policy::default(), work).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn no_connection_waits_for_a_blocked_worker_or_ends_with_it() {
    let database = idem_test_support::postgres().database().await;
    PostgresStore::connect(&database.url()).await.unwrap().migrate().await.unwrap();
    let store = PostgresStore::connect(&database.url()).await.unwrap();
    // The worker has to open all that it uses.
    while let Some(connection) = store.pool().try_acquire() {
        drop(connection.detach());
    }
    let own = store.clone();
    let worker = then_block(async move {
        order(own.clone(), "first").await;
        for mut connection in futures_util::future::join_all((0..4).map(|_| own.pool().acquire())).await {
            connection.as_mut().unwrap().return_to_pool().await;
        }
    });
    let pids = async || {
        let mut pids = Vec::new();
        let mut all: Vec<_> = std::iter::from_fn(|| store.pool().try_acquire()).collect();
        for connection in &mut all {
            let pid = sqlx::query_scalar::<_, i32>("SELECT pg_backend_pid()").fetch_one(&mut **connection);
            pids.push(timeout(Duration::from_secs(20), pid).await.unwrap().unwrap());
            connection.return_to_pool().await;
        }
        pids
    };
    assert!(pids().await.len() >= 4);
    order(store.clone(), "second").await;
    drop(worker);
    assert!(pids().await.len() >= 3);
    order(store.clone(), "third").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_outlives_the_actix_server_whose_workers_opened_its_connections() {
    let database = idem_test_support::postgres().database().await;
    let url = database.url();
    let (hosts, options) = (url.parse().unwrap(), PostgresStore::pool_options());
    let tuned = PostgresStore::connect_with(hosts, options, idem::postgres::Settings::new()).await.unwrap();
    tuned.migrate().await.unwrap();
    sqlx::raw_sql("CREATE TABLE events ()").execute(tuned.pool()).await.unwrap();
    // Only the pool of `connect` also looks after the connections that the application opens.
    for (store, reads) in [(PostgresStore::connect(&url).await.unwrap(), true), (tuned, false)] {
        let idem = idem::actix::Idempotency::new(Engine::new(store.clone()), move |_| {
            Scope::new(reads.to_string()).ok()
        })
        .settings(idem::Idempotency::store_requests);
        let own = store.clone();
        let book = move |op: Operation| {
            let store = own.clone();
            async move {
                while let Some(connection) = store.pool().try_acquire() {
                    drop(connection.detach());
                }
                if reads {
                    sqlx::raw_sql("SELECT").execute(store.pool()).await.unwrap();
                }
                let writes = store.write_set(op).execute(sqlx::query(EVENT));
                Ok::<idem::Reply, idem::Problem>(writes.complete(StoredResponse::new(201, "")?).await?.into())
            }
        };
        let app =
            move || actix_web::App::new().route("/", actix_web::web::post().to(idem.resumable(book.clone())));
        let server =
            actix_web::HttpServer::new(app).workers(1).disable_signals().bind("127.0.0.1:0").unwrap();
        let (address, server) = (server.addrs()[0], server.run());
        let (handle, running) = (server.handle(), tokio::spawn(server));
        let (mut client, mut answer) = (TcpStream::connect(address).await.unwrap(), String::new());
        let request = "POST / HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nConnection: close\r\n\r\n";
        client.write_all(request.as_bytes()).await.unwrap();
        client.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 201"), "{answer}");

        let mut open = Vec::new();
        for _ in 0..16 {
            open.push(store.pool().begin().await.unwrap());
        }
        handle.stop(true).await;
        running.await.unwrap().unwrap();
        for (number, mut tx) in open.into_iter().enumerate().rev() {
            order(store.clone(), &format!("{reads}-{number}")).await;
            sqlx::query(EVENT).execute(&mut *tx).await.unwrap();
            tx.commit().await.unwrap();
        }
        store.pool().close().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_write_to_sqlite_waits_for_a_blocked_worker() {
    let harness = SqliteHarness::new().await.unwrap();
    let asks = |key| {
        ClaimRequest::new(id(key), Fingerprint::of("order").finish(), Policy::LEASE, Policy::RETENTION)
            .unwrap()
    };
    let (store, first) = (harness.sqlite(), asks("first"));
    // Its call starts the task that commits for all.
    let _worker = then_block(async move { drop(store.claim(&first).now_or_never()) });
    drop(timeout(Duration::from_secs(20), harness.sqlite().claim(&asks("second"))).await.unwrap().unwrap());
}
