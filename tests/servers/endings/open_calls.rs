//! Nothing ends, and nothing else pays, while a call is open.

use idem::{Effect, Engine, Job, Operation, error::ErrorKind, outbox::Message};
use idem_test_kit::{Mood, OperationTx as _, on_both, shop::KEYED};

use crate::shop::{Shop, Store, Through};

on_both! {
    no_status_ends_a_request_over_an_open_call,
    a_job_does_not_end_as_not_paid_over_its_charge,
    no_step_and_no_recorded_value_keeps_an_open_call_as_not_paid,
    no_second_provider_is_called_after_an_unknown_outcome,
    a_second_provider_is_called_after_a_refusal_or_a_void,
}

async fn no_status_ends_a_request_over_an_open_call<S: Store>() {
    for &through in S::WAYS {
        for (effect, failed) in [(KEYED, 202), (KEYED, 402), (Effect::at_most_once(), 201)] {
            let shop = Shop::<S>::open(async move |mut op, shop| {
                let is_paid = shop.call(&mut op, "charge", effect).await.is_ok();
                shop.book(op, through, if is_paid { 201 } else { failed }).await
            })
            .await;
            shop.set_mood(Mood::HidesPayment);
            assert_eq!((shop.send().await, shop.debits().await), (None, 0), "{through:?} {failed}");
            shop.shows(&["`charge`", "return this error", "only a call that moves no money"]).await;

            shop.set_mood(Mood::Pays);
            shop.work().await;
            assert_eq!(shop.state().await, if effect == KEYED { "201" } else { "in doubt" });
            assert_eq!(shop.bank.ledger(), ["charge"]);
        }
    }
}

async fn a_job_does_not_end_as_not_paid_over_its_charge<S: Store>() {
    let shop = Shop::<S>::open(async |op, shop| shop.book(op, Through::Operation, 200).await).await;
    let own = shop.clone();
    let job = Job::new(&Engine::new(shop.store.clone()), "renew", async move |mut op: Operation, (): ()| {
        let is_paid = own.call(&mut op, "charge", KEYED).await.is_ok();
        Ok(own.store.begin(op).await?.finish(is_paid).await?)
    });
    shop.set_mood(Mood::HidesPayment);
    job.run(1, ()).await.unwrap_err();
    shop.set_mood(Mood::Pays);
    assert!(job.run(1, ()).await.unwrap());
    assert_eq!(shop.bank.ledger(), ["charge"]);
}

async fn no_step_and_no_recorded_value_keeps_an_open_call_as_not_paid<S: Store>() {
    for is_step in [true, false] {
        let shop = Shop::<S>::open(async move |mut op, shop| {
            let is_paid = shop.call(&mut op, "charge", KEYED).await.is_ok();
            let is_paid = if is_step {
                shop.store.emit_in_step(&mut op, "book", Message::json("booked", &is_paid)?, is_paid).await?
            } else {
                op.record("is paid", is_paid).await?
            };
            shop.book(op, Through::Operation, if is_paid { 201 } else { 402 }).await
        })
        .await;
        shop.set_mood(Mood::HidesPayment);
        assert_eq!(shop.send().await, None);
        shop.set_mood(Mood::Pays);
        assert_eq!((shop.send().await, shop.bank.ledger().len()), (Some(201), 1), "a step: {is_step}");
        let messages = shop.store.numbers("SELECT count(*) FROM idempotency_key_outbox").await;
        assert_eq!(messages, [i64::from(is_step)]);
    }
}

async fn no_second_provider_is_called_after_an_unknown_outcome<S: Store>() {
    for is_batch in [false, true] {
        let shop = Shop::<S>::open(async move |mut op, shop| {
            if shop.call(&mut op, "first", KEYED).await.is_err() {
                shop.set_mood(Mood::Pays);
                if is_batch {
                    let pay = async |(), key: idem::engine::ProviderKey| {
                        shop.bank.pay(key.hex(), "second".to_owned()).await
                    };
                    op.effects([("second", ())], KEYED, 1, pay).await?;
                } else {
                    shop.call(&mut op, "second", KEYED).await?;
                }
            }
            shop.book(op, Through::Transaction, 201).await
        })
        .await;
        shop.set_mood(Mood::HidesPayment);
        assert_eq!(shop.send().await, None);
        shop.shows(&["void a call before a fallback"]).await;
        assert_eq!(shop.send().await, Some(201));
        assert_eq!((shop.bank.ledger(), shop.debits().await), (vec!["first".to_owned()], 1));
    }
}

async fn a_second_provider_is_called_after_a_refusal_or_a_void<S: Store>() {
    for mood in [Mood::Refuses, Mood::HidesPayment] {
        let shop = Shop::<S>::open(async |mut op, shop| {
            if let Err(error) = shop.call(&mut op, "first", KEYED).await {
                if error.kind() == ErrorKind::EffectUnknown {
                    op.void("first", async |key| Ok(shop.bank.books().paid.remove(&key.hex()))).await?;
                }
                shop.set_mood(Mood::Pays);
                shop.call(&mut op, "second", KEYED).await?;
            }
            shop.book(op, Through::Transaction, 201).await
        })
        .await;
        shop.set_mood(mood);
        assert_eq!((shop.send().await, shop.bank.ledger()), (Some(201), vec!["second".to_owned()]));
    }
}
