//! A store with its own database and a clock that the test can move, and helpers for the tests.

use std::time::Duration;

use futures_util::future::join_all;
use idem_core::{
    Fingerprint, KeyId, KeyStore as _, Scope, StoredResponse,
    admin::{Admin as _, Decided},
    error::{StoreError, StoreErrorKind},
    fingerprint::Fingerprints,
    store::{Claim, ClaimOutcome, ClaimRequest, Record, RecoveryPoint},
};
use idem_postgres::{PostgresStore, Settings};
use idem_test_support::{Database, Postgres, Proxy, elapse_all, postgres};
use sqlx::{AssertSqlSafe, PgPool, PgTransaction, error::DatabaseError, postgres::PgPoolOptions};

use super::open;

pub(crate) const LEASE: Duration = Duration::from_mins(1);
pub(crate) const RETENTION: Duration = Duration::from_hours(1);

pub(crate) struct Rig {
    /// The store under test. Its pool is closed before the database is dropped.
    pub(crate) store: PostgresStore,
    /// The test's own connections.
    pub(crate) direct: PgPool,
    pub(crate) database: Database,
}

impl Rig {
    pub(crate) async fn new() -> Self {
        Self::on(postgres(), 20, patient()).await
    }

    pub(crate) async fn on(server: &Postgres, connections: u32, settings: Settings) -> Self {
        let database = server.database().await;
        let store = open(pool(&database, connections), settings).await;
        store.migrate().await.expect("an empty database takes the table");
        let rig = Self { store, direct: pool(&database, 4), database };
        rig.sql(checks("idempotency_key")).await;
        rig
    }

    /// Another store for the same table, with its own connections.
    pub(crate) async fn another(&self, connections: u32) -> PostgresStore {
        open(pool(&self.database, connections), patient()).await
    }

    /// Several such stores.
    pub(crate) async fn others(&self, count: usize, connections: u32) -> Vec<PostgresStore> {
        join_all((0..count).map(|_| self.another(connections))).await
    }

    /// Moves every stored time of keys, messages and deliveries into the past.
    pub(crate) async fn elapse(&self, by: Duration) {
        elapse_all(&self.direct, "idempotency_key", by).await;
    }

    /// Begins a transaction of the application.
    pub(crate) async fn begin(&self) -> PgTransaction<'static> {
        self.store.pool().begin().await.expect("a transaction")
    }

    /// Runs the test's own SQL.
    pub(crate) async fn sql(&self, sql: impl Into<String>) {
        sqlx::raw_sql(AssertSqlSafe(sql.into())).execute(&self.direct).await.expect("the test's SQL");
    }

    /// Checks that a constraint forbids each of these changes.
    pub(crate) async fn refuses(&self, table: &str, rows: &[&str]) {
        for row in rows {
            let sql = AssertSqlSafe(format!("UPDATE {table} SET {row}"));
            let error = sqlx::query(sql).execute(&self.direct).await.expect_err(row);
            let code = error.as_database_error().and_then(DatabaseError::code);
            assert_eq!(code.as_deref(), Some("23514"), "{row}: {error}");
        }
    }

    pub(crate) async fn record(&self, id: &KeyId) -> Option<Record> {
        self.store.find(id).await.expect("it can be read")
    }

    pub(crate) async fn take(&self, id: &KeyId) -> Claim {
        claimed(self.store.claim(&asks(id)).await)
    }

    pub(crate) async fn count(&self, sql: &'static str) -> i64 {
        sqlx::query_scalar(sql).fetch_one(&self.direct).await.expect("a number")
    }

    /// Waits until this many statements of the database wait for a lock.
    pub(crate) async fn blocked(&self, count: i64) {
        let sql = "SELECT count(*) FROM pg_stat_activity
            WHERE datname = current_database() AND state = 'active' AND wait_event_type = 'Lock'";
        self.until(sql, count).await;
    }

    /// Repeats a query until it returns this number. The number of tries is limited.
    pub(crate) async fn until(&self, sql: &'static str, number: i64) {
        let mut seen = -1;
        for _ in 0..20_000 {
            seen = self.count(sql).await;
            if seen == number {
                return;
            }
            tokio::task::yield_now().await;
        }
        panic!("it never became {number} but {seen}: {sql}");
    }
}

/// As [`idem_test_support::patient`]. The unit tests include this file, and have a type `Settings` of their own.
pub(crate) fn patient() -> Settings {
    let settings = Settings::new().lock_timeout(Duration::from_secs(20)).unwrap();
    settings.call_timeout(Duration::from_mins(1)).unwrap()
}

/// Gives a table the constraints of the first migration back, so that every test notices an impossible write.
pub(crate) fn checks(table: &str) -> String {
    let (keys, _) = include_str!("../../migrations/0001_tables.sql").split_once(") WITH").unwrap();
    let checks = keys.lines().filter_map(|line| line.trim_end_matches(',').split_once("CHECK "));
    let checks: Vec<_> = checks.map(|(_, condition)| format!("ADD CHECK {condition}")).collect();
    let largest_request = idem_core::store::StoredRequest::MAX_DATA.to_string();
    format!("ALTER TABLE IF EXISTS {table} {}", checks.join(", ").replace("262144", &largest_request))
}

/// A pool that connects when needed and does not test a connection before each call, as in production.
pub(crate) fn pool(database: &Database, connections: u32) -> PgPool {
    pool_to(database.options(), connections)
}

pub(crate) fn pool_to(options: sqlx::postgres::PgConnectOptions, connections: u32) -> PgPool {
    PgPoolOptions::new().max_connections(connections).test_before_acquire(false).connect_lazy_with(options)
}

/// What the proxy has seen, without the store's questions about the server. Those can come at any moment: when a
/// connection is slow, the store opens another one.
pub(crate) fn statements_of_calls(proxy: &Proxy) -> Vec<String> {
    proxy.statements().into_iter().filter(|sql| !sql.contains("NOT pg_is_in_recovery()")).collect()
}

pub(crate) fn id(key: &str) -> KeyId {
    KeyId::new(Scope::new("tenant-1").unwrap(), key.parse().unwrap())
}

pub(crate) fn print(fill: u8) -> Fingerprints {
    let mut bytes = [fill; 33];
    bytes[0] = 1;
    Fingerprints::new(Fingerprint::from_bytes(bytes))
}

/// A request by a new caller.
pub(crate) fn asks(id: &KeyId) -> ClaimRequest {
    ClaimRequest::new(id.clone(), print(1), LEASE, RETENTION).unwrap()
}

pub(crate) fn answer() -> StoredResponse {
    StoredResponse::new(201, &b"{\"id\":1}"[..]).unwrap()
}

pub(crate) fn point(number: u64) -> RecoveryPoint {
    RecoveryPoint::new(number, "here", format!("data {number}")).unwrap()
}

pub(crate) fn claimed(outcome: Result<ClaimOutcome, StoreError>) -> Claim {
    match outcome {
        Ok(ClaimOutcome::Claimed(claim)) => claim,
        other => panic!("not claimed: {other:?}"),
    }
}

pub(crate) fn kind<T: std::fmt::Debug>(result: Result<T, StoreError>) -> StoreErrorKind {
    result.expect_err("an error").kind()
}

/// An operator's entry for the log of decisions.
pub(crate) fn decided() -> Decided {
    Decided::new("anna", "the gateway was asked").expect("valid")
}
