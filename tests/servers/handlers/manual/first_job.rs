//! "A first program" in docs/guides/backends.md. `.ci/docs` checks that the page quotes this file.

use std::time::Duration;

use idem::{
    prelude::*,
    testing::{Harness, ProviderError, SqliteHarness, crash_test},
};
use idem_test_support::{Postgres, Redis};

use super::{call, install};
use crate::rig::{Checked, memory, postgres};

handlers_of!("backends");

async fn pay(cents: u64, key: &str) -> Result<Option<String>, ProviderError> {
    match call(cents, key).await {
        Err(ProviderError::Declined) => Ok(None),
        other => other.map(Some),
    }
}

async fn pays_once_or_is_declined<H: Harness>(harness: impl AsyncFn() -> H) {
    for (expected, ledger) in [(Some("bank_1"), "500"), (None, "")] {
        crash_test(harness().await, async |trial| {
            let bank = trial.provider("bank");
            let bank = install(if expected.is_some() { bank } else { bank.declining() });
            let payout = Job::new(&trial.engine(), "payout", pay_invoice);
            let payment = trial.run(|| payout.run("invoice-42", 500)).await?;
            assert_eq!((payment.as_deref(), &*bank.ledger().join(", ")), (expected, ledger));
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn an_invoice_is_paid_once_or_declined_wherever_its_job_fails() {
    pays_once_or_is_declined(memory).await;
    pays_once_or_is_declined(SqliteHarness::start).await;
    pays_once_or_is_declined(postgres).await;
}

mod on_sqlite {
    use super::*;

    include!("first_job/stores.rs");

    #[tokio::test]
    async fn a_later_start_gets_the_stored_result() -> Checked {
        let folder = tempfile::tempdir()?;
        only_the_first_start_pays(&format!("sqlite://{}/jobs.db", folder.path().display())).await
    }
}

mod on_postgres {
    use super::{PostgresStore as SqliteStore, *};

    include!("first_job/stores.rs");

    #[tokio::test]
    async fn a_later_start_gets_the_stored_result() -> Checked {
        // The guide checks the store, which the shared server would fail.
        let server = Postgres::builder().setting("fsync", "on").start().await;
        only_the_first_start_pays(&server.url()).await
    }
}
