//! No refusal hides a charge, and the worker moves no money for a request that was refused before any had moved.

use std::time::Duration;

use axum::http::StatusCode;
use idem::{
    Effect, Operation, Reply, StoredResponse,
    admin::{self, Decided},
};
use idem_test_kit::{Mood, OperationTx as _, on_both, shop::KEYED};

use crate::shop::{Handled, Shop, Store, Through};

on_both! {
    a_refusal_after_a_repeatable_call_is_final,
    a_refusal_after_a_step_is_left_to_a_person,
    a_redirect_after_a_step_is_left_to_a_person,
    a_charge_is_booked_once_its_redirect_has_gone,
    a_refusal_after_a_failed_write_set_is_left_to_a_person,
    a_refusal_after_a_call_that_was_not_done_is_left_to_a_person,
    a_refusal_that_has_skipped_a_step_stays_blocked,
    a_charge_is_booked_once_its_refusal_has_gone,
    an_old_refusal_after_a_charge_is_left_to_a_person,
    a_refusal_with_its_transaction_is_final,
    a_429_for_complete_is_left_to_a_person,
    a_redirect_of_the_worker_before_any_step_is_left_to_a_person,
    an_old_redirect_after_a_charge_is_left_to_a_person,
    a_commit_that_has_failed_is_repeated,
}

/// Looks into the wallet in its transaction, which it drops in order to refuse.
async fn debit<S: Store>(op: Operation, shop: &Shop<S>) -> Handled {
    if shop.refuses() {
        drop(shop.store.begin(op).await?);
        return Ok(StoredResponse::new(402, "no funds")?.into());
    }
    shop.book(op, Through::Transaction, 201).await
}

/// Sends a request that is refused, fills the wallet, and lets the worker come.
async fn refuse_and_top_up<S: Store>(shop: &Shop<S>) -> Option<u16> {
    shop.set_refuses(true).await;
    let status = shop.send().await;
    shop.set_refuses(false).await;
    shop.set_mood(Mood::Pays);
    shop.work().await;
    status
}

async fn a_refusal_after_a_repeatable_call_is_final<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        op.effect("fraud score", Effect::repeatable(), async |_| Ok(7)).await?;
        debit(op, &shop).await
    })
    .await;
    assert_eq!((refuse_and_top_up(&shop).await, shop.debits().await), (Some(402), 0));
}

async fn a_refusal_after_a_step_is_left_to_a_person<S: Store>() {
    for is_retried_by_client in [true, false] {
        let shop = Shop::<S>::open(async |mut op, shop| {
            shop.step(&mut op, "note attempt").await?;
            debit(op, &shop).await
        })
        .await;
        assert_eq!((refuse_and_top_up(&shop).await, shop.debits().await), (None, 0));
        assert_eq!(shop.state().await, "stopped");
        shop.shows(&["refuse with `tx.complete`", "`idem retry` would carry the request out"]).await;

        if is_retried_by_client {
            shop.send().await;
        } else {
            let decided = Decided::new("operator", "the customer still wants it").unwrap();
            admin::retry(&shop.store, &shop.record().await, &decided).await.unwrap();
            shop.work().await;
        }
        assert_eq!((shop.state().await, shop.debits().await), ("201".to_owned(), 1));
    }
}

/// Like [`debit`], but sends the customer back to the cart.
async fn debit_or_redirect<S: Store>(op: Operation, shop: &Shop<S>) -> Handled {
    if shop.refuses() {
        drop(shop.store.begin(op).await?);
        return Ok(StoredResponse::new(303, "")?.header("location", "/cart").into());
    }
    shop.book(op, Through::Transaction, 201).await
}

async fn a_redirect_after_a_step_is_left_to_a_person<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        shop.step(&mut op, "note attempt").await?;
        debit_or_redirect(op, &shop).await
    })
    .await;
    assert_eq!((refuse_and_top_up(&shop).await, shop.debits().await), (None, 0));
    assert_eq!(shop.state().await, "stopped");

    // The way out for a handler that had forgotten its commit.
    shop.shows(&["forgotten", "`idem retry` would carry the request out"]).await;
    let decided = Decided::new("operator", "the handler is corrected").unwrap();
    admin::retry(&shop.store, &shop.record().await, &decided).await.unwrap();
    shop.work().await;
    assert_eq!((shop.state().await, shop.debits().await), ("201".to_owned(), 1));
}

async fn a_charge_is_booked_once_its_redirect_has_gone<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        shop.call(&mut op, "charge", KEYED).await?;
        debit_or_redirect(op, &shop).await
    })
    .await;
    assert_eq!((refuse_and_top_up(&shop).await, shop.debits().await), (None, 1));
}

async fn a_refusal_after_a_failed_write_set_is_left_to_a_person<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        op.effect("fraud score", Effect::repeatable(), async |_| Ok(7)).await?;
        let booked = shop.book(op, Through::WriteSet, 201).await;
        Ok(booked.unwrap_or(StoredResponse::new(402, "no funds")?.into()))
    })
    .await;
    assert_eq!((refuse_and_top_up(&shop).await, shop.debits().await), (None, 0));
    assert_eq!(shop.state().await, "stopped");
}

async fn a_refusal_after_a_call_that_was_not_done_is_left_to_a_person<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        shop.step(&mut op, "reserve").await?;
        drop(shop.call(&mut op, "charge", KEYED).await);
        debit(op, &shop).await
    })
    .await;
    shop.set_mood(Mood::Refuses);
    assert_eq!((refuse_and_top_up(&shop).await, shop.bank.ledger().len()), (None, 0));
    assert_eq!(shop.state().await, "stopped");
}

async fn a_refusal_that_has_skipped_a_step_stays_blocked<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        shop.step(&mut op, "reserve").await?;
        if !shop.refuses() {
            shop.call(&mut op, "charge", KEYED).await?;
        }
        debit(op, &shop).await
    })
    .await;
    shop.set_mood(Mood::HidesPayment);
    assert_eq!(shop.send().await, None);
    shop.set_mood(Mood::Pays);
    shop.set_wallet_away(true).await;
    assert_eq!(shop.send().await, None, "the charge has its result, and no row");
    shop.set_wallet_away(false).await;

    shop.set_refuses(true).await;
    assert_eq!((shop.send().await, &*shop.state().await), (None, "blocked"));
    shop.shows(&["`charge`", "was skipped"]).await;
    shop.set_refuses(false).await;
    shop.work().await;
    assert_eq!((shop.state().await, shop.debits().await), ("201".to_owned(), 1));
}

async fn charge_and_debit<S: Store>(mut op: Operation, shop: Shop<S>) -> Handled {
    shop.call(&mut op, "charge", KEYED).await?;
    debit(op, &shop).await
}

async fn a_charge_is_booked_once_its_refusal_has_gone<S: Store>() {
    let shop = Shop::<S>::open(charge_and_debit).await;
    shop.set_refuses(true).await;
    assert_eq!((shop.send().await, &*shop.state().await), (None, "blocked"));
    shop.shows(&["After a decline, refuse before `begin`", "decide in a step that returns a value"]).await;
    shop.set_refuses(false).await;
    shop.work_after(Duration::from_hours(9 * 24)).await;
    assert_eq!((shop.state().await, shop.debits().await), ("201".to_owned(), 1));
}

async fn an_old_refusal_after_a_charge_is_left_to_a_person<S: Store>() {
    let shop = Shop::<S>::open(charge_and_debit).await;
    shop.set_refuses(true).await;
    shop.send().await;
    shop.work_after(Duration::from_hours(23)).await;
    assert_eq!(shop.state().await, "blocked");
    shop.work_after(Duration::from_hours(2)).await;
    shop.set_refuses(false).await;
    shop.work().await;
    assert_eq!((shop.state().await, shop.debits().await), ("stopped".to_owned(), 0));
    shop.shows(&["`Worker::max_age`", "money may have moved"]).await;
}

async fn a_refusal_with_its_transaction_is_final<S: Store>() {
    for has_rolled_back in [false, true] {
        let shop = Shop::<S>::open(async move |mut op, shop| {
            shop.step(&mut op, "reserve").await?;
            shop.call(&mut op, "declined", KEYED).await?;
            let (tx, refusal) = (shop.store.begin(op).await?, StoredResponse::new(402, "declined")?);
            let completed = if has_rolled_back {
                tx.rollback().await.complete(refusal).await?
            } else {
                tx.complete(refusal).await?
            };
            Ok(completed.into())
        })
        .await;
        assert_eq!(shop.send().await, Some(402));
    }
}

async fn a_429_for_complete_is_left_to_a_person<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        shop.step(&mut op, "note attempt").await?;
        if shop.refuses() {
            let _: Reply = op.complete((StatusCode::TOO_MANY_REQUESTS, "your daily limit")).await?;
            unreachable!("`complete` rejects that status");
        }
        shop.book(op, Through::Transaction, 201).await
    })
    .await;
    assert_eq!((refuse_and_top_up(&shop).await, shop.debits().await), (None, 0));
    assert_eq!(shop.state().await, "stopped");
    shop.shows(&["429", "`idem retry` would carry the request out"]).await;
}

async fn a_redirect_of_the_worker_before_any_step_is_left_to_a_person<S: Store>() {
    let shop = Shop::<S>::open(async |op, shop| debit_or_redirect(op, &shop).await).await;
    shop.abandon().await;
    shop.set_refuses(true).await;
    shop.work().await;
    shop.set_refuses(false).await;
    shop.work_after(Duration::from_hours(20)).await;
    assert_eq!((shop.state().await, shop.debits().await), ("stopped".to_owned(), 0));
}

async fn an_old_redirect_after_a_charge_is_left_to_a_person<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        shop.call(&mut op, "charge", KEYED).await?;
        debit_or_redirect(op, &shop).await
    })
    .await;
    shop.set_refuses(true).await;
    shop.send().await;
    shop.work_after(Duration::from_hours(25)).await;
    shop.set_refuses(false).await;
    shop.work().await;
    assert_eq!((shop.state().await, shop.debits().await), ("stopped".to_owned(), 0));
}

async fn a_commit_that_has_failed_is_repeated<S: Store>() {
    for through in S::WAYS.iter().copied().filter(|it| *it != Through::Operation) {
        let shop = Shop::<S>::open(async move |mut op, shop| {
            shop.step(&mut op, "note attempt").await?;
            shop.book(op, through, 201).await
        })
        .await;
        shop.set_wallet_away(true).await;
        assert_eq!(shop.send().await, None);
        shop.work().await;
        shop.set_wallet_away(false).await;
        shop.work().await;
        assert_eq!((shop.state().await, shop.debits().await), ("201".to_owned(), 1), "{through:?}");
    }
}
