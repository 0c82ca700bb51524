//! `idem conformance`: runs the suite on a scratch store.

use std::{
    io::{self, Write as _},
    panic::AssertUnwindSafe,
};

use futures_util::FutureExt as _;
use idem_conformance::{Case, Harness, MemoryHarness, SqliteHarness, cases};
use idem_core::BoxError;
use idem_postgres::Distribution;

use super::{
    Scratch, execute, in_scratch,
    postgres::{Schema, Trial},
};
use crate::{Output, arguments::Database};

/// Runs the published suite.
pub(crate) async fn conformance(database: &Database, by: Option<Distribution>) -> Output {
    in_scratch(std::slice::from_ref(database), by, async |scratches| {
        let scratch = scratches.first().ok_or("the trial has no place")?;
        let caveat = scratch.caveat().await?;
        let mut failed = 0;
        for case in cases() {
            let passes = scratch.passes(case).await?;
            failed += usize::from(!passes);
            let result = if passes { "ok    " } else { "FAILED" };
            writeln!(io::stderr(), "{result} {}: {}", case.name, case.promise)?;
        }
        let all = cases().len();
        Ok((format!("{} of {all} promises hold.\n{caveat}", all - failed), u8::from(failed > 0)))
    })
    .await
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
            Self::Postgres(Schema { pool, name: schema, .. }) => {
                let passes = passes(case, Trial::start().map(Ok)).await;
                // One transaction cannot drop the tables of all cases, because it needs a lock for each.
                execute(pool, format!("DROP SCHEMA {schema} CASCADE; CREATE SCHEMA {schema}")).await?;
                Ok(passes)
            }
        }
    }
}

#[expect(clippy::expect_used, reason = "a case fails by panicking")]
async fn passes<H: Harness>(case: &Case, start: impl Future<Output = Result<H, BoxError>> + Send) -> bool {
    let start = async { start.await.expect("a store") };
    AssertUnwindSafe(case.__run_on(Box::pin(start))).catch_unwind().await.is_ok()
}
