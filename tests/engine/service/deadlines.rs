//! What a crash test does with a job whose call has a deadline.

use std::time::Duration;

use idem::{
    error::ErrorKind,
    prelude::*,
    testing::{Provider, ProviderError, SqliteHarness, Trial, crash_test},
};

use crate::{
    club::KEYED,
    trials::{assert_fails, harness},
};

/// Its input says whether it sends a notice after a failed call. Its result says whether it has paid.
const RENEWAL: JobName<bool, bool> = JobName::new("renewal");

async fn renew(mut op: Operation, bank: Provider, sends_notice: bool) -> Result<bool, BoxError> {
    let name = EffectName::new("charge").give_up_after(Duration::from_hours(6), &false);
    let call = async |key| match bank.call(key, "a month").await {
        Ok(_) => Ok(true),
        Err(ProviderError::Refused) => Err(Fault::not_done("the connection was refused")),
        Err(other) => Err(Fault::unknown(other)),
    };
    let charged = op.effect(name, KEYED, call).await;
    if sends_notice && charged.as_ref().is_err_and(|error| error.kind() == ErrorKind::EffectNotDone) {
        op.effect("notice", Effect::repeatable(), async |_| Ok(())).await?;
    }
    Ok(charged?)
}

async fn run(trial: &Trial<SqliteHarness>, sends_notice: bool) -> Result<bool, BoxError> {
    let (store, bank) = (trial.harness().sqlite(), trial.provider("bank"));
    let mut service = Service::new(&trial.engine(), &store, bank.clone());
    service.job(RENEWAL, renew);
    let running = trial.start(service);
    let is_paid = trial.run(|| running.job(RENEWAL).run(1, sends_notice)).await?;
    assert_eq!(bank.ledger().len(), usize::from(is_paid));
    Ok(is_paid)
}

#[tokio::test]
async fn one_trial_gives_up_the_first_call_of_a_job() {
    let mut given_up = 0;
    crash_test(harness().await, async |trial| {
        given_up += usize::from(!run(trial, false).await?);
        Ok(())
    })
    .await;
    assert_eq!(given_up, 1);
}

#[tokio::test]
async fn a_notice_after_the_refused_call_fails_the_test_with_its_remedy() {
    let story =
        assert_fails("neither called nor given up", async |trial| run(trial, true).await.map(drop)).await;
    assert!(!story.contains("`Operation::effects`"), "{story}");
}
