//! The provider declines, refuses, or does not respond.

use idem::KeyStatus;

use super::shop::{A_MONTH, A_WHILE, Shop, days, execute, first_due, invoiced_periods};
use super::{bank::Mode, customer::move_to_day};
use crate::renewal::RENEWAL;

/// The first call has failed in this way, and the provider works again.
pub async fn shop_with_open_charge(mode: Mode) -> Shop {
    let shop = Shop::open().await;
    shop.bank.set(mode);
    shop.wait(days(20)).await;
    shop.bank.set(Mode::Works);
    shop
}

#[tokio::test]
async fn moves_and_early_payments_use_up_none_of_the_four_declines() {
    let shop = Shop::open().await;
    shop.bank.set(Mode::Declines);
    for _ in 0..4 {
        assert_eq!(shop.ann.change(move_to_day(3)).await, 200);
        assert_eq!(shop.ann.change("pay_now").await, 200);
        shop.wait(A_WHILE).await;
    }
    for declines in 1..=4 {
        shop.wait(days(2)).await;
        assert_eq!(shop.row().await.declines, declines - 1);
        shop.wait(days(1)).await;
        assert_eq!(shop.row().await.active, declines < 4);
    }
    shop.bank.set(Mode::Works);
    shop.wait(A_MONTH).await;
    assert!(shop.paid().await.is_empty());
    assert_eq!(shop.ann.change("revive").await, 200);
    assert_eq!(shop.row().await.declines, 0);
}

#[tokio::test]
async fn a_payment_clears_the_declines() {
    let shop = Shop::open().await;
    shop.bank.set(Mode::Declines);
    shop.wait(days(20)).await;
    shop.bank.set(Mode::Works);
    shop.wait(days(3)).await;
    assert_eq!(shop.paid().await, [1]);
    assert_eq!(shop.row().await.declines, 0);
}

#[tokio::test]
async fn an_open_charge_refuses_changes_and_cancels() {
    for mode in [Mode::LosesReplies, Mode::RateLimits] {
        let shop = shop_with_open_charge(mode).await;
        assert_eq!(shop.ann.change(move_to_day(0)).await, 409);
        assert_eq!(shop.ann.change("pay_now").await, 409);
        assert_eq!(RENEWAL.cancel(&shop.app.engine, first_due()).await.unwrap(), KeyStatus::Running);
        shop.wait(A_WHILE).await;
        assert_eq!(shop.paid().await, [1]);
    }
}

#[tokio::test]
async fn a_customer_who_leaves_after_a_429_is_not_charged() {
    let shop = shop_with_open_charge(Mode::RateLimits).await;
    assert_eq!(shop.ann.pause().await, 200);
    shop.wait(A_WHILE).await;
    shop.wait(A_MONTH).await;
    assert!(shop.paid().await.is_empty());
    assert!(!shop.row().await.charging);
}

#[tokio::test]
async fn a_call_that_may_have_happened_is_repeated_and_booked_although_the_customer_has_left() {
    for mode in [Mode::LosesReplies, Mode::LosesRequests] {
        let shop = shop_with_open_charge(mode).await;
        assert_eq!(shop.ann.pause().await, 200);
        assert_eq!(shop.ann.change("revive").await, 409);
        shop.wait(A_WHILE).await;
        shop.wait(A_MONTH).await;
        assert_eq!(shop.paid().await, [1]);
    }
}

#[tokio::test]
async fn the_reconciliation_ends_a_charge_whose_window_has_passed() {
    for mode in [Mode::LosesReplies, Mode::LosesRequests] {
        let shop = shop_with_open_charge(mode).await;
        for time in [days(1), A_WHILE, A_WHILE] {
            shop.wait(time).await;
        }
        assert_eq!(shop.paid().await, [1]);
    }
}

#[tokio::test]
async fn a_customer_who_has_left_is_not_charged_after_the_reconciliation_has_found_nothing() {
    let shop = shop_with_open_charge(Mode::LosesRequests).await;
    assert_eq!(shop.ann.pause().await, 200);
    for time in [days(1), A_WHILE, A_WHILE] {
        shop.wait(time).await;
    }
    assert!(shop.paid().await.is_empty());
    assert!(!shop.row().await.charging);
}

#[tokio::test]
async fn a_debit_that_is_pending_for_days_is_made_once_and_booked_when_it_ends() {
    for (end, invoices, declines) in [(Mode::Works, &[1][..], 0), (Mode::Declines, &[], 1)] {
        let shop = Shop::open().await;
        shop.bank.set(Mode::Pending);
        for time in [days(20), A_WHILE, A_WHILE, A_WHILE, days(4), days(4), days(4)] {
            shop.wait(time).await;
        }
        assert_eq!((shop.bank.periods(), invoiced_periods(&shop.app.store).await), (vec![1], vec![]));
        shop.bank.set(end);
        for time in [A_WHILE, A_WHILE] {
            shop.wait(time).await;
        }
        assert_eq!((shop.bank.periods(), &*invoiced_periods(&shop.app.store).await), (vec![1], invoices));
        assert_eq!((shop.row().await.declines, shop.row().await.charging), (declines, false));
    }
}

#[tokio::test]
async fn a_new_price_does_not_change_an_open_charge() {
    let shop = shop_with_open_charge(Mode::LosesReplies).await;
    execute(&shop.app.store, "UPDATE subscriptions SET cents = 1200").await;
    shop.wait(A_WHILE).await;
    shop.wait(A_MONTH).await;
    assert_eq!(shop.paid().await, [1, 2]);
    assert_eq!(Vec::from_iter(shop.bank.charges().iter().map(|charge| charge.cents)), [900, 1200]);
}
