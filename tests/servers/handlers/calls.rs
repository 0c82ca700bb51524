//! The gallery: mistakes in calls to a provider.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use idem::{
    Effect, Fault,
    engine::EffectName,
    store::OperationId,
    testing::{Harness as _, MemoryHarness, Provider, ProviderError, Trial},
    worker::{Finding, Worker},
};

use crate::rig::{A_DAY, app, charge, end, exhibit, memory, pay, pays_once, request};

#[tokio::test]
async fn a_call_outside_an_effect() {
    let story =
        r#"killed after the call bank("5 EUR"); bank did "5 EUR" twice: the call is outside an effect"#;
    exhibit(memory, story, async |trial, is_wrong| {
        let app = app(trial, &trial.provider("bank"), move |op, bank| async move {
            if is_wrong {
                bank.call(OperationId::random(), "5 EUR").await?;
                return end(op, 201).await;
            }
            charge(op, bank).await
        });
        pays_once(trial, &app).await
    })
    .await;
}

#[tokio::test]
async fn a_fresh_provider_key_for_each_try() {
    let story = r#"killed after the call bank("5 EUR"); …twice: the second call had another key"#;
    exhibit(memory, story, async |trial, is_wrong| {
        let app = app(trial, &trial.provider("bank"), move |mut op, bank| async move {
            op.effect("charge", A_DAY, async |key| {
                let key = if is_wrong { OperationId::random().to_string() } else { key.hex() };
                Ok(bank.call(key, "5 EUR").await?)
            })
            .await?;
            end(op, 201).await
        });
        pays_once(trial, &app).await
    })
    .await;
}

#[tokio::test]
async fn effects_that_are_numbered_in_the_order_of_a_hash_map() {
    // Chance decides whether a key gets another payee first, or a payee another key.
    exhibit(memory, "…; bank …another…key", async |trial, is_wrong| {
        let bank = trial.provider("bank");
        let app = app(trial, &bank, move |mut op, bank| async move {
            let payouts: HashMap<_, _> = ('a'..='f').zip(1..).collect();
            let mut payouts: Vec<_> = payouts.into_iter().collect();
            if !is_wrong {
                payouts.sort_unstable();
            }
            for (number, (payee, amount)) in payouts.into_iter().enumerate() {
                pay(&mut op, &format!("pay {number}"), &bank, &format!("{payee} {amount}")).await?;
            }
            end(op, 201).await
        });
        assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
        let mut paid = bank.ledger();
        paid.sort();
        assert_eq!(paid, ["a 1", "b 2", "c 3", "d 4", "e 5", "f 6"]);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_batch_that_is_numbered_in_a_changing_order() {
    let story = "killed after the start record of `pay 0`…; no retry can finish the operation: `pay …input";
    exhibit(memory, story, async |trial, is_wrong| {
        let bank = trial.provider("bank");
        let paying = |payees: [char; 4]| {
            app(trial, &bank, move |mut op, bank| async move {
                let item = |(payee, number)| {
                    let name = format!("pay {}", if is_wrong { number } else { payee });
                    (EffectName::<String>::from(name).input(&payee), payee)
                };
                let (items, bank): (Vec<_>, _) = (payees.into_iter().zip('0'..).map(item).collect(), &bank);
                op.effects(items, A_DAY, 2, |payee, key| async move { Ok(bank.call(key, payee).await?) })
                    .await?;
                end(op, 201).await
            })
        };
        trial.send_once(&paying(['a', 'b', 'c', 'd']), &request("{}")).await;
        assert_eq!(trial.send(&paying(['d', 'c', 'b', 'a']), &request("{}")).await.status(), 201);
        assert_eq!(bank.ledger().len(), 4);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_price_that_each_run_reads_again() {
    let story = r#"killed after the call…another input under the same key: "5 EUR", then "6 EUR""#;
    exhibit(memory, story, async |trial, is_wrong| {
        let bank = trial.provider("bank");
        let at = |price: u32| {
            app(trial, &bank, move |mut op, bank| async move {
                let price = if is_wrong { price } else { op.record("price", price).await? };
                pay(&mut op, "charge", &bank, &format!("{price} EUR")).await?;
                end(op, 201).await
            })
        };
        trial.send_once(&at(5), &request("{}")).await;
        assert_eq!(trial.send(&at(6), &request("{}")).await.status(), 201);
        assert_eq!(bank.ledger().len(), 1);
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_branch_on_what_the_webhook_of_the_provider_changes() {
    let story = r#"killed after the call bank("5 EUR"); no retry can finish the operation: …was skipped"#;
    exhibit(memory, story, async |trial, is_wrong| {
        let state = (trial.provider("bank"), Arc::new(AtomicBool::new(false)));
        let app = app(trial, &state, move |mut op, (bank, is_paid)| async move {
            let is_paid = is_paid.load(SeqCst);
            let is_paid = if is_wrong { is_paid } else { op.record("paid", is_paid).await? };
            if is_paid { end(op, 422).await } else { charge(op, bank).await }
        });
        trial.send_once(&app, &request("{}")).await;
        state.1.store(!state.0.ledger().is_empty(), SeqCst);
        pays_once(trial, &app).await
    })
    .await;
}

/// A bank without keys, and a worker that asks it for the key with this prefix.
fn old_bank(trial: &Trial<MemoryHarness>, prefix: &'static str) -> Provider {
    let bank = trial.provider("bank").without_keys();
    let asked = bank.clone();
    trial.worker(Worker::new(&trial.harness().store()).reconcile(EffectName::new("charge"), move |open| {
        let found = asked.find(format!("{prefix}{}", open.case.provider_key));
        async { Ok(found.map_or(Finding::DidNotHappen, Finding::Happened)) }
    }));
    bank
}

#[tokio::test]
async fn a_keyed_effect_for_a_provider_without_keys() {
    let story = "killed after the call…twice: it has no keys, so the effect has to be `at_most_once`";
    exhibit(memory, story, async |trial, is_wrong| {
        let app = app(trial, &old_bank(trial, ""), move |mut op, bank| async move {
            let effect = if is_wrong { A_DAY } else { Effect::at_most_once() };
            op.effect("charge", effect, async |key| Ok(bank.call(key, "5 EUR").await?)).await?;
            end(op, 201).await
        });
        pays_once(trial, &app).await
    })
    .await;
}

#[tokio::test]
async fn a_timeout_that_is_reported_as_not_done() {
    let story = r#"the reply to the call bank("5 EUR") was lost; …twice…reported as not done"#;
    exhibit(memory, story, async |trial, is_wrong| {
        let app = app(trial, &old_bank(trial, ""), move |mut op, bank| async move {
            op.effect("charge", Effect::at_most_once(), async |key| match bank.call(key, "5 EUR").await {
                Err(error) if is_wrong || error == ProviderError::Refused => Err(Fault::not_done(error)),
                other => Ok(other?),
            })
            .await?;
            end(op, 201).await
        });
        pays_once(trial, &app).await
    })
    .await;
}

#[tokio::test]
async fn a_look_up_that_asks_for_another_reference() {
    let story = "killed after the call…; the worker took over; …twice: reconciliation found that `charge` did not happen";
    exhibit(memory, story, async |trial, is_wrong| {
        let bank = old_bank(trial, if is_wrong { "order " } else { "" });
        let app = app(trial, &bank, async |mut op, bank| {
            op.effect("charge", Effect::at_most_once(), async |key| Ok(bank.call(key, "5 EUR").await?))
                .await?;
            end(op, 201).await
        });
        pays_once(trial, &app).await
    })
    .await;
}

#[tokio::test]
async fn a_timeout_that_is_recorded_as_a_declined_card() {
    let story = r#"the reply to the call bank("5 EUR") was lost; `charge` returned a value…rule 2"#;
    exhibit(memory, story, async |trial, is_wrong| {
        let bank = trial.provider("bank");
        let app = app(trial, &bank, move |mut op, bank| async move {
            let charge = op.effect("charge", A_DAY, async |key| {
                let charge = bank.call(key, "5 EUR").await;
                Ok(if is_wrong { charge.ok() } else { Some(charge?) })
            });
            let status = if charge.await?.is_some() { 201 } else { 402 };
            end(op, status).await
        });
        let status = trial.send(&app, &request("{}")).await.status();
        assert_eq!(bank.ledger().len(), usize::from(status == 201), "charged, and told {status}");
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_call_after_the_answer() {
    exhibit(memory, "killed after the commit of the response; …the payments", async |trial, is_wrong| {
        let app = app(trial, &trial.provider("bank"), move |op, bank| async move {
            if is_wrong {
                let answer = end(op, 201).await;
                bank.call("42/order-42", "5 EUR").await?;
                return answer;
            }
            charge(op, bank).await
        });
        pays_once(trial, &app).await
    })
    .await;
}

#[tokio::test]
async fn a_deploy_that_renames_an_effect() {
    let story = "killed after the start record of `charge`; no retry can finish the operation: …`charge`";
    exhibit(memory, story, async |trial, is_wrong| {
        let bank = trial.provider("bank");
        trial.send_once(&app(trial, &bank, charge), &request("{}")).await;
        let new = app(trial, &bank, move |mut op, bank| async move {
            pay(&mut op, if is_wrong { "payment" } else { "charge" }, &bank, "5 EUR").await?;
            end(op, 201).await
        });
        pays_once(trial, &new).await
    })
    .await;
}

#[tokio::test]
async fn a_deploy_that_changes_the_type_of_a_result() {
    let story = "killed after the result of `charge`; no retry can finish the operation: …`charge`";
    exhibit(memory, story, async |trial, is_wrong| {
        let bank = trial.provider("bank");
        trial.send_once(&app(trial, &bank, charge), &request("{}")).await;
        let new = app(trial, &bank, move |mut op, bank| async move {
            if is_wrong {
                op.effect("charge", A_DAY, async |key| Ok((bank.call(key, "5 EUR").await?, 5))).await?;
            } else {
                op.effect("charge", A_DAY, async |key| Ok(Some(bank.call(key, "5 EUR").await?))).await?;
            }
            end(op, 201).await
        });
        pays_once(trial, &new).await
    })
    .await;
}

#[tokio::test]
async fn a_repeat_beside_two_equal_refunds_of_an_order_with_a_random_id() {
    for repeated in ["refund 2", "fee"] {
        exhibit(memory, "…twice: the second call had another key", async |trial, is_wrong| {
            let order = OperationId::random();
            let app = app(trial, &trial.provider("bank"), move |mut op, bank| async move {
                for (name, cents) in [("refund 1", 500), ("refund 2", 500), ("fee", 30)] {
                    op.effect(name, A_DAY, async |key| {
                        let has_new_key = is_wrong && name == repeated;
                        let key = if has_new_key { OperationId::random().to_string() } else { key.hex() };
                        Ok(bank.call(key, format!("{cents} for {order}")).await?)
                    })
                    .await?;
                }
                end(op, 201).await
            });
            assert_eq!(trial.send(&app, &request("{}")).await.status(), 201);
            Ok(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_second_refund_of_an_order_with_a_random_id_after_an_equal_one() {
    exhibit(memory, "…twice: the second call had another key", async |trial, is_wrong| {
        let order = OperationId::random();
        let refund = |has_new_key: bool| {
            app(trial, &trial.provider("bank"), move |mut op, bank| async move {
                op.effect("refund", A_DAY, async |key| {
                    let key = if has_new_key { OperationId::random().to_string() } else { key.hex() };
                    Ok(bank.call(key, format!("500 for {order}")).await?)
                })
                .await?;
                end(op, 201).await
            })
        };
        let mut first = request("{}");
        first.headers_mut().insert("idempotency-key", "first-refund".parse()?);
        assert_eq!(tower::ServiceExt::oneshot(refund(false), first).await?.status(), 201);
        assert_eq!(trial.send(&refund(is_wrong), &request("{}")).await.status(), 201);
        Ok(())
    })
    .await;
}
