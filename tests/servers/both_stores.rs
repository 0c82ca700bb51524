//! What a service sees on SQLite and on Postgres alike. Such a test goes here, unless a folder has its subject.

use std::time::Duration;

use idem_test_kit::{Mood, TestStore, on_both, shop::Shop};

on_both! {
    a_payout_whose_reply_is_lost_is_paid_and_booked_once,
}

async fn a_payout_whose_reply_is_lost_is_paid_and_booked_once<S: TestStore>() {
    let shop = Shop::<S>::open().await;

    shop.bank.books().mood = Mood::HidesPayment;
    shop.payout.run("order 7", 500).await.unwrap_err();
    shop.bank.books().mood = Mood::Pays;
    shop.elapse(Duration::from_mins(5)).await;
    for _ in 0..2 {
        shop.payout.run("order 7", 500).await.unwrap();
    }

    assert_eq!(shop.bank.books().calls, 2);
    assert_eq!(shop.bank.ledger(), ["500"]);
    assert_eq!(shop.booked().await, [500]);
}
