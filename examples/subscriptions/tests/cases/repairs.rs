//! Operators cancel, discard and answer jobs, and restore backups.

use idem::admin::{self, Admin as _, Decided, Decision};
use idem::prelude::*;

use super::shop::{A_MONTH, A_WHILE, Shop, days, elapse, execute, first_due};
use super::{bank::Mode, charges::shop_with_open_charge, customer::move_to_day};
use crate::renewal::{RENEWAL, Renewal, renew};
use crate::repair::{BOOK_BY_HAND, Left, book_by_hand, overdue, repair};
use crate::subscription::Due;

fn renewal(shop: &Shop) -> Job<Due, Renewal> {
    RENEWAL.job(&shop.app.engine, shop.app.clone(), renew)
}

/// Does what `idem answer` does.
async fn answer(shop: &Shop) {
    elapse(&shop.database, days(1)).await;
    let id = renewal(shop).id(shop.row().await.due()).unwrap();
    let record = shop.app.store.find(&id).await.unwrap().unwrap();
    let answer = Decision::Complete(StoredResponse::json(200, &Renewal::Paid).unwrap());
    let decided = Decided::new("on-call", "a test").unwrap();
    shop.app.store.resolve(&record, &answer, &decided, Policy::RETENTION).await.unwrap();
    shop.wait(A_WHILE).await;
}

async fn book_what_the_bank_has(shop: &Shop) -> Result<Renewal, JobError> {
    let outcome = shop.bank.charges().first().map(|charge| charge.key.clone());
    let job = BOOK_BY_HAND.job(&shop.app.engine, shop.app.clone(), book_by_hand);
    job.run(first_due(), (first_due(), outcome)).await
}

async fn assert_that_two_repairs_restart_the_chain(shop: &Shop) {
    assert_eq!(overdue(&shop.app).await.unwrap(), []);
    shop.wait(days(21)).await;
    assert_eq!(overdue(&shop.app).await.unwrap(), [first_due()]);
    assert_eq!(tokio::try_join!(repair(&shop.app), repair(&shop.app)).unwrap(), Default::default());
    shop.wait(A_WHILE).await;
    shop.wait(A_MONTH).await;
    assert_eq!(shop.paid().await, [1, 2]);
}

#[tokio::test]
async fn the_repair_replaces_a_discarded_job() {
    let shop = Shop::open().await;
    execute(&shop.app.store, "DELETE FROM idempotency_key_outbox").await;
    assert_that_two_repairs_restart_the_chain(&shop).await;
}

#[tokio::test]
async fn the_repair_undoes_a_cancel() {
    let shop = Shop::open().await;
    assert_eq!(RENEWAL.cancel(&shop.app.engine, first_due()).await.unwrap(), KeyStatus::Cancelled);
    assert_that_two_repairs_restart_the_chain(&shop).await;
}

#[tokio::test]
async fn the_repair_leaves_an_inactive_row_alone() {
    let shop = Shop::open().await;
    assert_eq!(RENEWAL.cancel(&shop.app.engine, first_due()).await.unwrap(), KeyStatus::Cancelled);
    assert_eq!(shop.ann.pause().await, 200);
    let paused = shop.row().await.due();
    shop.wait(days(21)).await;
    assert_eq!(overdue(&shop.app).await.unwrap(), []);
    assert_eq!(repair(&shop.app).await.unwrap(), Left::default());
    assert_eq!(shop.row().await.due(), paused);
}

#[tokio::test]
async fn an_open_charge_is_neither_listed_nor_booked_by_hand() {
    let shop = shop_with_open_charge(Mode::LosesRequests).await;
    assert_eq!(repair(&shop.app).await.unwrap(), Left::default());
    assert!(book_what_the_bank_has(&shop).await.is_err());
    shop.wait(A_WHILE).await;
    shop.wait(days(3)).await;
    assert_eq!(shop.paid().await, [1]);
}

#[tokio::test]
async fn a_stopped_renewal_is_listed_apart_and_not_booked_by_hand() {
    let shop = shop_with_open_charge(Mode::RateLimits).await;
    let id = renewal(&shop).id(first_due()).unwrap();
    let record = async || shop.app.store.find(&id).await.unwrap().unwrap();
    let decided = Decided::new("on-call", "a test").unwrap();
    admin::stop(&shop.app.store, &record().await, &decided).await.unwrap();
    shop.wait(days(11)).await;
    let stopped = vec![(first_due(), id.name())];
    assert_eq!(repair(&shop.app).await.unwrap(), Left { unclear: vec![], stopped });
    assert!(book_what_the_bank_has(&shop).await.unwrap_err().to_string().contains("idem retry"));

    admin::retry(&shop.app.store, &record().await, &decided).await.unwrap();
    shop.wait(A_WHILE).await;
    assert_eq!((shop.paid().await, repair(&shop.app).await.unwrap()), (vec![1], Left::default()));
}

#[tokio::test]
async fn an_answered_job_is_listed_until_it_is_booked_by_hand() {
    for (mode, result) in [(Mode::LosesReplies, Renewal::Paid), (Mode::LosesRequests, Renewal::Declined)] {
        let shop = shop_with_open_charge(mode).await;
        answer(&shop).await;
        assert_eq!(repair(&shop.app).await.unwrap().unclear, [first_due()]);
        for _ in 0..2 {
            assert_eq!(book_what_the_bank_has(&shop).await.unwrap(), result);
        }
        assert_eq!(repair(&shop.app).await.unwrap(), Left::default());
        shop.wait(days(3)).await;
        shop.wait(A_MONTH).await;
        assert_eq!(shop.paid().await, [1, 2]);
    }
}

#[tokio::test]
async fn an_answered_early_payment_is_found_although_the_customer_has_left() {
    let shop = Shop::open().await;
    shop.bank.set(Mode::LosesReplies);
    assert_eq!(shop.ann.change("pay_now").await, 200);
    shop.wait(A_WHILE).await;
    answer(&shop).await;
    assert_eq!(shop.ann.pause().await, 200);
    let stuck = [shop.row().await.due()];
    assert_eq!(repair(&shop.app).await.unwrap().unclear, stuck);
    shop.wait(days(20)).await;
    assert_eq!(overdue(&shop.app).await.unwrap(), stuck);
}

#[tokio::test]
async fn an_answered_key_does_not_take_its_row_again_after_it_has_expired() {
    let shop = shop_with_open_charge(Mode::LosesReplies).await;
    answer(&shop).await;
    shop.wait(days(200)).await;
    assert_eq!(repair(&shop.app).await.unwrap().unclear, [first_due()]);
    assert_eq!(renewal(&shop).run(first_due(), first_due()).await.unwrap(), Renewal::NotDue);
}

#[tokio::test]
async fn a_repair_after_a_restore_repeats_the_provider_keys() {
    let shop = Shop::open().await;
    shop.wait(days(20)).await;
    let restored = shop.restored().await;
    elapse(&restored.database, days(21)).await;
    assert_eq!(repair(&restored.app).await.unwrap(), Left::default());
    restored.wait(A_WHILE).await;
    restored.wait(A_MONTH).await;
    assert_eq!(restored.paid().await, [1, 2]);
}

/// Ann has moved her first renewal and paid for two periods. The backup knows nothing of that.
async fn shop_that_has_lost_a_move() -> Shop {
    let shop = Shop::open().await;
    assert_eq!(shop.ann.change(move_to_day(1)).await, 200);
    shop.wait(days(1)).await;
    shop.wait(A_MONTH).await;
    shop.restored().await
}

#[tokio::test]
async fn a_restore_charges_again_only_the_period_whose_move_it_has_lost() {
    let shop = shop_that_has_lost_a_move().await;
    for time in [days(20), A_MONTH, A_MONTH] {
        shop.wait(time).await;
    }
    assert_eq!(shop.bank.periods(), [1, 2, 1, 3]);
}

#[tokio::test]
async fn a_lost_charge_that_is_booked_before_the_relay_starts_is_not_made_again() {
    let shop = shop_that_has_lost_a_move().await;
    assert_eq!(book_what_the_bank_has(&shop).await.unwrap(), Renewal::Paid);
    for time in [days(20), A_MONTH, A_MONTH] {
        shop.wait(time).await;
    }
    assert_eq!(shop.paid().await, [1, 2, 3]);
}
