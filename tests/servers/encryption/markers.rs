//! No marker of a field is found where a store or a log leaves its bytes. Without a keyring, each is found.

use std::{assert_matches, fs, path::Path, process::Command, time::Duration};

use futures_util::StreamExt as _;
use idem::{
    BoxError, Effect, Engine, Fingerprint, Operation, Policy, PostgresStore, SqliteStore,
    engine::Answer,
    postgres::driver::TokioPostgres,
    redis_cache::{Hints, NegativeCache},
};
use idem_test_kit::TestStore as _;
use idem_test_support::{Postgres, Redis, patient};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::{id, is_logged, keyring, shop::Shop};

const FIELDS: [&str; 14] = [
    "answer",
    "header",
    "result",
    "reference",
    "step",
    "value",
    "error",
    "failure",
    "request",
    "finding",
    "decided",
    "payload",
    "message header",
    "own payload",
];

fn has(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

fn judge(place: &str, bytes: &[u8], [plain, sealed]: [&str; 2]) {
    for field in FIELDS {
        assert!(has(bytes, &format!("{plain} {field}.")), "the search cannot see the {field} in {place}");
        assert!(!has(bytes, &format!("{sealed} {field}.")), "the {field} is in {place}");
    }
    assert!(is_logged(&[&format!("{plain} error")]) && is_logged(&[&format!("{plain} failure")]));
    assert!(!is_logged(&[sealed]), "a marker is in the log");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_marker_is_in_the_files_of_sqlite() {
    let (markers, mut bytes) = (["plain-in-file", "sealed-in-file"], Vec::new());
    for marker in markers {
        let (store, place) = SqliteStore::open().await;
        let store = if marker == markers[1] { store.encrypted(keyring(1)) } else { store };
        // An open read keeps every commit in SQLite's log.
        let mut reader = store.pool().begin().await.unwrap();
        sqlx::query("SELECT * FROM idempotency_key_meta").execute(&mut *reader).await.unwrap();
        let shop = Shop::new(store, marker);
        shop.use_every_path(0).await;
        assert!(
            shop.publish()
                .await
                .iter()
                .all(|it| has(it.payload(), marker) && has(&it.headers()[0].1, marker))
        );
        let folder = Path::new(place.url().strip_prefix("sqlite://").unwrap()).parent().unwrap();
        // Closing a file in this process would end SQLite's locks on it.
        let files = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
        bytes.extend(Command::new("cat").args(files).output().unwrap().stdout);
    }
    judge("the files", &bytes, markers);
}

/// A mark with the claim, a deferred result, a write set, and the transactions of another driver.
async fn use_the_paths_of_postgres(shop: &Shop<PostgresStore>, url: &str) {
    let url = url.split('?').next().unwrap().to_owned();
    let begin = move || {
        let url = url.clone();
        let connect = async move {
            let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
            tokio::spawn(connection);
            Ok::<_, tokio_postgres::Error>(client)
        };
        TokioPostgres::begin(connect, |it| it)
    };
    let keyed = Effect::keyed(Duration::from_hours(6));
    for way in ["write set", "transaction", "driver"] {
        let (own, begin, id) = (shop.clone(), begin.clone(), id());
        let work = async move |mut op: Operation| -> Result<_, BoxError> {
            let (store, message) = (&own.store, || own.message("payload"));
            op.effect("charge", keyed.defer_result(), async |_| Ok(own.text("result"))).await?;
            if way == "write set" {
                return Ok(store.write_set(op).emit(message()).complete(own.answer()).await?);
            } else if way == "transaction" {
                return Ok(store.begin(op).await?.complete(own.answer()).await?);
            }
            let step = own.text("step");
            store.step_with(begin(), &mut op, "reserve", async move |_| Ok(step)).await?;
            let mut tx = store.begin_with(begin(), op).await?;
            tx.emit(message()).await?;
            Ok(tx.complete(own.answer()).await?)
        };
        let policy = Policy::default();
        let prepare = || shop.engine.prepare(id.clone(), Fingerprint::of("order").finish(), &policy);
        drop(prepare().run(work.clone()).await.unwrap());
        // The hint in Redis may outlive the commit.
        let again = prepare().wait(Duration::from_mins(1)).run(work).await.unwrap();
        assert_matches!(&again, Answer::Replayed(it) if *it == shop.answer(), "{way}: {again:?}");
    }
    let mut tx = shop.store.transaction_with(begin()).await.unwrap();
    tx.emit_all([shop.message("own payload")]).await.unwrap();
    tx.commit().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_marker_is_in_a_dump_or_the_log_of_postgres_or_in_redis() {
    let server = Postgres::builder().setting("wal_keep_size", "1GB").start().await;
    let redis = Redis::with(&[]).await;
    let mut monitor = TcpStream::connect(redis.addr()).await.unwrap();
    monitor.write_all(b"MONITOR\r\n").await.unwrap();
    monitor.read_exact(&mut [0; 5]).await.unwrap();
    let (markers, mut dump, mut wal) = (["plain-on-server", "sealed-on-server"], Vec::new(), Vec::new());
    for marker in markers {
        let database = server.database().await;
        let store = PostgresStore::with(database.pool(8).await, patient()).await.unwrap();
        store.migrate().await.unwrap();
        let store = if marker == markers[1] { store.encrypted(keyring(1)) } else { store };
        let mut shop = Shop::new(store.clone(), marker);
        let hints = Hints::open(&redis.url()).unwrap().always_ask();
        hints.connect().await.unwrap();
        shop.engine = Engine::new(NegativeCache::new(store.clone(), hints));
        shop.use_every_path(100).await;
        use_the_paths_of_postgres(&shop, &database.url()).await;
        assert!(
            shop.publish()
                .await
                .iter()
                .all(|it| has(it.payload(), marker) && has(&it.headers()[0].1, marker))
        );

        // What pg_dump does, without a program that has to match the server's version.
        let mut connection = store.pool().begin().await.unwrap();
        sqlx::raw_sql("SET LOCAL bytea_output = escape").execute(&mut *connection).await.unwrap();
        let tables = sqlx::query_scalar("SELECT tablename::text FROM pg_tables WHERE schemaname = 'public'");
        let tables: Vec<String> = tables.fetch_all(&mut *connection).await.unwrap();
        for table in tables {
            let mut rows = connection.copy_out_raw(&format!("COPY {table} TO STDOUT")).await.unwrap();
            while let Some(bytes) = rows.next().await {
                dump.extend(bytes.unwrap());
            }
        }
        sqlx::raw_sql("SELECT pg_switch_wal()").execute(&mut *connection).await.unwrap();
        let found = "SELECT text FROM unnest($1::text[]) text WHERE EXISTS (SELECT FROM pg_ls_waldir() file
            WHERE position(convert_to(text, 'UTF8') IN pg_read_binary_file('pg_wal/' || file.name)) > 0)";
        let found = sqlx::query_scalar::<_, String>(found).bind(FIELDS.map(|field| shop.text(field)));
        wal.extend(found.fetch_all(&mut *connection).await.unwrap().concat().into_bytes());
    }
    judge("the dump", &dump, markers);
    judge("the write-ahead log", &wal, markers);

    TcpStream::connect(redis.addr()).await.unwrap().write_all(b"ECHO the-end\r\n").await.unwrap();
    let mut commands = Vec::new();
    while !has(&commands, "the-end") {
        assert!(monitor.read_buf(&mut commands).await.unwrap() > 0);
    }
    assert!(has(&commands, "EVAL") && !has(&commands, "-on-server"), "Redis gets no content at all");
}
