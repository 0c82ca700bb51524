//! Tests and measures a database that the user names, in a schema or folder that exists only meanwhile.

mod bench;
mod charge;
mod conditions;
mod conformance;
mod file;
mod postgres;

use std::{
    fs,
    io::{self, Write as _},
    panic::AssertUnwindSafe,
    path::PathBuf,
    time::Duration,
};

use futures_util::FutureExt as _;
use idem_core::BoxError;
use idem_postgres::{Distribution, PostgresStore};
use sqlx::{AssertSqlSafe, PgPool};
use tokio::signal;
use uuid::Uuid;

use crate::{Output, arguments::Database, exit, only_postgres, reach};
pub(crate) use bench::bench;
pub(crate) use conformance::conformance;
use postgres::Schema;

/// Thousands of callers may wait for the few connections.
const POOL_TIMEOUT: Duration = Duration::from_secs(30);

/// A place for stores that no service uses.
enum Scratch {
    Memory,
    /// A folder.
    Sqlite(PathBuf),
    Postgres(Schema),
}

impl Scratch {
    async fn create(database: &Database, by: Option<Distribution>) -> Result<Self, BoxError> {
        let name = format!("idem_trial_{}", Uuid::new_v4().simple());
        match database.url.as_deref().filter(|_| !database.demo) {
            Some("memory") => Ok(Self::Memory),
            Some(url) if crate::sqlite::is_chosen(database) => {
                file::folder_beside(url, &name).map(Self::Sqlite)
            }
            Some(_) | None => {
                let (_, options) = reach(database).await?;
                let pool = PostgresStore::pool_options().max_connections(16).acquire_timeout(POOL_TIMEOUT);
                let pool = pool.acquire_slow_threshold(POOL_TIMEOUT).connect_with(options).await?;
                Ok(Self::Postgres(Schema::create(pool, name, by).await?))
            }
        }
    }

    async fn remove(self) -> Result<(), String> {
        match self {
            Self::Memory => Ok(()),
            Self::Sqlite(folder) => fs::remove_dir_all(&folder)
                .map_err(|error| format!("delete {} yourself: {error}", folder.display())),
            Self::Postgres(Schema { pool, name: schema, .. }) => {
                let dropped = execute(&pool, format!("DROP SCHEMA {schema} CASCADE")).await;
                dropped.map_err(|error| format!("drop the schema {schema} yourself: {error}"))
            }
        }
    }
}

async fn execute(pool: &PgPool, sql: String) -> Result<(), sqlx::Error> {
    sqlx::raw_sql(AssertSqlSafe(sql)).execute(pool).await.map(drop)
}

/// Runs the work with a place in each database, and removes the places however the work ends.
async fn in_scratch(
    databases: &[Database],
    by: Option<Distribution>,
    work: impl AsyncFnOnce(&[Scratch]) -> Output,
) -> Output {
    let mut scratches = Vec::new();
    let work = async {
        for database in databases {
            scratches.push(Scratch::create(database, by).await?);
        }
        if by.is_some() && !scratches.iter().any(|it| matches!(it, Scratch::Postgres(..))) {
            return Err(only_postgres());
        }
        work(&scratches).await
    };
    let mut output = tokio::select! {
        // Listens for signals before anything is created.
        biased;
        _ = stopped() => Err("interrupted".into()),
        output = AssertUnwindSafe(Box::pin(work)).catch_unwind() => {
            output.unwrap_or_else(|_| Err("the trial panicked".into()))
        }
    };
    for scratch in scratches {
        if let Err(left) = scratch.remove().await {
            drop(writeln!(io::stderr(), "idem: {}", crate::printable(&left)));
            output = output.map(|(text, _)| (text, exit::FAILED));
        }
    }
    output
}

/// Waits until the user, his terminal or a supervisor stops this process.
async fn stopped() -> io::Result<()> {
    #[cfg(unix)]
    {
        use signal::unix::{SignalKind, signal};
        let (mut terminate, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
        let mut quit = signal(SignalKind::quit())?;
        tokio::select! {
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
            _ = quit.recv() => {}
            interrupted = signal::ctrl_c() => interrupted?,
        }
        Ok(())
    }
    #[cfg(not(unix))]
    signal::ctrl_c().await
}
