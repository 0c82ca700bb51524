//! The databases and the Redis of one thread, which all its stories use in turn.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use idem::{
    KeyId, PostgresStore, Scope, SqliteStore, admin::Admin, encryption::Keyring, outbox::Message,
    redis_cache::Hints,
};
use idem_test_support::{elapse_all, folder_in_memory, postgres, redis};
use sqlx::AssertSqlSafe;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};

use crate::{facts::Row, judge::Open, story::PROCESSES};

/// Runs the same code on either store, since their transactions have no common trait.
macro_rules! on_either {
    ($either:expr, $store:ident => $code:expr) => {
        match $either {
            $crate::database::Store::Sqlite($store) => $code,
            $crate::database::Store::Postgres($store) => $code,
        }
    };
}
pub(crate) use on_either;

pub(crate) const INSERT: &str = "INSERT INTO orders VALUES ($1)";

/// Redis has no clock to set, so each hint loses the time from its life.
const AGE_HINTS: &str = "for _, name in ipairs(redis.call('KEYS', ARGV[1] .. ':*')) do
    redis.call('PEXPIRE', name, string.format('%d', redis.call('PTTL', name) - ARGV[2])) end";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Backend {
    Sqlite,
    Postgres,
}

#[derive(Clone, Debug)]
pub(crate) enum Store {
    Sqlite(SqliteStore),
    Postgres(PostgresStore),
}

impl Store {
    pub(crate) fn with(self, keyring: Option<&str>) -> Self {
        match (self, keyring.map(|text| text.parse::<Keyring>().unwrap())) {
            (store, None) => store,
            (Self::Sqlite(store), Some(keyring)) => Self::Sqlite(store.__with_keyring(keyring)),
            (Self::Postgres(store), Some(keyring)) => Self::Postgres(store.__with_keyring(keyring)),
        }
    }

    pub(crate) fn admin(&self) -> Arc<dyn Admin> {
        on_either!(self, store => Arc::new(store.clone()))
    }

    pub(crate) async fn rows(&self) -> Vec<Row> {
        let select = "SELECT line FROM orders ORDER BY line";
        let lines: Vec<String> =
            on_either!(self, store => sqlx::query_scalar(select).fetch_all(store.pool()).await.unwrap());
        lines.iter().map(|line| line.parse().unwrap()).collect()
    }

    /// The operations in progress whose lease is over, by the table and idem-core/src/journal/format.rs.
    pub(crate) async fn open_operations(&self) -> Vec<(KeyId, Open)> {
        type Columns = (String, String, i64, bool, String);
        let select = |now: &str| {
            AssertSqlSafe(format!(
                "SELECT scope, key, version, coalesce(repeat_until <= {now}, false), coalesce(recovery_point, '')
                 FROM idempotency_key WHERE ended_at IS NULL AND lease_until <= {now}"
            ))
        };
        let rows: Result<Vec<Columns>, _> = match self {
            Self::Sqlite(store) => {
                let now = i64::try_from(UNIX_EPOCH.elapsed().unwrap().as_micros()).unwrap();
                sqlx::query_as(select("$1")).bind(now).fetch_all(store.pool()).await
            }
            Self::Postgres(store) => sqlx::query_as(select("now()")).fetch_all(store.pool()).await,
        };
        let open = rows.unwrap().into_iter().map(|(scope, key, version, is_in_doubt, point)| {
            let is_blocked = !is_in_doubt && point.starts_with("idem:blocked ");
            let id = KeyId::new(Scope::new(scope).unwrap(), key.parse().unwrap());
            (id, Open { is_in_doubt, is_blocked, version: version.try_into().unwrap() })
        });
        open.collect()
    }

    /// Commits a row with its message outside an operation.
    pub(crate) async fn book(&self, row: &Row) {
        on_either!(self, store => {
            let mut tx = store.pool().begin().await.unwrap();
            sqlx::query(INSERT).bind(row.to_string()).execute(&mut *tx).await.unwrap();
            store.outbox().add(&mut tx, message(row)).await.unwrap();
            tx.commit().await.unwrap();
        });
    }

    /// Books an order unless it is booked, as code outside a fenced transaction has to. Returns what is booked.
    pub(crate) async fn book_once(&self, row: Row) -> String {
        if let Some(booked) =
            self.rows().await.into_iter().find(|it| it.key == row.key && it.step().is_none())
        {
            return booked.what;
        }
        self.book(&row).await;
        row.what
    }

    pub(crate) async fn replace_rows(&self, rows: &[Row]) {
        self.execute("DELETE FROM orders".to_owned()).await;
        for row in rows {
            on_either!(self, it => drop(sqlx::query(INSERT).bind(row.to_string()).execute(it.pool()).await.unwrap()));
        }
    }

    pub(crate) async fn empty(&self) {
        let ours = ["", "_part", "_decision", "_inbox", "_outbox"];
        let delete = ours.map(|suffix| format!("DELETE FROM idempotency_key{suffix};")).concat();
        let late = if matches!(self, Self::Postgres(_)) { "DELETE FROM idempotency_key_late;" } else { "" };
        self.execute(format!("{delete}{late} DELETE FROM orders")).await;
    }

    pub(crate) async fn elapse(&self, by: Duration) {
        match self {
            Self::Sqlite(store) => store.__elapse(by).await.unwrap(),
            Self::Postgres(store) => elapse_all(store.pool(), "idempotency_key", by).await,
        }
    }

    async fn execute(&self, sql: String) {
        on_either!(self, store => drop(sqlx::raw_sql(AssertSqlSafe(sql)).execute(store.pool()).await.unwrap()));
    }
}

pub(crate) fn message(row: &Row) -> Message {
    Message::new("orders", "text/plain", row.to_string()).unwrap().ordered_by(row.key.to_string()).unwrap()
}

pub(crate) struct Database {
    /// The operator's connection, without a keyring.
    pub(crate) store: Store,
    url: String,
    /// Opening a file takes longer than most stories, so each process keeps its store over restarts.
    kept: Vec<Store>,
    _postgres: Option<idem_test_support::Database>,
}

impl Database {
    async fn create(backend: Backend, file: String) -> Self {
        let server = if backend == Backend::Postgres { Some(postgres().database().await) } else { None };
        let url = server.as_ref().map_or(file, idem_test_support::Database::url);
        let (store, mut kept) = (open(&url).await, Vec::new());
        on_either!(&store, store => store.migrate().await.unwrap());
        store.execute("CREATE TABLE orders (line text)".to_owned()).await;
        while backend == Backend::Sqlite && kept.len() < PROCESSES {
            kept.push(open(&url).await);
        }
        Self { store, url, kept, _postgres: server }
    }

    /// A socket belongs to the runtime that has opened it, so call this in the process.
    pub(crate) async fn connect(&self, process: usize) -> Store {
        match self.kept.get(process) {
            Some(store) => store.clone(),
            None => open(&self.url).await,
        }
    }
}

async fn open(url: &str) -> Store {
    if url.starts_with("sqlite") {
        return Store::Sqlite(SqliteStore::connect(url).await.unwrap());
    }
    Store::Postgres(PostgresStore::connect(url).await.unwrap())
}

pub(crate) struct Lab {
    /// A story begins on the first. The second is SQLite, and is the target of a copy.
    pub(crate) databases: [Database; 2],
    /// The runtime of the operator and the judge, on the real clock.
    pub(crate) runtime: Runtime,
    redis: std::cell::RefCell<redis::Connection>,
    prefix: String,
    _folder: TempDir,
}

impl Lab {
    pub(crate) fn new(backend: Backend) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let folder = tempfile::tempdir_in(folder_in_memory().unwrap_or_else(std::env::temp_dir)).unwrap();
        let create = |backend, name: &str| {
            runtime
                .block_on(Database::create(backend, format!("sqlite://{}/{name}", folder.path().display())))
        };
        Self {
            databases: [create(backend, "first.db"), create(Backend::Sqlite, "second.db")],
            redis: redis::Client::open(redis().url()).unwrap().get_connection().unwrap().into(),
            prefix: format!("simulation-{}", fastrand::u64(..)),
            runtime,
            _folder: folder,
        }
    }

    pub(crate) fn hints(&self) -> Hints {
        let hints = Hints::open(&redis().url()).unwrap().prefix(&self.prefix).unwrap().always_ask();
        hints.after(Duration::ZERO).unwrap().call_timeout(Duration::from_secs(1)).unwrap()
    }

    pub(crate) fn age_hints(&self, by: Duration) {
        let script = (AGE_HINTS, 0, &self.prefix, by.as_millis().to_string());
        redis::cmd("EVAL").arg(script).exec(&mut *self.redis.borrow_mut()).unwrap();
    }
}
