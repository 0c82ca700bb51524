//! The worker's limits end the calls of an effect, and neither they nor a status end its deadline.

use std::time::Duration;

use idem::{
    Effect, Error, Fault, Operation, StoredResponse,
    admin::{self, Decided},
    error::ErrorKind,
};
use idem_test_kit::{Mood, on_both, shop::KEYED};

use crate::shop::{DELIVER, Handled, Shop, Store, Through};

on_both! {
    five_findings_end_the_calls_and_not_the_deadline,
    max_age_ends_the_calls_and_not_the_deadline,
    a_redirect_after_a_charge_does_not_end_the_deadline,
    without_a_charge_a_refused_call_may_be_shown,
    a_fallback_that_records_a_value_ends_the_request,
    an_operator_may_allow_further_calls_or_end_the_deadline,
    without_a_deadline_five_findings_stop_the_operation,
}

const HOUR: Duration = Duration::from_hours(1);
const DEADLINE: Duration = Duration::from_hours(48);

/// How the courier fails.
#[derive(Clone, Copy)]
enum Outage {
    RefusesConnections,
    /// Its search still works.
    FailsWrites,
}

async fn deliver<S: Store>(op: &mut Operation, shop: &Shop<S>, outage: Outage) -> Result<bool, Error> {
    op.effect(DELIVER.give_up_after(DEADLINE, &false), Effect::at_most_once(), async |key| {
        match (shop.courier.pay(key.hex(), String::new()).await, outage) {
            (Err(_), Outage::FailsWrites) => Err(Fault::unknown("503")),
            (called, _) => called.map(|()| true),
        }
    })
    .await
}

fn redirect() -> Handled {
    Ok(StoredResponse::new(303, "")?.header("location", "/cart").into())
}

/// Charges, and refunds if the delivery is given up.
async fn paid_order<S: Store>(outage: Outage, redirects: bool) -> Shop<S> {
    Shop::<S>::open(async move |mut op, shop| {
        shop.call(&mut op, "charge", KEYED).await?;
        let is_delivered = match deliver(&mut op, &shop, outage).await {
            Err(_) if redirects => return redirect(),
            delivered => delivered?,
        };
        if !is_delivered {
            shop.call(&mut op, "refund", KEYED).await?;
        }
        shop.book(op, Through::Operation, if is_delivered { 201 } else { 410 }).await
    })
    .await
}

/// Each finding and each call takes a pass, and the longest pause is an hour.
async fn use_up_findings<S: Store>(shop: &Shop<S>) {
    assert_eq!(shop.send().await, None);
    for _ in 0..14 {
        shop.work_after(HOUR + HOUR / 10).await;
    }
    assert_eq!(shop.courier.books().calls, 5);
}

async fn five_findings_end_the_calls_and_not_the_deadline<S: Store>() {
    for redirects in [false, true] {
        let shop = paid_order::<S>(Outage::FailsWrites, redirects).await;
        use_up_findings(&shop).await;
        shop.work_after(HOUR * 24).await;
        assert_eq!(shop.state().await, "blocked");
        shop.shows(&["until `give_up_after` ends the effect"]).await;
        shop.work_after(HOUR * 10).await;
        assert_eq!((&*shop.state().await, shop.courier.books().calls), ("410", 5));
        assert_eq!(shop.bank.ledger(), ["charge", "refund"]);
    }
}

async fn max_age_ends_the_calls_and_not_the_deadline<S: Store>() {
    for redirects in [false, true] {
        let shop = Shop::<S>::open(async move |mut op, shop| {
            shop.step(&mut op, "reserve").await?;
            let is_delivered = match deliver(&mut op, &shop, Outage::RefusesConnections).await {
                Err(error) if redirects && error.kind() != ErrorKind::EffectNotDone => return redirect(),
                delivered => delivered?,
            };
            shop.book(op, Through::Operation, if is_delivered { 201 } else { 410 }).await
        })
        .await;
        assert_eq!(shop.send().await, None);
        shop.work_after(HOUR * 23).await;
        shop.courier.books().mood = Mood::Pays;
        shop.work_after(HOUR * 2).await;
        assert_eq!((&*shop.state().await, shop.courier.books().calls), ("blocked", 2));
        shop.work_after(HOUR * 24).await;
        assert_eq!((&*shop.state().await, shop.courier.books().calls), ("410", 2));
    }
}

async fn a_redirect_after_a_charge_does_not_end_the_deadline<S: Store>() {
    let shop = paid_order::<S>(Outage::RefusesConnections, true).await;
    assert_eq!(shop.send().await, None);
    shop.work_after(HOUR * 25).await;
    shop.shows(&["the account of Ann is closed"]).await;
    shop.work_after(HOUR * 24).await;
    assert_eq!(shop.send().await, Some(410));
    assert_eq!(shop.bank.ledger(), ["charge", "refund"]);
}

async fn without_a_charge_a_refused_call_may_be_shown<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        assert!(deliver(&mut op, &shop, Outage::RefusesConnections).await.is_err());
        redirect()
    })
    .await;
    assert_eq!(shop.send().await, Some(303));
}

async fn a_fallback_that_records_a_value_ends_the_request<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        shop.call(&mut op, "charge", KEYED).await?;
        assert!(deliver(&mut op, &shop, Outage::RefusesConnections).await.is_err());
        Ok(StoredResponse::json(201, &op.record("pickup code", 4711).await?)?.into())
    })
    .await;
    assert_eq!(shop.send().await, Some(201));
}

async fn an_operator_may_allow_further_calls_or_end_the_deadline<S: Store>() {
    let decided = Decided::new("operator", "the courier has written").unwrap();
    let shop = paid_order::<S>(Outage::FailsWrites, false).await;
    use_up_findings(&shop).await;
    shop.courier.books().mood = Mood::Pays;
    admin::retry(&shop.store, &shop.record().await, &decided).await.unwrap();
    shop.work().await;
    assert_eq!(shop.state().await, "201");

    let shop = paid_order::<S>(Outage::FailsWrites, false).await;
    use_up_findings(&shop).await;
    admin::stop(&shop.store, &shop.record().await, &decided).await.unwrap();
    shop.work_after(DEADLINE).await;
    assert_eq!((&*shop.state().await, shop.bank.ledger()), ("stopped", vec!["charge".to_owned()]));

    admin::retry(&shop.store, &shop.record().await, &decided).await.unwrap();
    shop.work().await;
    assert_eq!((&*shop.state().await, shop.courier.books().calls), ("410", 5));
}

async fn without_a_deadline_five_findings_stop_the_operation<S: Store>() {
    let shop = Shop::<S>::open(async |mut op, shop| {
        op.effect(DELIVER, Effect::at_most_once(), async |key| {
            drop(shop.courier.pay(key.hex(), String::new()).await);
            Err(Fault::unknown("503"))
        })
        .await?;
        shop.book(op, Through::Operation, 201).await
    })
    .await;
    use_up_findings(&shop).await;
    assert_eq!(shop.state().await, "stopped");
}
