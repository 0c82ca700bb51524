//! A repository on MySQL that commits its own transactions, through `idem::engine::data_layer`.

use std::{
    env,
    future::pending,
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

use async_trait::async_trait;
use axum::{
    Router,
    body::Body,
    extract::{Request, State},
    http::StatusCode,
    routing::post,
};
use idem::{
    conformance::Harness as _,
    engine::data_layer::{DataLayer, DoneRow, MUST_FINISH, WriteId, Written, write_once},
    prelude::*,
};
use sqlx::{
    ConnectOptions as _, Executor as _, MySqlConnection, MySqlPool,
    mysql::{MySqlConnectOptions, MySqlPoolOptions},
};
use tower::ServiceExt as _;

use super::{HOUR, MySqlHarness};
use crate::MySqlStore;

const DONE: &str = "CREATE TABLE done (id varchar(255) COLLATE utf8mb4_bin PRIMARY KEY,
    result mediumtext NOT NULL, created_at timestamp DEFAULT CURRENT_TIMESTAMP) ENGINE = InnoDB, CHARSET utf8mb4";

const PLAIN: &str = "INSERT INTO done (id, result) VALUES (?, ?)";
const IGNORE: &str = "INSERT IGNORE INTO done (id, result) VALUES (?, ?)";
const KEEP: &str = "INSERT INTO done (id, result) VALUES (?, ?) ON DUPLICATE KEY UPDATE id = id";
const UPDATE: &str =
    "INSERT INTO done (id, result) VALUES (?, ?) ON DUPLICATE KEY UPDATE result = VALUES(result)";
const STATEMENTS: [&str; 4] = [PLAIN, IGNORE, KEEP, UPDATE];

const COMMITTED: &str = "waiting to be killed";

#[derive(Clone)]
struct Repository {
    pool: MySqlPool,
    insert: &'static str,
    /// The name of the write.
    name: String,
    waits_for_kill: bool,
}

impl Repository {
    async fn connect(options: MySqlConnectOptions, insert: &'static str) -> Self {
        // The tests' server has unusual defaults. Its empty `sql_mode` stays, so that it cuts long values.
        let pool = MySqlPoolOptions::new().after_connect(|connection, _| {
            Box::pin(async {
                connection.execute("SET autocommit = 1, completion_type = 'NO_CHAIN'").await?;
                connection.execute("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ").await?;
                Ok(())
            })
        });
        let pool = pool.connect_with(options).await.unwrap();
        Self { pool, insert, name: "order".to_owned(), waits_for_kill: false }
    }

    async fn create(harness: &MySqlHarness, insert: &'static str) -> Self {
        let repository = Self::connect(harness.database.options(), insert).await;
        repository.pool.execute(DONE).await.unwrap();
        repository.pool.execute("CREATE TABLE orders (item text) ENGINE = InnoDB").await.unwrap();
        repository
    }

    async fn insert(&self, connection: &mut MySqlConnection, row: DoneRow) -> Result<u64, BoxError> {
        let insert = sqlx::query(self.insert).bind(row.id).bind(row.result);
        Ok(insert.execute(connection).await?.rows_affected())
    }

    async fn add_order(&self, id: WriteId) -> Result<Written<String>, BoxError> {
        let mut tx = self.pool.begin().await?;
        tx.execute("INSERT INTO orders VALUES ('a book')").await?;
        // The type `text` would cut this result.
        let written = id.insert_with("é".repeat(40_000), |row| self.insert(&mut tx, row)).await?;
        tx.commit().await?;
        if self.waits_for_kill {
            println!("{COMMITTED}");
            pending::<()>().await;
        }
        Ok(written)
    }

    async fn orders(&self) -> i64 {
        sqlx::query_scalar("SELECT count(*) FROM orders").fetch_one(&self.pool).await.unwrap()
    }
}

#[async_trait]
impl DataLayer for Repository {
    type Error = BoxError;
    type Refusal = ();

    fn refusal(&self, error: BoxError) -> Result<(), BoxError> {
        Err(error)
    }

    async fn store_refusal(&self, row: DoneRow) -> Result<(), BoxError> {
        self.insert(&mut *self.pool.acquire().await?, row).await?;
        Ok(())
    }

    async fn recall(&self, id: &str) -> Result<Option<String>, BoxError> {
        let read = sqlx::query_scalar("SELECT result FROM done WHERE id = ?").bind(id);
        Ok(read.fetch_optional(&self.pool).await?)
    }
}

async fn order(mut op: Operation, State(data): State<Repository>) -> Result<StatusCode, Problem> {
    let added = write_once(&mut op, data.name.clone(), MUST_FINISH, &data, |id| data.add_order(id)).await?;
    assert_eq!(added, Ok("é".repeat(40_000)));
    Ok(StatusCode::CREATED)
}

async fn send(store: &MySqlStore, repository: &Repository, key: &str) -> StatusCode {
    let idem = Idempotency::recommended(Engine::new(store.clone()), |_| Scope::new(7).ok()).store_requests();
    let router = Router::new().route("/", post(idem.resumable(order))).with_state(repository.clone());
    let request = Request::post("/").header("idempotency-key", key).body(Body::empty()).unwrap();
    router.oneshot(request).await.unwrap().status()
}

#[tokio::test]
#[ignore = "the child process of the next test"]
async fn killed_request() {
    let Ok(url) = env::var("IDEM_KILLED_REQUEST") else { return };
    let options: MySqlConnectOptions = url.parse().unwrap();
    let store = MySqlStore::connect(options.clone(), 2).await.unwrap();
    let repository = Repository { waits_for_kill: true, ..Repository::connect(options, PLAIN).await };
    panic!("the request has ended with {}", send(&store, &repository, "order-42").await);
}

fn kill_after_commit(harness: &MySqlHarness) {
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--ignored", "--exact", "--nocapture", "tests::data_layer::killed_request"]);
    command.env("IDEM_KILLED_REQUEST", harness.database.options().to_url_lossy().as_str());
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let has_committed = lines.any(|line| line.unwrap().contains(COMMITTED));
    child.kill().unwrap();
    child.wait().unwrap();
    assert!(has_committed);
}

#[tokio::test]
async fn after_a_kill_no_statement_writes_twice() {
    // sqlx asks for the rows that were found, so an update that changes nothing reports one row, like an insert.
    // `KEEP` is what diesel sends for `on_conflict_do_nothing()`.
    for insert in STATEMENTS {
        let harness = MySqlHarness::start().await;
        let repository = Repository::create(&harness, insert).await;
        kill_after_commit(&harness);
        assert_eq!(repository.orders().await, 1);
        harness.elapse(HOUR).await;
        assert_eq!(send(&harness.store, &repository, "order-42").await, StatusCode::CREATED, "{insert}");
        assert_eq!(repository.orders().await, 1, "{insert}");
    }
}

#[tokio::test]
async fn an_id_that_the_server_would_cut_is_refused_before_the_write() {
    let harness = MySqlHarness::start().await;
    let repository = Repository::create(&harness, IGNORE).await;
    let cut = sqlx::query(IGNORE).bind("x".repeat(256)).bind("{}").execute(&repository.pool).await.unwrap();
    assert_eq!(cut.rows_affected(), 1);
    assert!(repository.recall(&"x".repeat(255)).await.unwrap().is_some(), "the server has cut the id");

    for (length, status, orders) in [(219, 500, 0), (218, 201, 1)] {
        let repository = Repository { name: "x".repeat(length), ..repository.clone() };
        assert_eq!(send(&harness.store, &repository, &format!("order-{length}")).await, status);
        assert_eq!(repository.orders().await, orders);
    }
}

#[tokio::test]
async fn the_table_tells_case_apart_but_not_trailing_spaces() {
    let harness = MySqlHarness::start().await;
    let repository = Repository::create(&harness, PLAIN).await;
    let add = async |id| repository.add_order(WriteId::without_operation(id)).await.is_ok();
    assert_eq!(
        [add("ch_a book").await, add("ch_A book").await, add("ch_a book ").await],
        [true, true, false]
    );
}
