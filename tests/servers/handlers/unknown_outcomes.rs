//! Mistakes about unknown outcomes, which the crash test finds without an assertion.

use idem::{
    Effect, Fault, Job, Operation,
    engine::ProviderKey,
    testing::{Provider, ProviderError, Quirk, crash_test},
};

use crate::rig::{A_DAY, app, end, exhibit, memory, pay, rejected, request};

const VALUE: &str =
    r#"the reply to the call bank("5 EUR") was lost; `charge` returned a value…rule 2…`allow_unknown"#;
const WENT_ON: &str =
    "…the work went on while a call was open, which breaks rule 2…void a call before a fallback";

/// What a closure does after an error, before it returns a value.
#[derive(Clone, Copy)]
enum Then {
    Nothing,
    FindsOtherKey,
    Finds,
    Lists,
    Voids,
    Repeats,
}

async fn charge(bank: &Provider, key: &ProviderKey, then: Then) -> Result<bool, Fault> {
    let Err(error) = bank.call(key, "5 EUR").await else { return Ok(true) };
    Ok(match then {
        _ if error == ProviderError::Refused => return Err(Fault::not_done(error)),
        Then::Nothing => false,
        Then::FindsOtherKey => bank.find("order-42").is_some(),
        Then::Finds => bank.find(key).is_some(),
        Then::Lists => !bank.ledger().is_empty(),
        Then::Voids => bank.void(key).await.map(|()| false)?,
        Then::Repeats => bank.call(key, "5 EUR").await.map(|_| true)?,
    })
}

#[tokio::test]
async fn a_closure_may_return_a_value_once_it_has_learnt_the_outcome() {
    for (wrong, right) in [
        (Then::Nothing, Then::Finds),
        (Then::FindsOtherKey, Then::Lists),
        (Then::Nothing, Then::Voids),
        (Then::Nothing, Then::Repeats),
    ] {
        exhibit(memory, VALUE, async |trial, is_wrong| {
            let then = if is_wrong { wrong } else { right };
            let app = app(trial, &trial.provider("bank"), move |mut op, bank| async move {
                let is_paid = op.effect("charge", A_DAY, async |key| charge(&bank, &key, then).await).await?;
                end(op, if is_paid { 201 } else { 402 }).await
            });
            trial.send(&app, &request("{}")).await;
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_replayed_500_and_a_provider_that_never_replies_leave_the_outcome_unknown() {
    for quirk in [Quirk::ReplaysErrors, Quirk::LosesReplies] {
        rejected(memory().await, "…`charge` returned a value", async |trial| {
            let app = app(trial, &trial.provider("bank").with(quirk), async |mut op, bank| {
                op.effect("charge", A_DAY, async |key| Ok(bank.call(key, "5 EUR").await.is_ok())).await?;
                end(op, 201).await
            });
            trial.send(&app, &request("{}")).await;
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_repeatable_effect_and_a_decline_need_no_permission() {
    crash_test(memory().await, async |trial| {
        let state =
            (trial.provider("bank").declining(), trial.provider("mail").without_keys().allow_repeats());
        let app = app(trial, &state, async |mut op, (bank, mail)| {
            op.effect("mail", Effect::repeatable(), async |_| Ok(mail.call("", "hello").await.is_ok()))
                .await?;
            op.effect("charge", A_DAY, async |key| Ok(bank.call(key, "5 EUR").await.is_ok())).await?;
            end(op, 402).await
        });
        assert_eq!(trial.send(&app, &request("{}")).await.status(), 402);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_harmless_call_without_a_key_may_be_repeated_until_it_is_answered() {
    crash_test(memory().await, async |trial| {
        let app = app(trial, &trial.provider("bank").without_keys().allow_repeats(), async |mut op, bank| {
            op.effect("charge", A_DAY, async |key| charge(&bank, &key, Then::Repeats).await).await?;
            end(op, 201).await
        });
        assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn only_the_item_of_a_batch_whose_reply_was_lost_has_to_fail() {
    exhibit(memory, "…returned a value", async |trial, is_wrong| {
        let app = app(trial, &trial.provider("bank"), move |mut op, bank| async move {
            let payees = ["anna", "ben", "cleo"].map(|payee| (payee, payee));
            op.effects(payees, A_DAY, 3, async |payee, key| {
                let paid = bank.call(key, payee).await;
                Ok(if is_wrong { paid.ok() } else { Some(paid?) })
            })
            .await?;
            end(op, 201).await
        });
        trial.send(&app, &request("{}")).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn an_sms_whose_error_is_ignored() {
    exhibit(memory, WENT_ON, async |trial, is_wrong| {
        let sms = trial.provider("sms").without_keys().allow_unknown_outcomes();
        let app = app(trial, &(trial.provider("bank"), sms), move |mut op, (bank, sms)| async move {
            pay(&mut op, "charge", &bank, "5 EUR").await?;
            if is_wrong {
                let _ =
                    op.effect("sms", Effect::at_most_once(), async |_| Ok(sms.call("", "paid").await?)).await;
            } else {
                op.effect("sms", Effect::at_most_once(), async |_| Ok(sms.call("", "paid").await.ok()))
                    .await?;
            }
            end(op, 201).await
        });
        trial.send(&app, &request("{}")).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_loop_that_goes_on_after_a_payee_has_failed() {
    exhibit(memory, WENT_ON, async |trial, is_wrong| {
        let app = app(trial, &trial.provider("bank"), move |mut op, bank| async move {
            let mut last = Ok(String::new());
            for payee in ["anna", "ben"] {
                let paid = pay(&mut op, payee, &bank, payee).await;
                last = last.and(if is_wrong { paid } else { Ok(paid?) });
            }
            last?;
            end(op, 201).await
        });
        trial.send(&app, &request("{}")).await;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_job_that_returns_not_paid_after_an_error() {
    exhibit(memory, WENT_ON, async |trial, is_wrong| {
        let bank = trial.provider("bank");
        let job = Job::new(&trial.engine(), "renewal", async move |mut op: Operation, ()| {
            let paid = pay(&mut op, "charge", &bank, "5 EUR").await;
            Ok(if is_wrong { paid.is_ok() } else { paid.map(|_| true)? })
        });
        trial.run(|| job.run(1, ())).await?;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_job_whose_result_changes_in_json_fails_although_the_test_ignores_its_error() {
    rejected(memory().await, "…is not read back from JSON unchanged", async |trial| {
        let job = Job::new(&trial.engine(), "payout", async |_: Operation, ()| Ok(Some(())));
        drop(trial.run(|| job.run("k", ())).await);
        Ok(())
    })
    .await;
}
