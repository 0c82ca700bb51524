//! The program without a service in docs/guides/jobs.md.

use std::time::Duration;

use idem::{
    prelude::*,
    testing::{Harness as _, SqliteHarness, crash_test},
};

use super::{call as pay, install};

handlers_of!("jobs");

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
