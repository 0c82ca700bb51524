//! The whole conformance suite for stores with hints in front of them, in each state of Redis.

use std::env;

use crate::rig::{
    Layered,
    faults::{Absent, Evicting, Flapping, Flushed, Full, Healthy, WrongReplies},
    postgres::Postgres,
};
use idem_conformance::{Harness, MemoryHarness as Memory, cases, linear, lockstep, run_case};
use idem_test_support::rounds;

/// Each case runs in one of these states of Redis. With `IDEM_REDIS_STATES=all` it runs in all of them, which takes some minutes.
macro_rules! redis_is {
    ($($number:literal $state:ident $faults:ident)+) => {
        const STATES: usize = [$($number),+].len();

        $(mod $state {
            use super::*;

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn memory_behind_it_passes_the_suite() {
                cases_of::<Layered<Memory, $faults>>($number).await;
            }

            #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            #[ignore = "slow; tests/verification/run runs it"]
            async fn postgres_behind_it_passes_the_suite() {
                cases_of::<Layered<Postgres, $faults>>($number).await;
            }
        })+
    };
}

redis_is! {
    0 healthy Healthy
    1 absent Absent
    2 flapping Flapping
    3 flushed Flushed
    4 evicting Evicting
    5 full Full
    6 wrong_replies WrongReplies
}

async fn cases_of<H: Harness>(state: usize) {
    let all = env::var("IDEM_REDIS_STATES").is_ok_and(|which| which == "all");
    for (_, case) in cases().iter().enumerate().filter(|(number, _)| all || number % STATES == state) {
        run_case::<H>(case.name).await;
    }
}

/// Above, most of these cases meet a Redis that gives few hints.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_behind_hints_passes_under_stress() {
    for case in cases().iter().filter(|case| case.group == "stress") {
        tokio::join!(
            run_case::<Layered<Memory, Healthy>>(case.name),
            run_case::<Layered<Postgres, Healthy>>(case.name)
        );
    }
}

mod memory_behind_hints {
    idem_conformance::lifecycle!(super::Layered<super::Memory, super::Healthy>);
}

mod postgres_behind_hints {
    idem_conformance::lifecycle!(super::Layered<super::Postgres, super::Healthy>);
}

#[test]
fn a_store_behind_hints_goes_in_step_with_the_state_functions() {
    let tally = lockstep::run::<Layered<Memory, Healthy>>(rounds(20, 60), 60);
    assert_eq!(tally.of("claim", "stale") + tally.of("look", "stale"), 0, "{tally}");
}

/// While an end is committed, one caller may get the answer and the next one a hint. So these callers ask again after a hint.
#[test]
fn every_history_of_a_store_behind_hints_is_explained_by_an_order_of_its_calls() {
    println!("{}", linear::run::<Layered<Memory, WrongReplies>>(rounds(60, 300)));
}
