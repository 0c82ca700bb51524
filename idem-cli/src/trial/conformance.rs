//! `idem conformance`: runs the suite on a scratch store.

use std::{
    io::{self, Write as _},
    panic::AssertUnwindSafe,
};

use futures_util::FutureExt as _;
use idem_conformance::{
    Case, Harness, MemoryHarness, SqliteHarness, cases,
    jobs::{self, JobHarness},
};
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
        if of_jobs {
            return check_jobs(scratch, caveat).await;
        }
        let mut failed = 0;
        for case in cases() {
            let passes = quietly(scratch.passes(case), |passes| !passes).await?;
            failed += usize::from(!passes);
            let result = if passes { "ok    " } else { "FAILED" };
            writeln!(io::stderr(), "{result} {}: {}", case.name, case.promise)?;
        }
        let all = cases().len();
        Ok((
            format!("{} of {all} promises hold.\n{caveat}", all - failed),
            if failed > 0 { exit::FAILED } else { exit::DONE },
        ))
    })
    .await
}

async fn check_jobs(scratch: &Scratch, caveat: &str) -> Output {
    let mut failed = 0;
    let mut skipped = 0;
    for (name, promise) in jobs::CASES {
        let verdict = quietly(scratch.verdict(name), |verdict| verdict == Verdict::Failed).await?;
        failed += usize::from(verdict == Verdict::Failed);
        skipped += usize::from(verdict == Verdict::Skipped);
        match verdict {
            Verdict::Holds => writeln!(io::stderr(), "ok     {name}: {promise}")?,
            Verdict::Failed => writeln!(io::stderr(), "FAILED {name}: {promise}")?,
            // The case has said what the store lacks.
            Verdict::Skipped => {}
        }
    }
    let checked = jobs::CASES.len() - skipped;
    let summary = format!("{} of {checked} promises hold; {skipped} skipped.\n{caveat}", checked - failed);
    Ok((summary, if failed > 0 { exit::FAILED } else { exit::DONE }))
}

/// Shows the log of a case only if the case fails, since cases stage doubts, dead letters and damage.
async fn quietly<T: Copy>(
    case: impl Future<Output = Result<T, BoxError>>,
    has_failed: fn(T) -> bool,
) -> Result<T, BoxError> {
    log::hold_anew();
    let result = case.await;
    if result.as_ref().map_or(true, |result| has_failed(*result)) {
        log::show()?;
    }
    result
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

    async fn passes(&self, case: &Case) -> Result<bool, BoxError> {
        match self {
            Self::Memory => Ok(passes(case, MemoryHarness::start().map(Ok)).await),
            Self::Sqlite(folder) => Ok(passes(case, SqliteHarness::in_folder(folder)).await),
            Self::Postgres(schema) => {
                let passes = passes(case, Trial::start().map(Ok)).await;
                drop_tables(schema).await?;
                Ok(passes)
            }
        }
    }

    async fn verdict(&self, case: &str) -> Result<Verdict, BoxError> {
        match self {
            Self::Memory => Err("the store in memory cannot queue jobs; leave out --jobs".into()),
            Self::Sqlite(folder) => Ok(verdict(case, SqliteHarness::in_folder(folder).await?).await),
            Self::Postgres(schema) => {
                let verdict = verdict(case, Trial::create(schema).await?).await;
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

async fn verdict(case: &str, harness: impl JobHarness) -> Verdict {
    match AssertUnwindSafe(jobs::__run_on(case, async { harness })).catch_unwind().await {
        Ok(skipped) if skipped.is_empty() => Verdict::Holds,
        Ok(_) => Verdict::Skipped,
        Err(_) => Verdict::Failed,
    }
}

#[expect(clippy::expect_used, reason = "a case fails by panicking")]
async fn passes<H: Harness>(case: &Case, start: impl Future<Output = Result<H, BoxError>> + Send) -> bool {
    let start = async { start.await.expect("a store") };
    AssertUnwindSafe(case.__run_on(Box::pin(start))).catch_unwind().await.is_ok()
}
