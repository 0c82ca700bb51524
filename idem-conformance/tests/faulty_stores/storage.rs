//! Stores that leave every rule to the state functions, and differ only in their storage layer.
//!
//! They run on tokio's paused clock, so their latency, their TTLs and the suite's time limit take no real time.

mod database;
mod mistake;
mod store;

use std::{panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use idem_conformance::{Harness, async_trait, cases, run_case};
use idem_core::{KeyId, admin::Admin};
use idem_test_helpers::{panics::message, rounds};
use tokio::runtime::Builder;

use crate::{reports::REAL_TIME, trial::in_quiet_thread};
use database::Server;
pub(crate) use mistake::Mistake;
use store::Store;

/// How a store differs from the plainest right one.
#[derive(Clone, Copy, Debug, Default)]
struct Design {
    mistake: Option<Mistake>,
    /// The time of one round trip. A write needs three.
    latency: Duration,
    /// Whether a write holds the lock of its key from its read to its swap.
    locks: bool,
    /// The most records that one sweep deletes.
    batch: Option<usize>,
    /// Whether the database's TTL deletes ended records.
    has_ttl: bool,
}

tokio::task_local! {
    static DESIGN: Design;
}

struct Simulated(Arc<Server>);

#[async_trait]
impl Harness for Simulated {
    async fn start() -> Self {
        Self(Arc::new(Server::new(DESIGN.get())))
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(Store(Arc::clone(&self.0)))
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    /// Only a slow store needs all rounds, to meet the time limit.
    #[cfg(feature = "__test")]
    fn most_rounds() -> usize {
        if DESIGN.get().latency.is_zero() { 4 } else { usize::MAX }
    }

    async fn corrupt_record(&self, id: &KeyId) -> bool {
        self.0.database().corrupt(id);
        true
    }

    async fn elapse(&self, by: Duration) {
        self.0.database().elapse(by);
    }
}

/// Runs the chosen cases, and returns those that fail with their messages.
fn failures(design: Design, is_chosen: impl Fn(&str) -> bool) -> Vec<(&'static str, String)> {
    let failure = |name| {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        let case = AssertUnwindSafe(DESIGN.scope(design, run_case::<Simulated>(name)));
        runtime.block_on(case.catch_unwind()).err().map(|panic| (name, message(&*panic)))
    };
    let names = cases().iter().map(|case| case.name);
    let chosen: Vec<_> = names.filter(|name| *name != REAL_TIME && is_chosen(name)).collect();
    in_quiet_thread(|| chosen.into_iter().filter_map(failure).collect())
}

fn passes(design: Design) {
    let failures = failures(design, |_| true);
    assert!(failures.is_empty(), "{failures:#?}");
}

const LATENCY: Duration = Duration::from_millis(20);

#[test]
fn a_slow_store_passes() {
    passes(Design { latency: LATENCY, ..Design::default() });
}

#[test]
fn a_store_that_locks_passes() {
    passes(Design { locks: true, ..Design::default() });
}

#[test]
fn a_slow_store_that_locks_passes() {
    passes(Design { latency: LATENCY, locks: true, ..Design::default() });
}

#[test]
fn a_store_that_sweeps_in_short_batches_passes() {
    passes(Design { batch: Some(25), ..Design::default() });
}

#[test]
fn a_store_with_a_ttl_on_ended_records_passes() {
    passes(Design { has_ttl: true, ..Design::default() });
}

/// Exactly the mistake's own cases fail, and the first of them asks about the cause.
fn is_rejected(mistake: Mistake) {
    // The cases about the rules take most of the time, so they run only with `IDEM_ROUNDS=all`.
    let is_chosen = |case: &str| rounds(Mistake::ALL.iter().any(|it| it.killers().contains(&case)), true);
    // Whether a case under stress also rejects it is chance.
    let is_chosen = |case: &str| is_chosen(case) && !case.starts_with("stress_");
    let failures = failures(Design { mistake: Some(mistake), ..Design::default() }, is_chosen);
    let mut failed: Vec<_> = failures.iter().map(|(case, _)| *case).collect();
    let mut killers = mistake.killers().to_vec();
    failed.sort_unstable();
    killers.sort_unstable();
    assert_eq!(failed, killers, "{failures:#?}");
    let (_, why) = failures.iter().find(|(case, _)| *case == mistake.killers()[0]).unwrap();
    assert!(why.contains(mistake.question()), "{why}");
}

#[test]
fn each_case_about_storage_has_a_mistake_that_only_it_rejects() {
    for case in Mistake::ALL.iter().flat_map(|mistake| mistake.killers()) {
        assert!(Mistake::ALL.iter().any(|mistake| mistake.killers() == [*case]), "{case}");
    }
}

#[tokio::test]
async fn a_case_without_its_hook_says_what_it_has_skipped() {
    let case = cases().iter().find(|case| case.name == "claim_of_a_damaged_record_is_refused").unwrap();
    assert_eq!(case.__run_on(idem_conformance::MemoryHarness::start()).await, ["corrupt_record"]);
    assert_eq!(DESIGN.scope(Design::default(), case.__run_on(Simulated::start())).await, [""; 0]);
}
