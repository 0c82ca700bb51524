//! Tests and measures a database that the user names, in a schema that exists only meanwhile.

use std::{
    io::{self, Write as _},
    panic::AssertUnwindSafe,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{FutureExt as _, future::join_all};
use idem_conformance::{Harness, cases, run_case};
use idem_core::{
    BoxError, Engine, Fingerprint, KeyId, Operation, Policy, Scope, StoredResponse, admin::Admin,
};
use idem_postgres::{PostgresStore, Settings};
use sqlx::{AssertSqlSafe, PgPool, postgres::PgPoolOptions};
use tokio::{signal, time::Instant};
use uuid::Uuid;

use crate::{Output, arguments::Database, options, table::table};

/// The pool and the schema of this process's trial.
static SCRATCH: OnceLock<(PgPool, String)> = OnceLock::new();

/// Runs the work in a schema of its own, and drops the schema afterwards. No table of a service is touched.
async fn in_scratch(database: &Database, work: impl AsyncFnOnce(&PgPool, &str) -> Output) -> Output {
    let pool = PgPoolOptions::new().max_connections(16).connect_with(options(database).await?).await?;
    let schema = format!("idem_trial_{}", Uuid::new_v4().simple());
    let run = async |sql: String| sqlx::raw_sql(AssertSqlSafe(sql)).execute(&pool).await;
    run(format!("CREATE SCHEMA {schema}")).await?;
    let output = tokio::select! {
        output = AssertUnwindSafe(work(&pool, &schema)).catch_unwind() => {
            output.unwrap_or_else(|_| Err("the trial panicked".into()))
        }
        _ = stopped() => Err("interrupted".into()),
    };
    let dropped = run(format!("DROP SCHEMA {schema} CASCADE")).await;
    dropped.map_err(|error| format!("drop the schema {schema} yourself: {error}"))?;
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

async fn store(pool: &PgPool, schema: &str, table: &str) -> Result<PostgresStore, BoxError> {
    let settings = Settings::new().schema(schema)?.table(table)?;
    Ok(PostgresStore::with(pool.clone(), settings).await?)
}

/// One table in the schema, for one case of the suite.
struct Trial {
    store: PostgresStore,
    table: String,
}

#[idem_conformance::async_trait]
impl Harness for Trial {
    #[expect(clippy::expect_used, reason = "a case fails by panicking")]
    async fn start() -> Self {
        let (pool, schema) = SCRATCH.get().expect("the trial has a schema");
        let table = format!("t{}", Uuid::new_v4().simple());
        let store = store(pool, schema, &table).await.expect("a store");
        store.migrate().await.expect("its tables");
        Self { store, table: format!("{schema}.{table}") }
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
pub(crate) async fn conformance(database: &Database) -> Output {
    in_scratch(database, async |pool, schema| {
        SCRATCH.set((pool.clone(), schema.to_owned())).map_err(|_| "one trial at a time")?;
        let mut failed = 0;
        for case in cases() {
            let passes = AssertUnwindSafe(run_case::<Trial>(case.name)).catch_unwind().await.is_ok();
            failed += usize::from(!passes);
            // One transaction cannot drop the tables of all cases, because it needs a lock for each.
            let anew = format!("DROP SCHEMA {schema} CASCADE; CREATE SCHEMA {schema}");
            sqlx::raw_sql(AssertSqlSafe(anew)).execute(pool).await?;
            let result = if passes { "ok    " } else { "FAILED" };
            writeln!(io::stderr(), "{result} {}: {}", case.name, case.promise)?;
        }
        let all = cases().len();
        Ok((format!("{} of {all} promises hold.\n", all - failed), u8::from(failed > 0)))
    })
    .await
}

/// Measures complete operations, by the number of requests in flight.
pub(crate) async fn bench(database: &Database, each: Duration) -> Output {
    in_scratch(database, async |pool, schema| {
        let store = store(pool, schema, "bench").await?;
        store.migrate().await?;
        let engine = Engine::new(store);
        let mut rows = Vec::new();
        for in_flight in [1, 8, 64, 256] {
            let until = Instant::now() + each;
            let clients = join_all((0..in_flight).map(|_| client(&engine, until))).await;
            let mut spent = clients.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
            spent.sort();
            let at = |percent: usize| {
                let spent = spent.get(spent.len() * percent / 100).copied().unwrap_or_default();
                format!("{:.1} ms", spent.as_secs_f64() * 1000.0)
            };
            let rate = spent.len() as u128 * 1000 / each.as_millis().max(1);
            rows.push([in_flight.to_string(), rate.to_string(), at(50), at(99)]);
        }
        Ok((table(["IN FLIGHT", "OPERATIONS/S", "MEDIAN", "99 %"], rows), 0))
    })
    .await
}

/// Sends one new request after the other, and returns how long each took.
async fn client(engine: &Engine, until: Instant) -> Result<Vec<Duration>, BoxError> {
    let (scope, policy) = (Scope::new("bench")?, Policy::default());
    let same = Fingerprint::of("bench").body(b"{\"amount\":1000}").finish();
    let mut spent = Vec::new();
    while Instant::now() < until {
        let begun = Instant::now();
        let id = KeyId::new(scope.clone(), Uuid::new_v4().to_string().parse()?);
        let work =
            async |op: Operation| Ok::<_, BoxError>(op.complete(StoredResponse::new(201, "done")?).await?);
        drop(engine.run(id, same.clone(), &policy, work).await?);
        spent.push(begun.elapsed());
    }
    Ok(spent)
}
