//! `idem conformance`: runs the suite on a scratch store.

use std::{
    future::ready,
    io::{self, Write as _},
    panic::AssertUnwindSafe,
};

use futures_util::FutureExt as _;
use idem_conformance::{Harness as _, MemoryHarness, SqliteHarness, TestCase, cases, jobs};
use idem_core::BoxError;
use idem_postgres::Distribution;

use super::{
    Scratch, execute, in_scratch,
    postgres::{Schema, Trial},
};
use crate::{Output, arguments::Database, exit, log};

/// Runs the published suite for keys, or the one for jobs.
pub(crate) async fn conformance(database: &Database, by: Option<Distribution>, of_jobs: bool) -> Output {
    in_scratch(std::slice::from_ref(database), by, async |scratches| {
        let scratch = scratches.first().ok_or("the trial has no place")?;
        let caveat = scratch.caveat().await?;
        let mut verdicts = Vec::new();
        if of_jobs {
            for (name, promise) in jobs::CASES {
                verdicts.push(report(name, promise, scratch.run_job_case(name)).await?);
            }
        } else {
            for case in cases() {
                verdicts.push(report(case.name, case.promise, scratch.run_case(case)).await?);
            }
        }
        let count = |verdict: Verdict| verdicts.iter().filter(|it| **it == verdict).count();
        let holding = count(Verdict::Holds);
        let failed = count(Verdict::Failed);
        let skipped = match count(Verdict::Skipped) {
            0 => String::new(),
            skipped => format!("; {skipped} skipped"),
        };
        let summary = format!("{holding} of {} promises hold{skipped}.\n{caveat}", holding + failed);
        Ok((summary, if failed > 0 { exit::FAILED } else { exit::DONE }))
    })
    .await
}

/// Runs a case and prints its verdict. Shows its log only if it fails, since cases stage doubts, dead letters
/// and damage.
async fn report(
    name: &str,
    promise: &str,
    case: impl Future<Output = Result<Verdict, BoxError>>,
) -> Result<Verdict, BoxError> {
    log::hold_anew();
    let verdict = case.await;
    if !matches!(verdict, Ok(Verdict::Holds | Verdict::Skipped)) {
        log::show()?;
    }
    let verdict = verdict?;
    match verdict {
        Verdict::Holds => writeln!(io::stderr(), "ok     {name}: {promise}")?,
        Verdict::Failed => writeln!(io::stderr(), "FAILED {name}: {promise}")?,
        // The case has said what the store lacks.
        Verdict::Skipped => {}
    }
    Ok(verdict)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Holds,
    Skipped,
    Failed,
}

impl Scratch {
    /// Says what the suite will not show. Fails once, and not in every case, if tables cannot be distributed.
    async fn caveat(&self) -> Result<&'static str, BoxError> {
        let Self::Postgres(schema) = self else { return Ok("") };
        if schema.by.is_some() {
            return Trial::create(schema).await.map(|_| "");
        }
        let citus =
            sqlx::raw_sql("SELECT FROM pg_extension WHERE extname = 'citus'").fetch_all(&schema.pool).await?;
        Ok(if citus.is_empty() {
            ""
        } else {
            "These tables were not distributed. To test Citus, add --distribute.\n"
        })
    }

    async fn run_case(&self, case: &TestCase) -> Result<Verdict, BoxError> {
        match self {
            Self::Memory => Ok(verdict(case.__run_on(MemoryHarness::start())).await),
            Self::Sqlite(folder) => {
                let harness = SqliteHarness::in_folder(folder).await?;
                Ok(verdict(case.__run_on(ready(harness))).await)
            }
            Self::Postgres(schema) => {
                let verdict = verdict(case.__run_on(Trial::start())).await;
                drop_tables(schema).await?;
                Ok(verdict)
            }
        }
    }

    async fn run_job_case(&self, case: &str) -> Result<Verdict, BoxError> {
        match self {
            Self::Memory => Err("the store in memory cannot queue jobs; leave out --jobs".into()),
            Self::Sqlite(folder) => {
                let harness = SqliteHarness::in_folder(folder).await?;
                Ok(verdict(jobs::__run_on(case, ready(harness))).await)
            }
            Self::Postgres(schema) => {
                let harness = Trial::create(schema).await?;
                let verdict = verdict(jobs::__run_on(case, ready(harness))).await;
                drop_tables(schema).await?;
                Ok(verdict)
            }
        }
    }
}

/// Runs after each case. One transaction cannot drop the tables of all, because it needs a lock for each.
async fn drop_tables(Schema { pool, name, .. }: &Schema) -> Result<(), sqlx::Error> {
    execute(pool, format!("DROP SCHEMA {name} CASCADE; CREATE SCHEMA {name}")).await
}

/// A case returns what it has skipped, and fails by panicking.
async fn verdict(case: impl Future<Output = Vec<&'static str>>) -> Verdict {
    match AssertUnwindSafe(Box::pin(case)).catch_unwind().await {
        Ok(skipped) if skipped.is_empty() => Verdict::Holds,
        Ok(_) => Verdict::Skipped,
        Err(_) => Verdict::Failed,
    }
}
