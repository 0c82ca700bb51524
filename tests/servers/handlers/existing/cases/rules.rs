//! A test for each rule of the recipe.

use std::time::Duration;

use async_trait::async_trait;
use axum::Router;
use futures_util::future::join_all;
use idem::{
    Engine, Idempotency, KeyStore as _, Operation, Policy, Problem, Scope,
    admin::Admin,
    engine::data_layer::{MUST_FINISH, write_once},
    error::StoreError,
    store::{Claim, RecoveryPoint, Repeat},
};
use idem_test_helpers::{Hook, Hooked};

use super::{
    HOLD, Store,
    mishaps::Mishap,
    rig::{DAY, FILL_CART, Rig, checkout, post, refund, restock, router, send},
};

const PAST_DEADLINE: Duration = HOLD.saturating_mul(2);

/// Each rerun finds the cart empty, and the last unit gone.
#[tokio::test]
async fn a_retry_gets_the_last_unit_that_its_own_run_has_taken() {
    for write in ["reserve", "book"] {
        for side in ["before", "after"] {
            for mishap in [Mishap::Error, Mishap::Panic] {
                let rig = Rig::new().await;
                rig.plan(&format!("{side} {write}"), mishap);
                rig.send(checkout()).await;
                assert_eq!(
                    rig.send(checkout()).await,
                    (201, rig.tables.order_json().await),
                    "{side} {write}"
                );
                assert_eq!(rig.books().await, (vec![500], 1, 0), "{side} {write}");
            }
        }
    }
}

#[tokio::test]
async fn concurrent_customers_and_their_duplicates_buy_only_what_is_in_stock() {
    let rig = Rig::new().await;
    rig.tables.run("UPDATE stock SET units = 5").await;
    for account in 0..8 {
        rig.tables.run(&format!("INSERT INTO carts VALUES ({account}, 'a book')")).await;
    }
    let buy = async |account: usize| loop {
        let (status, body) = rig.send(post("/orders", &format!("customer {account}"), "order", "{}")).await;
        if status != 503 && !body.contains("in-progress") {
            return status;
        }
    };
    let statuses = join_all((0..16).map(|request| buy(request % 8))).await;
    let (first, duplicates) = statuses.split_at(8);
    assert_eq!(first, duplicates);
    let count = |status| first.iter().filter(|it| **it == status).count();
    assert_eq!((count(201), count(422)), (5, 3));
    assert_eq!(rig.books().await, (vec![500; 5], 5, 0));
}

#[tokio::test]
async fn after_an_error_of_the_data_layer_the_client_is_not_told_that_nothing_was_done() {
    let rig = Rig::new().await;
    rig.hide_commit_of("restock");
    assert!(rig.send(restock()).await.1.contains("outcome-unknown"));
    assert_eq!(rig.send(restock()).await, (200, "11".to_owned()));
    assert_eq!(rig.books().await, (vec![], 0, 11));
}

#[tokio::test]
async fn a_key_that_comes_again_after_its_retention_is_a_new_order() {
    let rig = Rig::new().await;
    rig.tables.run("UPDATE stock SET units = 5").await;
    let first = rig.send(checkout()).await;
    rig.elapse(31 * DAY).await;
    rig.bank.forget_keys();
    rig.tables.run(FILL_CART).await;
    let second = rig.send(checkout()).await;
    assert!((first.0, second.0) == (201, 201) && first != second, "{first:?} {second:?}");
    assert_eq!(rig.books().await, (vec![500, 500], 2, 3));
}

#[tokio::test]
async fn two_partial_refunds_are_both_booked_and_a_third_is_too_much() {
    let rig = Rig::new().await;
    rig.tables.add_order().await;
    rig.hide_commit_of("book_refund");
    assert_eq!(rig.send(refund("first", 200)).await.0, 503);
    assert_eq!(rig.send(refund("second", 200)).await.0, 201);
    assert_eq!(rig.send(refund("third", 200)).await.0, 422);
    rig.work().await;
    assert_eq!(rig.send(refund("first", 200)).await.0, 201);
    assert_eq!(rig.books().await.0, [-200, -200]);
    assert_eq!(rig.tables.refunds().await, (2, 100));
}

#[tokio::test]
async fn a_declined_refund_stays_refundable() {
    let rig = Rig::new().await;
    rig.tables.add_order().await;
    rig.plan("before refund", Mishap::Refusal);
    rig.hide_commit_of("release_refund");
    assert_eq!(rig.send(refund("first", 200)).await.0, 503);
    assert_eq!(rig.send(refund("first", 200)).await.0, 402);
    assert_eq!(rig.books().await.0, [0_i64; 0]);
    assert_eq!(rig.tables.refunds().await, (0, 500));
}

#[tokio::test]
async fn a_stale_owner_takes_nothing_after_its_successor_has_refused() {
    let rig = Rig::new().await;
    rig.tables.run("UPDATE stock SET units = 0").await;
    let stalled = rig.stall("before reserve");
    let stale = tokio::spawn(send(rig.router(), checkout()));
    stalled.wait().await;
    assert!(rig.take_over(checkout()).await.1.contains("Sold out"));

    rig.tables.run("UPDATE stock SET units = 1").await;
    stalled.wait().await;
    assert!(stale.await.unwrap().1.contains("in-progress"), "it has lost its claim");
    assert_eq!(rig.books().await, (vec![], 0, 1));
}

#[tokio::test]
async fn a_refusal_after_the_charge_is_not_stored() {
    let rig = Rig::new().await;
    rig.plan("before book", Mishap::Refusal);
    assert_eq!(rig.send(checkout()).await.0, 503);
    assert_eq!(rig.books().await, (vec![500], 0, 0));

    // That is also after the window of a keyed write.
    rig.elapse(8 * DAY).await;
    rig.work().await;
    assert_eq!(rig.books().await, (vec![500], 1, 0));
}

#[tokio::test]
async fn the_worker_finishes_a_reservation_whose_client_has_left() {
    let rig = Rig::new().await;
    rig.hide_commit_of("reserve");
    assert_eq!(rig.send(checkout()).await.0, 503);
    assert_eq!(rig.books().await, (vec![], 0, 0));
    rig.work().await;
    assert_eq!(rig.books().await, (vec![500], 1, 0));
}

#[tokio::test]
async fn after_its_deadline_a_reservation_is_released_and_not_charged() {
    let rig = Rig::new().await;
    rig.hide_commit_of("reserve");
    assert_eq!(rig.send(checkout()).await.0, 503);
    rig.elapse(3 * DAY).await;
    rig.work().await;
    assert_eq!(rig.books().await, (vec![], 0, 1));
    assert_eq!(rig.send(checkout()).await.0, 402);
}

#[tokio::test]
async fn a_charge_that_may_have_happened_keeps_its_unit_and_is_booked_after_the_deadline() {
    let rig = Rig::new().await;
    rig.plan("after charge", Mishap::Error);
    assert_eq!(rig.send(checkout()).await.0, 503);
    assert_eq!(rig.books().await, (vec![500], 0, 0));
    rig.elapse(PAST_DEADLINE).await;
    rig.work().await;
    assert_eq!(rig.books().await, (vec![500], 1, 0));
}

#[tokio::test]
async fn a_decline_gives_the_unit_back_once() {
    let rig = Rig::new().await;
    rig.plan("before charge", Mishap::Refusal);
    rig.hide_commit_of("release");
    assert_eq!(rig.send(checkout()).await.0, 503);
    rig.work().await;
    assert_eq!(rig.send(checkout()).await.0, 402);
    assert_eq!(rig.books().await, (vec![], 0, 1));
}

/// Loses each write that does not wait for the disk, as a power failure may.
#[derive(Debug)]
struct LosesUnsynced(Store);

#[async_trait]
impl Hook for LosesUnsynced {
    fn store(&self) -> &dyn Admin {
        &self.0
    }

    async fn checkpoint(
        &self,
        claim: &Claim,
        point: &RecoveryPoint,
        repeat: Repeat,
    ) -> Result<(), StoreError> {
        if point.needs_sync() { self.0.checkpoint(claim, point, repeat).await } else { Ok(()) }
    }
}

#[tokio::test]
async fn a_released_unit_is_not_charged_after_a_power_failure_of_the_store() {
    let rig = Rig::new().await;
    rig.plan("after reserve", Mishap::Delay(PAST_DEADLINE));
    let released = rig.stall("after release");
    let engine = Engine::new(Hooked(LosesUnsynced(rig.app.store.clone())));
    tokio::spawn(send(router(engine, &rig.app), checkout()));
    released.wait().await;
    assert_eq!(rig.take_over(checkout()).await.0, 402);
    assert_eq!(rig.books().await, (vec![], 0, 1));
}

#[tokio::test]
async fn a_keyed_write_is_refused_if_its_window_is_longer_than_the_retention() {
    let rig = Rig::new().await;
    let app = rig.app.clone();
    let handler = async move |mut op: Operation| {
        let write = |id| app.repository.restock(id, "a book", 10);
        write_once(&mut op, "restock", MUST_FINISH, &*app.repository, write).await?.unwrap();
        Ok::<_, Problem>(())
    };
    let shop = |days: u32| {
        let idem = Idempotency::new(Engine::new(rig.app.store.clone()), move |_| Scope::new(days).ok());
        let idem = idem.never_finished().policy(Policy::default().retention(DAY * days));
        Router::new().route("/stock", axum::routing::post(idem.resumable(handler.clone())))
    };
    assert!(send(shop(1), restock()).await.1.contains("misconfigured"));
    assert_eq!(rig.books().await, (vec![], 0, 1));
    assert_eq!(send(shop(7), restock()).await.0, 200);
    assert_eq!(rig.books().await, (vec![], 0, 11));
}
