//! Kills a process at every point of its operation, and counts the effects of the operation.
//!
//! The points are the statements of the process, each before the server sees it and after the server has run it, and several
//! moments of its call to the provider. An hour later another process continues.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod case;
mod frozen;
mod lost_claims;
mod page;
mod payouts;
mod provider;
mod shop;

use std::{assert_matches, env};

use case::{Case, Point, Side, points, statements};
use idem::{PostgresStore, engine::Answer};
use idem_test_support::{Proxy, postgres};
use provider::Stop;
use shop::Kind;
use tokio::join;

const ARGUMENTS: &str = "CRASHES_ARGUMENTS";

#[tokio::test]
async fn an_effect_happens_as_often_as_its_kind_says_wherever_the_process_dies() {
    let got = join!(
        kill_everywhere(Kind::Repeatable),
        kill_everywhere(Kind::Keyed),
        kill_everywhere(Kind::AtMostOnce)
    );
    page::check_table(&got.into());
}

/// The new owner also dies, in its claim.
#[tokio::test]
async fn a_process_that_dies_while_it_takes_over_changes_nothing() {
    for kind in [Kind::Repeatable, Kind::Keyed, Kind::AtMostOnce] {
        let mark = if kind == Kind::Repeatable { "commit the step" } else { "mark" };
        for side in [Side::Before, Side::After] {
            let mut case = Case::new(kind, None).await;
            case.die_at(&statements(kind), mark, Side::After).await;
            case.elapse().await;
            case.die_at(&["claim"], "claim", side).await;
            case.elapse().await;
            let may_have_happened = kind == Kind::AtMostOnce;
            case.settle(&format!("{kind:?}, taking over, {side:?}"), may_have_happened).await;
        }
    }
}

/// A suspended host does not know that its lease is over, so it still sends its call.
#[tokio::test]
async fn the_call_of_a_suspended_owner_is_recognised_by_its_key_or_never_repeated() {
    for kind in [Kind::Repeatable, Kind::Keyed, Kind::AtMostOnce] {
        let case = Case::new(kind, Some(Stop::HalfSent)).await;
        let proxy = Proxy::to(postgres().addr()).await;
        let sleeper = case.sleep_in_the_call(&proxy).await;
        let meanwhile = case.run().await.unwrap();
        case.wake(sleeper).await;
        let after = case.run().await.unwrap();
        match (kind, meanwhile, after) {
            (Kind::Repeatable | Kind::Keyed, Answer::Executed(meanwhile), Answer::Replayed(after)) => {
                assert_eq!(after, meanwhile, "{kind:?}: the suspended owner changes nothing");
                assert_eq!(case.counts(), (2, if kind == Kind::Repeatable { 2 } else { 1 }), "{kind:?}");
            }
            // No other process may take the key over. Either the suspended process completes the operation, or the server ends
            // its transaction, whose time limit is the lease. Then a retry continues after the recorded result.
            (Kind::AtMostOnce, Answer::InDoubt { .. }, Answer::Replayed(_) | Answer::Executed(_)) => {
                assert_eq!(case.counts(), (1, 1));
            }
            (_, meanwhile, after) => panic!("{kind:?}: {meanwhile:?}, then {after:?}"),
        }
    }
}

/// The library cannot prevent this case, but the provider's key still prevents a second charge.
#[tokio::test]
async fn a_record_that_was_lost_costs_a_second_effect_unless_the_provider_knows_its_key() {
    for (kind, charges) in [(Kind::Repeatable, 2), (Kind::Keyed, 1), (Kind::AtMostOnce, 2)] {
        let case = Case::new(kind, None).await;
        for _ in 0..2 {
            assert_matches!(case.run().await, Ok(Answer::Executed(_)), "{kind:?}");
            case.forget().await;
        }
        assert_eq!(case.counts(), (2, charges), "{kind:?}");
    }
}

async fn kill_everywhere(kind: Kind) -> Vec<(Point, &'static str)> {
    let mut got = Vec::new();
    for point in points(kind) {
        let mut case;
        match point {
            Point::Call(stop) => {
                case = Case::new(kind, Some(stop)).await;
                case.die_in_the_call().await;
            }
            Point::Statement(name, side) => {
                case = Case::new(kind, None).await;
                case.die_at(&statements(kind), name, side).await;
            }
        }
        case.elapse().await;
        let what = case.settle(&format!("{kind:?}, {point}"), point.is_a_doubt(kind)).await;
        println!("{kind:?} | {point} | {what}");
        got.push((point, what));
    }
    got
}

/// This test program again, started to be killed.
#[tokio::test]
#[ignore = "the process that is killed"]
async fn process() {
    let arguments = env::var(ARGUMENTS).unwrap();
    let [database, provider, kind] = arguments.lines().collect::<Vec<_>>().try_into().unwrap();
    let store = PostgresStore::connect(database).await.unwrap();
    drop(shop::run(&store, provider.parse().unwrap(), kind.parse().unwrap()).await);
}
