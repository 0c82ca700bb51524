//! What the turns must not cost: lists without a backlog, single passes, other lanes, and a quick stop.

use std::{assert_matches, time::Duration};

use tokio::time::{Instant, sleep};

use crate::{provider::Kind, shop::Shop};

const MINUTE: Duration = Duration::from_mins(1);

async fn fail_many(shop: &Shop, count: usize, kind: Kind) {
    for _ in 0..count {
        shop.fail("pay", kind).await;
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_backlog_each_list_has_its_first_limit() {
    let shop = Shop::new();
    let _running = shop.worker().spawn();
    fail_many(&shop, 900, Kind::Old).await;
    sleep(3 * MINUTE).await;
    assert_eq!(shop.booked(), 900);
    assert_eq!(shop.store.take_limits().into_iter().max(), Some(1000));

    // A backlog leaves no longer list behind.
    fail_many(&shop, 1500, Kind::Old).await;
    sleep(3 * MINUTE).await;
    assert_eq!(shop.booked(), 2400);
    shop.store.take_limits();
    sleep(MINUTE).await;
    assert_eq!(shop.store.take_limits(), [1000; 6]);
}

#[tokio::test(start_paused = true)]
async fn one_pass_takes_up_its_whole_list() {
    let shop = Shop::new();
    fail_many(&shop, 1000, Kind::Old).await;
    // These have another recovery point, so the list has them too.
    for _ in 0..100 {
        shop.clone().settle(shop.fail("pay", Kind::Settled).await).await;
    }
    sleep(2 * MINUTE).await;
    assert_eq!(shop.worker().pass().await.unwrap().settled, 1100);
}

#[tokio::test(start_paused = true)]
async fn requests_that_do_not_decode_hide_no_others_from_processes_that_make_one_pass() {
    let shop = Shop::new();
    // They are the oldest and the newest, and no try changes that.
    for round in 0..2 {
        for _ in 0..40 {
            shop.fail_undecodable().await;
        }
        sleep(MINUTE).await;
        fail_many(&shop, if round == 0 { 40 } else { 0 }, Kind::Old).await;
        sleep(MINUTE).await;
    }
    // Each pass begins at a random place. Even the last order is then reached by one pass in twenty.
    for _ in 0..1000 {
        if shop.booked() < 40 {
            shop.worker().pass().await.unwrap();
        }
    }
    assert_eq!(shop.booked(), 40);
}

/// Starts a worker whose lane `pay` has just given up its list, and waits for one handler that hangs.
async fn with_hanging_handler(shop: &Shop) -> idem::worker::RunningWorker {
    shop.fail("pay", Kind::Hanging).await;
    fail_many(shop, 10, Kind::Bad).await;
    sleep(2 * MINUTE).await;
    let running = shop.worker().grace(Duration::ZERO).at_once(11).spawn();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(shop.provider.books().calls.len(), 11);
    running
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_hangs_delays_its_lane_by_30_seconds_and_no_other() {
    let shop = Shop::new();
    let _running = with_hanging_handler(&shop).await;
    shop.fail("pay", Kind::Old).await;
    shop.fail("other", Kind::Fresh).await;
    sleep(MINUTE).await;
    // Without the hanging handler, the next list would come within ten seconds.
    let seconds = |kind| shop.waits(kind).pop().unwrap() * 60.0;
    assert!(seconds(Kind::Fresh) <= 11.0, "{}", seconds(Kind::Fresh));
    assert!(seconds(Kind::Old) <= 11.0 + 30.0, "{}", seconds(Kind::Old));
}

#[tokio::test(start_paused = true)]
async fn a_stop_does_not_wait_for_the_tries_of_a_lane() {
    let running = with_hanging_handler(&Shop::new()).await;
    let asked = Instant::now();
    running.stop(MINUTE).await;
    assert_eq!(asked.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_healthy_route_does_not_release_the_brake_of_one_whose_provider_is_down() {
    let mut calls = Vec::new();
    for has_neighbour in [false, true] {
        let shop = Shop::new();
        fail_many(&shop, 800, Kind::Bad).await;
        sleep(2 * MINUTE).await;
        let _running = shop.worker().grace(Duration::ZERO).spawn();
        for _ in 0..35 * 5 {
            if has_neighbour {
                shop.fail("other", Kind::Fresh).await;
            }
            sleep(Duration::from_millis(200)).await;
        }
        let books = shop.provider.books();
        calls
            .push(books.orders.iter().filter(|it| it.kind == Kind::Bad && it.first_repeat.is_some()).count());
        drop(books);
        assert_eq!(shop.booked() > 100, has_neighbour);
    }
    assert_matches!(calls[..], [alone, beside] if beside <= alone, "{calls:?}");
}
