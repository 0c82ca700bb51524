//! How long settled, fresh and old orders wait behind a backlog, and how many calls the provider gets.

use std::time::Duration;

use crate::{
    outage::Outage,
    provider::Kind::{self, Bad, Fresh, Old, Settled, Unbookable},
    shop::{Shop, WINDOW},
};

fn assert_longest_wait(shop: &Shop, kind: Kind, minutes: f64) {
    let longest = shop.waits(kind).pop().unwrap();
    println!("{kind:?}: at most {longest:.1} minutes");
    assert!(longest <= minutes, "{kind:?} has waited {longest:.1} minutes");
}

fn assert_settled_and_fresh_are_booked(shop: &Shop) {
    assert_longest_wait(shop, Settled, 6.0);
    assert_longest_wait(shop, Fresh, 3.0);
}

/// Returns the calls in the two minutes before the provider is back.
fn calls_in_two_minutes(shop: &Shop) -> usize {
    let end = shop.provider.back_at;
    shop.provider.books().calls.iter().filter(|at| (end - Duration::from_mins(2)..end).contains(at)).count()
}

fn assert_brake(shop: &Shop, processes: usize) {
    let per_minute = calls_in_two_minutes(shop) / 2 / processes;
    assert!((80..=95).contains(&per_minute), "{per_minute} failing calls a minute and process");
    assert!(shop.provider.books().most_under_way <= 8 * processes);
}

/// Checks that each order of the outage has had a repeat within this time after the outage.
fn assert_all_repeated(shop: &Shop, within: Duration) {
    let books = shop.provider.books();
    let bad = books.orders.iter().filter(|it| it.kind == Bad);
    assert_eq!(bad.filter(|it| it.first_repeat.is_none_or(|at| at > it.ready + within)).count(), 0);
}

#[tokio::test(start_paused = true)]
async fn settled_and_fresh_orders_pass_a_backlog_and_the_brake_holds() {
    let shop = Outage::SMALL.play().await;
    assert_settled_and_fresh_are_booked(&shop);
    assert_brake(&shop, 1);
}

#[tokio::test(start_paused = true)]
async fn the_same_holds_for_a_store_that_lists_equal_waits_in_any_order() {
    let shop = Outage { has_ties: true, ..Outage::SMALL }.play().await;
    assert_settled_and_fresh_are_booked(&shop);
    assert_brake(&shop, 1);
}

#[tokio::test(start_paused = true)]
async fn each_order_has_its_turn_in_one_round() {
    let shop = Outage { bad: 400, ..Outage::SMALL }.play().await;
    assert_longest_wait(&shop, Old, 7.0);
}

#[tokio::test(start_paused = true)]
async fn slow_failures_leave_the_lane_its_permits() {
    let failure_takes = Duration::from_secs(20);
    let shop = Outage { bad: 200, failure_takes, provider_is_back: 8, ..Outage::SMALL }.play().await;
    assert!(calls_in_two_minutes(&shop) >= 30, "{}", calls_in_two_minutes(&shop));
    assert_eq!(shop.provider.books().most_under_way, 8);
}

/// Makes an ignored test of each story.
macro_rules! real_sizes {
    ($($name:ident($outage:expr, |$shop:ident| $check:block))+) => {$(
        #[tokio::test(start_paused = true)]
        #[ignore = "slow: tests/verification/run outages"]
        async fn $name() {
            let $shop = &$outage.play().await;
            $check
        }
    )+};
}

const LARGE: Outage = Outage::LARGE;

fn assert_bounds_of_2000(shop: &Shop) {
    assert_settled_and_fresh_are_booked(shop);
    assert_longest_wait(shop, Old, 30.0);
    assert_all_repeated(shop, Duration::from_mins(30));
    assert_brake(shop, 1);
}

real_sizes! {
    behind_2000_failures(LARGE, |shop| {
        assert_bounds_of_2000(shop);
    })
    behind_2000_failures_with_ties(Outage { has_ties: true, ..LARGE }, |shop| {
        assert_bounds_of_2000(shop);
    })
    behind_2000_doubts(Outage { reconciles: true, ..LARGE }, |shop| {
        assert_bounds_of_2000(shop);
    })
    with_a_restart_every_20_minutes(Outage { restart_every: Some(20), ..LARGE }, |shop| {
        assert_bounds_of_2000(shop);
    })
    three_processes_shorten_the_round(Outage { processes: 3, ..LARGE }, |shop| {
        assert_settled_and_fresh_are_booked(shop);
        assert_longest_wait(shop, Old, 12.0);
        assert_brake(shop, 3);
    })
    behind_20000_failures(Outage { bad: 20_000, end: 350, ..LARGE }, |shop| {
        assert_settled_and_fresh_are_booked(shop);
        assert_longest_wait(shop, Old, 330.0);
        assert_all_repeated(shop, WINDOW.saturating_sub(Duration::from_mins(20)));
        assert_brake(shop, 1);
    })
    // These failures arrive faster than the lane tries them, so only most fresh orders are booked in time.
    beside_100_new_failures_a_minute(Outage { bad: 200, stream: Some(Bad), ..LARGE }, |shop| {
        assert_longest_wait(shop, Settled, 6.0);
        assert_longest_wait(shop, Old, 8.0);
        assert!(shop.waits(Fresh).iter().filter(|wait| **wait <= 3.0).count() >= 30);
    })
    beside_100_failing_bookings_a_minute(Outage { bad: 200, stream: Some(Unbookable), ..LARGE }, |shop| {
        assert_longest_wait(shop, Settled, 35.0);
        assert_longest_wait(shop, Old, 8.0);
        assert_longest_wait(shop, Fresh, 3.0);
    })
    beside_1200_settled_orders_whose_booking_fails(Outage { settled_unbookable: 1200, ..LARGE }, |shop| {
        assert_longest_wait(shop, Settled, 25.0);
        assert_longest_wait(shop, Old, 30.0);
        assert_longest_wait(shop, Fresh, 3.0);
    })
    the_provider_recovers(Outage { provider_is_back: 60, heals: true, processes: 3, fresh_orders: 10, ..LARGE }, |shop| {
        assert_longest_wait(shop, Bad, 6.0);
        assert_brake(shop, 3);
    })
    three_processes_in_step_ask_a_provider_that_recovers(
        Outage { bad: 1000, provider_is_back: 20, heals: true, reconciles: true, processes: 3, are_in_step: true, ..LARGE },
        |shop| {
            assert_longest_wait(shop, Bad, 6.0);
            assert_brake(shop, 3);
        }
    )
    failures_take_20_seconds(Outage { failure_takes: Duration::from_secs(20), end: 150, ..LARGE }, |shop| {
        assert_settled_and_fresh_are_booked(shop);
        assert_all_repeated(shop, Duration::from_mins(135));
        assert_eq!(shop.provider.books().most_under_way, 8);
    })
}
