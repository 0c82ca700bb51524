//! A handler that charges, finds its seat taken in `begin`, rolls back and refunds.

use idem::{
    Operation, Policy, StoredResponse,
    admin::{self, Decided, Decision},
};
use idem_test_kit::{Mood, OperationTx as _, on_both, shop::KEYED};

use crate::shop::{Handled, Shop, Store, Through};

on_both! {
    a_refund_after_a_rollback_is_finished_while_the_seat_stays_taken,
    nothing_commits_if_the_seat_has_come_free_during_the_refund,
    a_blocked_refund_is_ended_by_hand_without_a_further_call,
}

async fn buy<S: Store>(mut op: Operation, shop: Shop<S>, through: Through) -> Handled {
    shop.call(&mut op, "charge", KEYED).await?;
    let mut op = shop.store.begin(op).await?.rollback().await;
    if !shop.refuses() {
        return shop.book(op, through, 201).await;
    }
    // Only the first call of the refund times out.
    let is_first = shop.bank.books().calls == 1;
    shop.set_mood(if is_first { Mood::HidesPayment } else { Mood::Pays });
    shop.call(&mut op, "refund", KEYED).await?;
    shop.book(op, Through::Operation, 409).await
}

async fn with_open_refund<S: Store>(through: Through) -> Shop<S> {
    let shop = Shop::<S>::open(move |op, shop| buy(op, shop, through)).await;
    shop.set_refuses(true).await;
    assert_eq!(shop.send().await, None);
    shop
}

async fn a_refund_after_a_rollback_is_finished_while_the_seat_stays_taken<S: Store>() {
    let shop = with_open_refund::<S>(Through::Transaction).await;
    shop.work().await;
    assert_eq!((shop.state().await, shop.bank.ledger().join(" ")), ("409".into(), "charge refund".into()));
}

async fn nothing_commits_if_the_seat_has_come_free_during_the_refund<S: Store>() {
    for &through in S::WAYS {
        let shop = with_open_refund::<S>(through).await;
        shop.set_refuses(false).await;
        shop.work().await;
        assert_eq!((shop.state().await, shop.debits().await), ("blocked".to_owned(), 0), "{through:?}");
        shop.shows(&["`refund`", "in a step"]).await;
    }
}

/// The changelog's step for a request that stays blocked.
async fn a_blocked_refund_is_ended_by_hand_without_a_further_call<S: Store>() {
    let shop = with_open_refund::<S>(Through::Transaction).await;
    shop.set_refuses(false).await;
    shop.work().await;
    let decided = Decided::new("operator", "the provider has the refund").unwrap();
    admin::stop(&shop.store, &shop.record().await, &decided).await.unwrap();
    shop.set_refuses(true).await;
    shop.work().await;
    let answer = Decision::Complete(StoredResponse::new(409, "refunded").unwrap());
    shop.store.resolve(&shop.record().await, &answer, &decided, Policy::RETENTION).await.unwrap();
    assert_eq!(shop.send().await, Some(409));
    assert_eq!(shop.bank.books().calls, 2);
}
