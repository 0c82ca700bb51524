//! Each fault of the released move, beside the result of the corrected one.

use idem_test_kit::Mood::{HidesPayment, Pays, Refuses};

use super::{
    released::{move_without_cancel, now},
    shop::{
        DAY, HOUR,
        Recipe::{Corrected, Released},
        Shop, due,
    },
};

#[tokio::test]
async fn two_moves_that_have_read_the_same_row_charge_once() {
    for (recipe, charges) in [(Released, 2), (Corrected, 1)] {
        let shop = Shop::open(recipe).await;
        assert!(shop.move_renewal(0, 0).await.unwrap());
        shop.wait(HOUR, HidesPayment).await;
        assert_eq!(shop.move_renewal(0, 0).await.unwrap(), recipe == Released);
        shop.wait(HOUR, HidesPayment).await;
        shop.wait(HOUR, Pays).await;
        assert_eq!(shop.charges_and_invoices().await, (charges, charges));
    }
}

#[tokio::test]
async fn a_move_that_is_too_far_keeps_the_renewal() {
    for (recipe, charges) in [(Released, 0), (Corrected, 1)] {
        let shop = Shop::open(recipe).await;
        shop.move_renewal(0, 50).await.unwrap_err();
        shop.wait(20 * DAY, Pays).await;
        assert_eq!(shop.charges_and_invoices().await, (charges, charges));
    }
}

#[tokio::test]
async fn the_repair_restores_a_renewal_whose_move_has_failed_after_its_cancel() {
    for (recipe, charges) in [(Released, 0), (Corrected, 1)] {
        let shop = Shop::open(recipe).await;
        shop.query("ALTER TABLE subscriptions RENAME TO away").await;
        shop.move_renewal(0, 5).await.unwrap_err();
        shop.query("ALTER TABLE away RENAME TO subscriptions").await;
        shop.wait(20 * DAY, Pays).await;
        assert_eq!(shop.charges_and_invoices().await, (0, 0));
        for mood in [HidesPayment, Pays, Pays] {
            tokio::join!(shop.repair(), shop.repair());
            shop.wait(HOUR, mood).await;
        }
        assert_eq!(shop.charges_and_invoices().await, (charges, charges));
    }
}

#[tokio::test]
async fn moves_use_up_no_declines() {
    for (recipe, declines) in [(Released, 1), (Corrected, 4)] {
        let shop = Shop::open(recipe).await;
        for attempt in 0..3 {
            assert!(shop.move_renewal(attempt, 3).await.unwrap());
        }
        for decline in 1..=declines {
            shop.wait(3 * DAY, Refuses).await;
            let is_active = shop.query("SELECT 1 FROM subscriptions WHERE active").await == 1;
            assert_eq!(is_active, decline < declines);
        }
    }
}

#[tokio::test]
async fn only_the_cancel_refuses_a_move_during_an_open_charge() {
    for (keeps_cancel, charges) in [(false, 2), (true, 1)] {
        let shop = Shop::open(Corrected).await;
        shop.wait(20 * DAY, HidesPayment).await;
        if keeps_cancel {
            assert!(!shop.move_renewal(0, 0).await.unwrap());
        } else {
            move_without_cancel(&shop.billing, &due(0), now()).await.unwrap();
        }
        shop.wait(HOUR, HidesPayment).await;
        shop.wait(HOUR, Pays).await;
        assert_eq!(shop.charges_and_invoices().await, (charges, charges));
    }
}
