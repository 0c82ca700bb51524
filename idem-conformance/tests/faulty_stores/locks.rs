//! Stores on plain files that leave every rule to the state functions, and do their own locking on real threads.

mod files;
mod store;

use std::{env, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures_util::FutureExt as _;
use idem_conformance::{Harness, async_trait, cases, run_case};
use idem_core::admin::Admin;
use idem_test_helpers::{
    folder_in_memory,
    panics::{QUIET, message},
    rounds,
};
use tokio::runtime::Builder;

use crate::{TRIES, trial::in_quiet_thread};
use files::Files;
use store::Store;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lock {
    /// `flock` on a file beside the record.
    File,
    /// A mutex for each key.
    Mutex,
    /// A service that sets a name if it is absent.
    Service,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mistake {
    LockFileDeletedAfterUse,
    LockFileDeletedBySweep,
    LocksTheFileThatIsReplaced,
    MutexEvictedAfterUse,
    UnlocksTwice,
    FutureHoldsTheLock,
    OverwritesInPlace,
    DeletesAndInserts,
    ScanTripsOverVanishedFile,
    ClockBeforeLock,
    LogEscapesNoTab,
}

#[derive(Clone, Copy, Debug)]
struct Design {
    lock: Lock,
    mistake: Option<Mistake>,
}

tokio::task_local! {
    static DESIGN: Design;
}

struct OnFiles(Store);

#[async_trait]
impl Harness for OnFiles {
    async fn start() -> Self {
        let folder = tempfile::tempdir_in(folder_in_memory().unwrap_or_else(env::temp_dir)).unwrap();
        Self(Store(Arc::new(Files::new(DESIGN.get(), folder))))
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(self.0.clone())
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    async fn elapse(&self, by: Duration) {
        self.0.0.elapse(by);
    }
}

fn failure(design: Design, case: &str) -> Option<String> {
    in_quiet_thread(|| {
        let runtime = Builder::new_multi_thread().worker_threads(2).thread_name(QUIET).enable_all().build();
        let case = AssertUnwindSafe(DESIGN.scope(design, run_case::<OnFiles>(case)));
        runtime.unwrap().block_on(case.catch_unwind()).err().map(|panic| message(&*panic))
    })
}

#[test]
fn a_store_on_files_passes() {
    let design = Design { lock: Lock::File, mistake: None };
    let failures: Vec<_> = cases().iter().filter_map(|case| failure(design, case.name)).collect();
    assert_eq!(failures, [""; 0]);
}

#[test]
fn a_store_with_a_mutex_or_a_lock_service_passes_under_stress() {
    for lock in [Lock::Mutex, Lock::Service] {
        for case in cases().iter().filter(|case| case.group == "stress") {
            assert_eq!(failure(Design { lock, mistake: None }, case.name), None, "{lock:?}");
        }
    }
}

/// With `IDEM_ROUNDS=all`, each of 20 runs has to reject the store. Otherwise one of a few has to.
fn is_rejected(design: Design, case: &str, words: &str) {
    for run in 0..rounds(1, 20) {
        let why = (0..rounds(TRIES, 1)).find_map(|_| failure(design, case));
        let why = why.unwrap_or_else(|| panic!("run {run} of {case} has accepted {design:?}"));
        assert!(why.contains(words), "{why}");
    }
}

macro_rules! mistakes {
    ($($test:ident $lock:ident $mistake:ident $case:ident $words:literal)+) => {
        pub(crate) const KILLERS: &[&str] = &[$(stringify!($case),)+];

        $(#[test]
        fn $test() {
            is_rejected(Design { lock: Lock::$lock, mistake: Some(Mistake::$mistake) }, stringify!($case), $words);
        })+
    };
}

mistakes! {
    a_lock_file_is_deleted_after_use File LockFileDeletedAfterUse
        stress_of_claims_has_one_owner_at_a_time "a lock is deleted or replaced"
    a_sweep_deletes_the_lock_file File LockFileDeletedBySweep
        stress_of_claims_has_one_owner_at_a_time "a lock is deleted or replaced"
    the_lock_is_on_the_file_that_a_write_replaces File LocksTheFileThatIsReplaced
        stress_of_renewals_loses_none "a lock is deleted or replaced"
    a_mutex_leaves_its_map_after_use Mutex MutexEvictedAfterUse
        stress_of_renewals_loses_none "a lock is deleted or replaced"
    a_second_unlock_frees_the_lock_of_the_next_caller Service UnlocksTwice
        stress_of_renewals_loses_none "freed twice"
    the_future_holds_the_lock_and_a_thread_writes File FutureHoldsTheLock
        stress_of_dropped_writes_overwrites_no_later_one "while its write still runs"
    a_record_is_overwritten_in_place File OverwritesInPlace
        stress_of_reads_sees_only_whole_writes "overwritten in place"
    a_record_is_deleted_and_inserted_again Mutex DeletesAndInserts
        stress_of_reads_sees_only_whole_writes "deleted and inserted again"
    a_scan_trips_over_a_vanished_file File ScanTripsOverVanishedFile
        stress_of_reads_sees_only_whole_writes "an entry vanishes"
    the_clock_is_read_before_the_lock Service ClockBeforeLock
        claim_of_many_has_one_winner "the clock read before the lock"
    the_log_escapes_no_tab File LogEscapesNoTab
        resolve_log_keeps_the_longest_texts r#"%\t|,;\r\n 💶 "], and came back as [[" café 💶 ", "'\"\\{}%"]]"#
}
