//! A failure names its cause.

#![expect(
    clippy::disallowed_methods,
    reason = "these clocks follow real time, and a case fails in its own task"
)]

use std::{
    future::pending,
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem_conformance::{Harness, async_trait, linear, lockstep, run_case};
use idem_core::{
    KeyStore as _,
    admin::Admin,
    error::{StoreError, StoreErrorKind},
    store::{ClaimOutcome, ClaimRequest, MAX_SPAN},
};
use idem_memory::{ManualClock, MemoryStore};
use idem_test_helpers::{Hook, Hooked, panics::message};

use crate::{Defect, TRIES, Verdict, trial, wrong};

/// The case whose faulty stores are here, because they need a real clock.
pub(crate) const REAL_TIME: &str = "lease_runs_in_real_time";

#[derive(Clone, Copy, Debug)]
enum Trap {
    /// Turns the real time since the start into the store's.
    Clock(fn(Duration) -> Duration),
    Refuses,
    Hangs,
    /// Is right, but each claim takes a second.
    Slow,
    /// Fails each claim but those with which a check reads the clock.
    Breaks,
}

tokio::task_local! {
    static TRAP: Trap;
}

#[derive(Clone, Debug)]
struct Server {
    trap: Trap,
    began: SystemTime,
    clock: ManualClock,
    store: MemoryStore,
}

#[async_trait]
impl Hook for Server {
    fn store(&self) -> &dyn Admin {
        &self.store
    }

    async fn claim(&self, request: &ClaimRequest) -> Result<ClaimOutcome, StoreError> {
        match self.trap {
            Trap::Clock(shows) => {
                let now = self.began + shows(self.began.elapsed().unwrap());
                self.clock.advance(now.duration_since(self.clock.now()).unwrap());
            }
            Trap::Slow => tokio::time::sleep(Duration::from_secs(1)).await,
            Trap::Breaks if request.lease == MAX_SPAN => {}
            Trap::Breaks => {
                return Err(StoreError::new(StoreErrorKind::Corrupt, "claim").with_source("bad page"));
            }
            _ if request.id.scope().as_str() != "conformance" => {}
            Trap::Refuses => {
                return Err(
                    StoreError::new(StoreErrorKind::Unavailable, "claim").with_source("packet too large")
                );
            }
            Trap::Hangs => pending().await,
        }
        self.store.claim(request).await
    }
}

#[async_trait]
impl Harness for Server {
    async fn start() -> Self {
        let clock = ManualClock::new();
        Self {
            trap: TRAP.get(),
            began: SystemTime::now(),
            store: MemoryStore::with_clock(clock.clone()),
            clock,
        }
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(Hooked(self.clone()))
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Harness::store(self)
    }

    fn has_real_clock(&self) -> bool {
        true
    }

    async fn elapse(&self, by: Duration) {
        self.clock.advance(by);
    }
}

/// Empty if the case passes.
async fn report(trap: Trap, case: &'static str) -> String {
    let ran = tokio::spawn(TRAP.scope(trap, run_case::<Server>(case))).await;
    ran.err().map_or_default(|failed| message(&*failed.into_panic()))
}

#[tokio::test]
async fn a_wrong_unit_or_zone_is_named_and_whole_seconds_pass() {
    let of = |shows: fn(Duration) -> Duration| report(Trap::Clock(shows), REAL_TIME);
    let (slow, fast, east, coarse) = tokio::join!(
        of(|real| real / 1000),
        of(|real| real * 1000),
        of(|real| real + Duration::from_hours(1)),
        of(|real| Duration::from_secs(real.as_secs())),
    );
    assert!(slow.contains("wrong unit") && fast.contains("wrong unit"), "{slow}\n{fast}");
    assert!(east.contains("wrong time zone"), "{east}");
    assert_eq!(coarse, "");
}

#[tokio::test]
async fn a_failure_shows_the_cause_of_the_stores_error() {
    for case in ["claim_first_takes_the_key", "claim_of_many_has_one_winner"] {
        let why = report(Trap::Refuses, case).await;
        assert!(why.ends_with(": packet too large"), "{why}");
    }
}

#[test]
fn a_walk_shows_the_cause_of_the_stores_error() {
    let why = TRAP.sync_scope(Trap::Breaks, || lockstep::check::<Server>(0..10, 20)).unwrap_err();
    assert!(why.calls() > 0 && why.to_string().contains(": bad page"), "{why}");
}

#[test]
fn a_history_shows_the_cause_of_the_stores_error() {
    let check = |seed| TRAP.sync_scope(Trap::Breaks, || linear::check::<Server>(seed..seed + 1));
    let all: Vec<_> = (0..40).filter_map(|seed| Some(check(seed).err()?.to_string())).collect();
    assert!(all.iter().any(|why| why.contains("caller 0")), "none failed after its preparation: {all:#?}");
    assert!(all.iter().all(|why| why.contains(": bad page")), "{all:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_case_that_hangs_ends_with_its_name_and_its_call() {
    let why = report(Trap::Hangs, "claim_first_takes_the_key").await;
    assert!(why.starts_with("claim_first_takes_the_key") && why.contains("Claim of the key"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_race_that_does_not_end_is_not_blamed_on_its_order() {
    let why = report(Trap::Hangs, "claim_of_many_has_one_winner").await;
    assert!(why.contains("only slow") && !why.contains("these calls ran"), "{why}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_store_gets_fewer_rounds_of_a_race() {
    assert_eq!(report(Trap::Slow, "claim_meets_a_key_that_begins_anew").await, "");
}

#[test]
fn a_failed_race_fits_on_a_screen_and_asks_about_a_lost_swap() {
    let run = |_| trial::run(wrong(Defect::CompleteWithoutCompare), "fence_decides_between_end_and_takeover");
    let Some(Verdict::Rejected(why)) = (0..TRIES).map(run).find(Verdict::is_rejected) else { panic!() };
    assert!(why.lines().count() <= 15 && why.contains("after a lost swap"), "{why}");
}

#[test]
fn a_failure_shows_the_input_and_the_rule() {
    for (defect, words) in [
        (Defect::KeyFoldsCase, r#"the key "KEY" (3 bytes) in the scope "t""#),
        (Defect::KeyTrimmed, r#"the key "key " (4 bytes)"#),
        (Defect::KeyCut, "in the scope \"ssss"),
        (Defect::ScopeCut, "(1023 bytes)"),
        (Defect::ScopeFoldsCase, r#"in the scope "T""#),
        (Defect::AnsweredBeforeWritten, "uncommitted"),
        (Defect::BodyCut, "(65535 bytes in all)\n  likely cause: is the column or the value too short"),
        (Defect::BodyAsText, "came back as \""),
        (Defect::BodyAsJsonb, "parsed and written again"),
        (Defect::HeadersInMap, "likely cause: are the headers kept in a map"),
        (Defect::LeaseWrittenByAppClock, "likely cause: does the store use the database's clock"),
        (Defect::CheckThenInsert, "likely cause: these calls ran at the same time"),
        (Defect::CheckThenInsert, "`SELECT … FOR UPDATE` locks nothing for a new key"),
    ] {
        let verdict =
            (0..TRIES).map(|_| trial::run(wrong(defect), defect.killers()[0])).find(Verdict::is_rejected);
        let Some(Verdict::Rejected(why)) = verdict else { panic!("{defect:?}") };
        assert!(why.contains(words), "{why}");
    }
}
