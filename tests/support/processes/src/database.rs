//! A separate database for each test.

use std::{io, thread, time::Duration};

use sqlx::{
    AssertSqlSafe, ConnectOptions, Connection, PgConnection, PgPool,
    postgres::{PgConnectOptions, PgPoolOptions},
};
use tokio::{runtime, time::timeout};
use uuid::Uuid;

use crate::server::off_runtime;

const SQLX_DEFAULT: (&str, &str) = ("statement-cache-capacity", "100");
const ADMIN_WITHIN: Duration = Duration::from_mins(2);

/// A fresh database. It is dropped with this value, even if clients are still connected.
#[derive(Debug)]
pub struct Database {
    server: PgConnectOptions,
    name: String,
}

impl Database {
    pub(crate) async fn create(server: PgConnectOptions) -> Self {
        let name = format!("idem_test_{}", Uuid::new_v4().simple());
        // No client can connect to template0, so the copy neither waits nor fails.
        let statement = format!("CREATE DATABASE {name} TEMPLATE template0");
        // A separate runtime is used, because the test may have stopped the clock of its own runtime.
        let admin = server.clone();
        let create = move || administer(&admin, None, statement).map_err(io::Error::other);
        off_runtime("create a database for this test", create).await;
        Self { server, name }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The options for a connection to it.
    pub fn options(&self) -> PgConnectOptions {
        self.server.clone().database(&self.name)
    }

    /// Its URL.
    pub fn url(&self) -> String {
        url(&self.options())
    }

    /// A pool of at most `max_connections` connections to it.
    ///
    /// # Panics
    ///
    /// Panics if the server does not accept a connection.
    pub async fn pool(&self, max_connections: u32) -> PgPool {
        pool(self.options(), max_connections).await
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // The server checks only every 100 ms whether the connections that it ends have gone. It does not wait if they were ended
        // before.
        let end =
            format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{}'", self.name);
        let statement = format!("DROP DATABASE IF EXISTS {} WITH (FORCE)", self.name);
        // Blocking inside a runtime panics, and a test drops this value inside a runtime.
        let dropped =
            thread::scope(|scope| scope.spawn(|| administer(&self.server, Some(end), statement)).join());
        if let Ok(Err(error)) = dropped {
            // A drop cannot return an error, and a killed server keeps its databases. A failing test shows the line.
            eprintln!("database {} was not dropped: {error}", self.name);
        }
    }
}

pub(crate) async fn pool(options: PgConnectOptions, max_connections: u32) -> PgPool {
    let pool = PgPoolOptions::new().max_connections(max_connections).connect_with(options).await;
    pool.unwrap_or_else(|error| panic!("cannot connect to this test's database: {error}"))
}

/// The URL without the parameter that only sqlx knows, so that `psql` accepts it too. The parameter stays if it has a value.
pub(crate) fn url(options: &PgConnectOptions) -> String {
    let mut url = options.to_url_lossy();
    let all: Vec<_> = url.query_pairs().into_owned().collect();
    let kept = all.iter().filter(|(name, value)| (name.as_str(), value.as_str()) != SQLX_DEFAULT);
    url.query_pairs_mut().clear().extend_pairs(kept);
    url.into()
}

/// Runs one statement on a connection of its own, after waiting until a query finds no more rows. Blocks.
fn administer(
    server: &PgConnectOptions,
    until_empty: Option<String>,
    statement: String,
) -> Result<(), sqlx::Error> {
    let work = async {
        let mut connection = PgConnection::connect_with(server).await?;
        if let Some(query) = until_empty {
            while !sqlx::raw_sql(AssertSqlSafe(query.clone())).fetch_all(&mut connection).await?.is_empty() {
                #[expect(clippy::disallowed_methods, reason = "the connections need a core to end")]
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        }
        sqlx::raw_sql(AssertSqlSafe(statement)).execute(&mut connection).await?;
        connection.close().await
    };
    let runtime = runtime::Builder::new_current_thread().enable_all().build().map_err(sqlx::Error::Io)?;
    runtime.block_on(async { timeout(ADMIN_WITHIN, work).await.unwrap_or(Err(sqlx::Error::PoolTimedOut)) })
}
