//! Tests the suite itself: one correct store must pass it, and each faulty store must fail.
#![expect(
    clippy::expect_used,
    clippy::wildcard_enum_match_arm,
    reason = "these stores are test code; a switch that is not named changes nothing"
)]

mod bytes;
mod defect;
mod fault;
#[cfg(test)]
#[expect(clippy::wildcard_enum_match_arm, reason = "the enum of rows is open")]
mod lifecycle;
#[cfg(test)]
mod locks;
#[cfg(test)]
mod reports;
mod rows;
mod rules;
#[cfg(test)]
mod storage;
mod store;
mod transactions;
mod trial;
mod two_steps;
mod writes;

use defect::Defect;
use idem_conformance::cases;
use trial::{Time, Variant, Verdict};

/// The number of tries for a case that depends on how two tasks meet.
const TRIES: usize = 5;
/// The number of walks in which every defect must show, if a single call at a time can show it.
const WALKS: u64 = 100;
/// The number of calls in one walk.
const STEPS: usize = 60;
/// The number of histories in which most defects show that need two calls at the same time.
const HISTORIES: u64 = 1_000;
/// The largest number of calls that the shortened walk may need to show a defect.
const ENOUGH: usize = 8;

const fn wrong(defect: Defect) -> Variant {
    Variant { wrong: Some(defect), time: Time::Moved }
}

const RIGHT: [Variant; 2] =
    [Variant { wrong: None, time: Time::Moved }, Variant { wrong: None, time: Time::Shifted }];

#[test]
fn the_store_without_a_defect_passes_every_case() {
    for variant in RIGHT {
        for case in cases() {
            if let Verdict::Rejected(why) = trial::run(variant, case.name) {
                panic!("{variant:?}: {why}");
            }
        }
    }
}

#[test]
fn the_store_without_a_defect_goes_in_step_with_the_state_functions() {
    for variant in RIGHT {
        if let Err(difference) = trial::walk(variant, 0..WALKS, STEPS) {
            panic!("{variant:?}: {difference}");
        }
    }
}

#[test]
fn each_case_has_a_wrong_store() {
    let of_rules = Defect::ALL.iter().flat_map(|defect| defect.killers());
    let of_storage = storage::Mistake::ALL.iter().flat_map(|mistake| mistake.killers());
    let killers: Vec<_> = of_rules.chain(of_storage).chain(locks::KILLERS).collect();
    let has_one = |name: &&str| killers.contains(&name);
    let others: Vec<_> = cases().iter().map(|case| case.name).filter(|name| !has_one(name)).collect();
    assert_eq!(others, [reports::REAL_TIME]);
}

#[test]
fn every_wrong_store_is_rejected() {
    let mut accepted = Vec::new();
    for &defect in Defect::ALL {
        println!("{defect:?}: {}", defect.wrong());
        for &killer in defect.killers() {
            let promise = cases().iter().find(|case| case.name == killer).expect("the case exists").promise;
            let verdict = (0..TRIES).map(|_| trial::run(wrong(defect), killer)).find(Verdict::is_rejected);
            if let Some(Verdict::Rejected(why)) = verdict {
                assert!(why.starts_with(&format!("{killer}: {promise}")), "{defect:?}: {why}");
                assert_eq!(why.ends_with(trial::HUNG), defect == Defect::WedgedByDrop, "{defect:?}: {why}");
                println!("    rejected by {killer}: {promise}");
            } else {
                accepted.push(format!("{defect:?} ({}) passes {killer}", defect.wrong()));
            }
        }
    }
    println!("{} faulty stores, {} accepted", Defect::ALL.len(), accepted.len());
    assert!(accepted.is_empty(), "{accepted:#?}");
}

#[test]
fn a_walk_sees_every_wrong_rule_that_shows_in_one_call_at_a_time() {
    let (mut seen, mut wrong_about) = (0, Vec::new());
    for &defect in Defect::ALL {
        // Defects that a walk cannot detect would use up all walks.
        let walks = if defect.escapes_a_walk() { WALKS / 10 } else { WALKS };
        let difference = trial::walk(wrong(defect), 0..walks, STEPS).err();
        if difference.is_none() != defect.escapes_a_walk() {
            wrong_about.push(format!("{defect:?}: {difference:?}"));
        }
        let Some(difference) = difference else { continue };
        seen += 1;
        println!("{defect:?} ({}): walk {}, {} calls", defect.wrong(), difference.seed(), difference.calls());
        if difference.calls() > ENOUGH {
            wrong_about.push(format!("{defect:?} is not shortened: {difference}"));
        }
    }
    println!("{seen} of {} faulty stores detected by a walk", Defect::ALL.len());
    assert!(wrong_about.is_empty(), "{wrong_about:#?}");
}

#[test]
fn a_walk_sees_a_wrong_rule_by_a_clock_that_runs_too() {
    for defect in [
        Defect::TakeoverKeepsToken,
        Defect::LeaseWrittenByAppClock,
        Defect::RenewNotCounted,
        Defect::EndKeepsExpiry,
        Defect::RepeatNeverEnds,
        Defect::SweepByAge,
    ] {
        let variant = Variant { wrong: Some(defect), time: Time::Shifted };
        let Err(difference) = trial::walk(variant, 0..WALKS, STEPS) else {
            panic!("{defect:?} is not detected")
        };
        assert!(difference.calls() <= ENOUGH, "{defect:?}: {difference}");
    }
}

#[test]
fn every_history_of_the_store_without_a_defect_is_explained() {
    for variant in RIGHT {
        if let Err(unexplained) = trial::race(variant, 0..HISTORIES / 5) {
            panic!("{variant:?}: {unexplained}");
        }
    }
}

#[test]
fn histories_show_every_wrong_rule_that_takes_two_calls_at_once() {
    let (mut seen, mut unseen) = (0, Vec::new());
    for &defect in Defect::ALL.iter().filter(|defect| defect.shows_in_histories()) {
        // The timing of the calls is random, so a store that passes is tried again.
        match (0..TRIES).find_map(|_| trial::race(wrong(defect), 0..HISTORIES).err()) {
            Some(unexplained) => {
                println!("{defect:?} ({}): history {}", defect.wrong(), unexplained.seed());
                seen += 1;
            }
            None => unseen.push(defect),
        }
    }
    println!("{seen} faulty stores are detected by histories");
    assert!(unseen.is_empty(), "{unseen:?}");
}
