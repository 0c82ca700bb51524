//! Customers subscribe, move, pause, revive and pay early.

use std::assert_matches;

use idem_test_support::rounds;

use super::customer::{Customer, move_to_day};
use super::shop::{A_MONTH, A_WHILE, Shop, days, elapse, execute, open_routes, run_due_work};

#[tokio::test]
async fn two_tabs_make_one_subscription() {
    let shop = Shop::open().await;
    let bob = Customer::new(&open_routes(&shop.app), "bob");
    let statuses = tokio::join!(bob.subscribe(), bob.subscribe());
    assert_matches!(statuses, (201, 409) | (409, 201));
    shop.wait(A_WHILE).await;
    assert_eq!(shop.paid().await, [1]);
}

#[tokio::test]
async fn another_account_sees_and_changes_nothing() {
    let shop = Shop::open().await;
    let seen = shop.ann.look().await;
    let bob = Customer::new(&open_routes(&shop.app), "bob");
    assert_eq!(bob.look().await["status"], 404);
    assert_eq!(bob.pause().await, 404);
    assert_eq!(bob.change_as_seen(&seen, "pay_now").await, 409);
    assert_eq!(shop.ann.look().await, seen);
}

#[tokio::test]
async fn a_moved_renewal_runs_only_at_its_new_time() {
    for day in [5, 50] {
        let shop = Shop::open().await;
        assert_eq!(shop.ann.change(move_to_day(day)).await, 200);
        shop.wait(days(day - 1)).await;
        assert!(shop.paid().await.is_empty());
        for time in [days(1), days(20)] {
            shop.wait(time).await;
            assert_eq!(shop.paid().await, [1]);
        }
    }
}

#[tokio::test]
async fn a_refused_or_failed_move_keeps_the_renewal() {
    let shop = Shop::open().await;
    assert_eq!(shop.ann.change(move_to_day(71)).await, 400);
    execute(&shop.app.store, "ALTER TABLE idempotency_key_outbox RENAME TO away").await;
    assert!(shop.ann.change(move_to_day(40)).await >= 500);
    execute(&shop.app.store, "ALTER TABLE away RENAME TO idempotency_key_outbox").await;
    shop.wait(days(20)).await;
    assert_eq!(shop.paid().await, [1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_changes_that_race_two_relays_charge_once() {
    let shop = Shop::open().await;
    for period in 1..=rounds(10, 100) {
        elapse(&shop.database, A_MONTH).await;
        let seen = shop.ann.look().await;
        let (moved, paid_now, (), ()) = tokio::join!(
            shop.ann.change_as_seen(&seen, move_to_day(0)),
            shop.ann.change_as_seen(&seen, "pay_now"),
            run_due_work(&shop.app),
            run_due_work(&shop.app),
        );
        assert_matches!((moved, paid_now), (200 | 409, 409) | (409, 200), "{moved}, {paid_now}");
        shop.wait(A_WHILE).await;
        assert_eq!(shop.paid().await, Vec::from_iter(1..=period));
    }
}

#[tokio::test]
async fn a_late_second_pay_now_does_not_pay_the_next_period() {
    let shop = Shop::open().await;
    let seen = shop.ann.look().await;
    assert_eq!(shop.ann.change_as_seen(&seen, "pay_now").await, 200);
    shop.wait(A_WHILE).await;
    // By now, the next period could be paid early.
    shop.wait(days(25)).await;
    assert_eq!(shop.ann.change_as_seen(&seen, "pay_now").await, 409);
    shop.wait(A_WHILE).await;
    assert_eq!(shop.paid().await, [1]);
}

#[tokio::test]
async fn paying_early_loses_no_days_and_goes_only_one_period_ahead() {
    let shop = Shop::open().await;
    assert_eq!(shop.ann.change("pay_now").await, 200);
    shop.wait(A_WHILE).await;
    assert_eq!(shop.paid().await, [1]);
    assert_eq!(shop.ann.change("pay_now").await, 409);
    shop.wait(days(20 + 27)).await;
    assert_eq!(shop.paid().await, [1]);
    shop.wait(days(4)).await;
    assert_eq!(shop.paid().await, [1, 2]);
}

#[tokio::test]
async fn a_customer_who_returns_after_the_renewal_was_skipped_pays_again() {
    let shop = Shop::open().await;
    assert_eq!(shop.ann.pause().await, 200);
    shop.wait(days(25)).await;
    assert_eq!(shop.ann.change("pay_now").await, 409);
    assert_eq!(shop.ann.change(move_to_day(0)).await, 409);
    assert!(shop.paid().await.is_empty());
    assert_eq!(shop.ann.change("revive").await, 200);
    shop.wait(A_WHILE).await;
    assert_eq!(shop.paid().await, [1]);
}

#[tokio::test]
async fn a_customer_who_returns_in_time_keeps_the_date() {
    let shop = Shop::open().await;
    assert_eq!(shop.ann.change("revive").await, 409);
    assert_eq!(shop.ann.pause().await, 200);
    assert_eq!(shop.ann.change("revive").await, 200);
    shop.wait(days(19)).await;
    assert!(shop.paid().await.is_empty());
    shop.wait(days(1)).await;
    assert_eq!(shop.paid().await, [1]);
}
