//! Tests and measures a database that the user names, in a schema or folder that exists only meanwhile.

mod bench;
mod file;

use std::{
    fs,
    io::{self, Write as _},
    panic::AssertUnwindSafe,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::FutureExt as _;
use idem_conformance::{Harness, MemoryHarness, cases, run_case};
use idem_core::{BoxError, admin::Admin};
use idem_postgres::{Distribution, PostgresStore, Settings};
use sqlx::{AssertSqlSafe, PgPool, postgres::PgPoolOptions};
use tokio::signal;
use uuid::Uuid;

use crate::{Output, arguments::Database, only_postgres, options};
pub(crate) use bench::bench;

/// The place of this process's suite, for [`Harness::start`], which takes no argument.
static SCRATCH: OnceLock<Scratch> = OnceLock::new();

/// A place for stores that no service uses.
#[derive(Clone)]
enum Scratch {
    Memory,
    /// A folder.
    Sqlite(PathBuf),
    /// A schema.
    Postgres(PgPool, String, Option<Distribution>),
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
                let pool =
                    PgPoolOptions::new().max_connections(16).connect_with(options(database).await?).await?;
                execute(&pool, format!("CREATE SCHEMA {name}")).await?;
                Ok(Self::Postgres(pool, name, by))
            }
        }
    }

    async fn remove(self) -> Result<(), String> {
        match self {
            Self::Memory => Ok(()),
            Self::Sqlite(folder) => fs::remove_dir_all(&folder)
                .map_err(|error| format!("delete {} yourself: {error}", folder.display())),
            Self::Postgres(pool, schema, _) => {
                let dropped = execute(&pool, format!("DROP SCHEMA {schema} CASCADE")).await;
                dropped.map_err(|error| format!("drop the schema {schema} yourself: {error}"))
            }
        }
    }

    /// Says what the suite will not show. Fails once, and not in every case, if tables cannot be distributed.
    async fn caveat(&self) -> Result<&'static str, BoxError> {
        let Self::Postgres(pool, schema, by) = self else { return Ok("") };
        if by.is_some() {
            return Trial::create(pool, schema, *by).await.map(|_| "");
        }
        let citus = sqlx::raw_sql("SELECT FROM pg_extension WHERE extname = 'citus'").fetch_all(pool).await?;
        Ok(if citus.is_empty() {
            ""
        } else {
            "These tables were not distributed. To test Citus, add --distribute.\n"
        })
    }

    async fn passes(&self, case: &str) -> Result<bool, BoxError> {
        match self {
            Self::Memory => Ok(passes::<MemoryHarness>(case).await),
            Self::Sqlite(_) => Ok(passes::<file::File>(case).await),
            Self::Postgres(pool, schema, _) => {
                let passes = passes::<Trial>(case).await;
                // One transaction cannot drop the tables of all cases, because it needs a lock for each.
                execute(pool, format!("DROP SCHEMA {schema} CASCADE; CREATE SCHEMA {schema}")).await?;
                Ok(passes)
            }
        }
    }
}

async fn passes<H: Harness>(case: &str) -> bool {
    AssertUnwindSafe(run_case::<H>(case)).catch_unwind().await.is_ok()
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
            output = output.map(|(text, _)| (text, 1));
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

/// One table in the schema, for one case of the suite or one store of a bench.
struct Trial {
    store: PostgresStore,
    table: String,
}

impl Trial {
    async fn create(pool: &PgPool, schema: &str, by: Option<Distribution>) -> Result<Self, BoxError> {
        let table = format!("t{}", Uuid::new_v4().simple());
        let store = PostgresStore::with(pool.clone(), Settings::new().schema(schema)?.table(&table)?).await?;
        match by {
            Some(by) => store.distribute(by).await?,
            None => store.migrate().await?,
        }
        Ok(Self { store, table: format!("{schema}.{table}") })
    }
}

#[idem_conformance::async_trait]
impl Harness for Trial {
    #[expect(clippy::expect_used, reason = "a case fails by panicking")]
    async fn start() -> Self {
        let Some(Scratch::Postgres(pool, schema, by)) = SCRATCH.get() else {
            panic!("the trial has no schema")
        };
        Self::create(pool, schema, *by).await.expect("a store")
    }

    #[expect(clippy::expect_used, reason = "a harness fails by panicking")]
    async fn emptied(self) -> Self {
        execute(self.store.pool(), format!("TRUNCATE {}", self.table)).await.expect("an empty table");
        self
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.store.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    #[expect(clippy::expect_used, reason = "a case fails by panicking")]
    async fn elapse(&self, by: Duration) {
        idem_conformance::__elapse(self.store.pool(), &self.table, by).await.expect("time passes");
    }
}

/// Runs the published suite.
pub(crate) async fn conformance(database: &Database, by: Option<Distribution>) -> Output {
    in_scratch(std::slice::from_ref(database), by, async |scratches| {
        let scratch = scratches.first().ok_or("the trial has no place")?;
        SCRATCH.set(scratch.clone()).map_err(|_| "one trial at a time")?;
        let caveat = scratch.caveat().await?;
        let mut failed = 0;
        for case in cases() {
            let passes = scratch.passes(case.name).await?;
            failed += usize::from(!passes);
            let result = if passes { "ok    " } else { "FAILED" };
            writeln!(io::stderr(), "{result} {}: {}", case.name, case.promise)?;
        }
        let all = cases().len();
        Ok((format!("{} of {all} promises hold.\n{caveat}", all - failed), u8::from(failed > 0)))
    })
    .await
}
