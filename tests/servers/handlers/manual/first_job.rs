//! The program that docs/guides/backends.md begins with. `.ci/docs` checks that the page quotes this file.

use std::time::Duration;

use idem::{
    prelude::*,
    testing::{Harness as _, SqliteHarness, crash_test},
};
use idem_test_support::{Postgres, Redis};

use super::{call as pay, install};
use crate::rig::Checked;

handlers_of!("backends");

#[tokio::test]
async fn an_invoice_is_paid_once_wherever_its_job_fails() {
    crash_test(SqliteHarness::start().await, async |trial| {
        let bank = install(trial.provider("bank"));
        let payout = Job::new(&trial.engine(), "payout", pay_invoice);
        let payment = trial.run(|| payout.run("invoice-42", 500)).await?;
        assert_eq!(payment, "bank_1");
        assert_eq!(bank.ledger(), ["500"]);
        Ok(())
    })
    .await;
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
