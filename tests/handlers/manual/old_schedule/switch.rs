//! A copy of the schedule of 0.1.6 adopts `examples/subscriptions`, by the steps of the changelog.

use axum::Extension;
use idem::{BoxError, Operation};
use idem_test_kit::Mood::{HidesPayment, Pays};
use subscriptions::{
    app::{Account, App},
    renewal::{RENEWAL, Renewal, charge, renew},
    repair::repair,
    subscription::Due,
    wiring::wire,
};
use tower::ServiceExt as _;

use super::{
    released::Billing,
    shop::{DAY, HOUR, Recipe::Released, Shop},
};
use crate::rig::request;

/// Takes the place of `renew`. Only an operation of the old schedule has recorded a price.
async fn renew_after_the_switch(mut op: Operation, app: App, due: Due) -> Result<Renewal, BoxError> {
    match op.record("price", None::<i64>).await? {
        Some(cents) => charge(op, app, due, cents).await,
        None => renew(op, app, due).await,
    }
}

/// The last two statements only fit the table to the example's names.
const MIGRATION: &str = "
    ALTER TABLE subscriptions ADD charging boolean NOT NULL DEFAULT false;
    ALTER TABLE subscriptions ADD declines bigint NOT NULL DEFAULT 0;
    ALTER TABLE subscriptions ADD revivals bigint NOT NULL DEFAULT 0;
    ALTER TABLE subscriptions ADD account text NOT NULL DEFAULT 'sub';
    ALTER TABLE subscriptions RENAME attempt TO version";

async fn switch(shop: &mut Shop) -> App {
    shop.query(MIGRATION).await;
    let Billing { engine, store, provider, .. } = shop.billing.clone();
    let app = App { engine, store, provider };
    shop.deployed = RENEWAL.job(&app.engine, app.clone(), renew_after_the_switch);
    app
}

#[tokio::test]
async fn a_waiting_job_and_an_open_charge_are_booked_and_the_chain_goes_on() {
    for day_of_switch in [10, 20] {
        let mut shop = Shop::open(Released).await;
        shop.wait(day_of_switch * DAY, HidesPayment).await;
        switch(&mut shop).await;
        shop.wait((20 - day_of_switch) * DAY, HidesPayment).await;
        for (time, charges) in [(HOUR, 1), (31 * DAY, 2)] {
            shop.wait(time, Pays).await;
            assert_eq!(shop.charges_and_invoices().await, (charges, charges));
        }
    }
}

#[tokio::test]
async fn the_repair_restores_a_chain_that_an_old_move_has_ended() {
    let mut shop = Shop::open(Released).await;
    shop.move_renewal(0, 50).await.unwrap_err();
    shop.wait(21 * DAY, Pays).await;
    let app = switch(&mut shop).await;
    let left = repair(&app).await.unwrap();
    assert!(left.unclear.is_empty() && left.stopped.is_empty());
    shop.wait(HOUR, Pays).await;
    assert_eq!(shop.charges_and_invoices().await, (1, 1));
}

#[tokio::test]
async fn the_plain_job_does_not_book_a_charge_from_before_or_after_the_switch() {
    for day_of_switch in [10, 20] {
        let mut shop = Shop::open(Released).await;
        shop.wait(day_of_switch * DAY, HidesPayment).await;
        let app = switch(&mut shop).await;
        shop.wait((20 - day_of_switch) * DAY, HidesPayment).await;
        shop.deployed = RENEWAL.job(&app.engine, app.clone(), renew);
        shop.wait(HOUR, Pays).await;
        assert_eq!(shop.charges_and_invoices().await, (1, 0));
    }
}

#[tokio::test]
async fn a_change_while_an_old_charge_is_open_charges_twice() {
    let mut shop = Shop::open(Released).await;
    shop.wait(20 * DAY, HidesPayment).await;
    let (router, service) = wire(switch(&mut shop).await);
    service.without_worker().without_relay().start();
    let mut pay_now = request(r#"{"period": 1, "version": 0, "action": "pay_now"}"#);
    *pay_now.uri_mut() = "/subscription/changes".parse().unwrap();
    let router = router.layer(Extension(Account("sub".to_owned())));
    assert_eq!(router.oneshot(pay_now).await.unwrap().status(), 200);
    shop.wait(HOUR, Pays).await;
    assert_eq!(shop.charges_and_invoices().await, (2, 1));
}
