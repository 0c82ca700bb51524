//! The suites name each defect that is planted in a SQLite store.

mod defects;
mod harness;
mod jobs;
mod outbox;
mod store;

use std::collections::BTreeSet;

use idem_conformance as suites;
use idem_test_helpers::{panics::message, rounds};

use defects::{Defect, PLAIN, Planted, SUBTLE};
use harness::{DEFECT, Faulty};
use jobs::JOBS;

fn has(cases: &[(&str, &str)], case: &str) -> bool {
    cases.iter().any(|(name, _)| *name == case)
}

async fn run(case: &str) {
    if has(suites::outbox::CASES, case) {
        suites::outbox::run_case::<Faulty>(case).await;
    } else if has(suites::jobs::CASES, case) {
        suites::jobs::run_case::<Faulty>(case).await;
    } else if has(suites::inbox::CASES, case) {
        suites::inbox::run_case::<Faulty>(case).await;
    } else if has(suites::search::CASES, case) {
        suites::search::run_case::<Faulty>(case).await;
    } else if has(suites::listing::CASES, case) {
        suites::listing::run_case::<Faulty>(case).await;
    } else if has(suites::lifecycle_messages::CASES, case) {
        suites::lifecycle_messages::run_case::<Faulty>(case).await;
    } else {
        suites::run_case::<Faulty>(case).await;
    }
}

async fn failure(defect: Defect, case: &'static str) -> Option<String> {
    tokio::spawn(DEFECT.scope(defect, run(case))).await.err().map(|failed| message(&*failed.into_panic()))
}

async fn assert_named(defects: &[Planted]) {
    let mut unnamed = Vec::new();
    for &(defect, case, words) in defects {
        let why = failure(defect, case).await;
        // The first line is the promise, which any failure of the case has.
        let seen = why.as_ref().and_then(|why| why.split_once('\n'));
        if !seen.is_some_and(|(_, seen)| seen.contains(words)) {
            unnamed.push((defect, case, why));
        }
    }
    assert!(unnamed.is_empty(), "{unnamed:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_defect_is_named_by_its_case() {
    assert_named(&[SUBTLE, PLAIN].concat()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_defect_of_jobs_is_named_by_its_case() {
    assert_named(JOBS).await;
}

/// The tests of idem-conformance do the same for `suite!`, `transactions!` and `lifecycle!`.
#[test]
fn each_case_has_a_defect() {
    let defects = [SUBTLE, PLAIN, JOBS].concat();
    let mut cases = [
        suites::outbox::CASES,
        suites::jobs::CASES,
        suites::inbox::CASES,
        suites::search::CASES,
        suites::listing::CASES,
        suites::lifecycle_messages::CASES,
    ]
    .concat();
    cases.retain(|(name, _)| defects.iter().all(|(_, case, _)| case != name));
    assert_eq!(cases, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subtle_defect_is_rejected_by_its_case_alone() {
    // This one takes longer than all others together.
    let left_out = rounds(Some("outbox_failing_topic_stops_no_other"), None);
    let (mut first_of_each, mut also) = (SUBTLE.to_vec(), Vec::new());
    first_of_each.dedup_by_key(|(_, case, _)| *case);
    for (defect, own, _) in first_of_each {
        let group = [suites::outbox::CASES, suites::inbox::CASES].into_iter().filter(|all| has(all, own));
        for &(case, _) in group.flatten().filter(|it| it.0 != own && Some(it.0) != left_out) {
            also.extend(failure(defect, case).await.map(|_| (defect, case)));
        }
    }
    assert!(also.is_empty(), "{also:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_without_optional_abilities_passes_and_is_told_what_it_lacks() {
    let mut skipped = BTreeSet::new();
    for (case, _) in suites::jobs::CASES {
        skipped.extend(suites::jobs::__run_on(case, Faulty::with(Defect::Minimal, true)).await);
    }
    let lacking = "add_marker add_slowly commit_in_work damage_record failing_events find_messages finish_job \
        first_tries key_status list_jobs wait_for_jobs";
    assert_eq!(skipped, lacking.split(' ').collect());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[should_panic = "`failing_events` is missing or has no effect"]
async fn a_skip_fails_if_the_harness_does_not_allow_it() {
    suites::jobs::__run_on("jobs_failing_events_are_listed", Faulty::with(Defect::Minimal, false)).await;
}
