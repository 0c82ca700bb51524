//! Runs tests on mutants, several at a time.

use std::{
    cell::RefCell,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use idem_conformance::{lifecycle, run_case};
use idem_test_support::{
    Database,
    panics::{QUIET, message, quiet},
    postgres,
};
use sqlx::postgres::PgPoolOptions;
use tokio::runtime::Runtime;

use super::{
    super::{
        durable, impossible, late, locks, marks, overtaken,
        scripts::{Runner, Section, sections},
        sweeps,
    },
    mutant::{MUTANT, Mutant, OwnTable, STORE},
};
use crate::PostgresStore;

/// The one case of its group that is about the claim.
const OF_TOMBSTONES: &str = "cancel_stops_every_request";

/// The number of lanes. Each one waits for the server most of the time.
const LANES: usize = 6;

/// The connections of a lane. Few, since each new one prepares every statement again.
const CONNECTIONS: u32 = 4;

macro_rules! of_our_own {
    ($($module:ident { $($name:ident)+ })+) => {
        /// Tests for cases that the suite does not know: locked rows, and rows that no store could have
        /// written.
        const OF_OUR_OWN: &[(&str, fn())] = &[$($((stringify!($name), $module::$name),)+)+];
    };
}

of_our_own! {
    locks {
        a_mark_that_waited_past_its_time_is_too_late
        a_renewal_counts_its_lease_from_the_end_of_the_wait
        one_of_the_takeovers_that_wait_for_a_lock_wins
        a_claim_that_waited_behind_a_renewal_takes_nothing_over
        a_claim_that_waited_behind_the_end_replays
        a_claim_waits_for_no_other_key
        a_claim_behind_an_uncommitted_insert_is_not_done
        a_claim_whose_insert_was_blocked_still_gets_the_stored_answer
        writes_behind_a_lock_are_not_done_and_reads_do_not_wait
        a_claim_sent_again_that_waited_behind_its_own_end_retries
    }
    durable {
        each_write_of_a_record_waits_for_the_disk
    }
    marks {
        only_a_new_record_gets_the_mark_of_its_claim
    }
    impossible {
        impossible_rows_are_corrupt_and_nothing_runs
    }
    late {
        an_operation_that_takes_long_is_flagged_once
        an_old_operation_that_is_tried_again_is_found
        an_operation_whose_claim_is_committed_late_is_found
        a_locked_operation_is_flagged_later
        one_sweep_at_a_time_looks_for_late_operations
        the_search_goes_on_in_steps
        a_table_from_another_server_is_searched
        a_decision_takes_the_flag_away
        an_order_leaves_the_doubt_in_one_write
    }
    overtaken {
        a_takeover_that_waited_behind_a_renewal_takes_nothing
        a_takeover_that_waited_behind_a_mark_does_not_run
        a_re_issue_of_an_earlier_operation_lands_nowhere
        a_re_issue_of_an_earlier_token_lands_nowhere
        a_takeover_of_an_earlier_operation_lands_nowhere
        a_takeover_that_arrives_after_another_lands_nowhere
        a_wipe_that_arrives_after_a_retry_lands_nowhere
        a_wipe_of_an_earlier_operation_lands_nowhere
        a_retry_that_waited_past_the_retention_starts_anew
        a_wipe_judges_the_expiry_again
        a_wipe_that_waited_behind_another_leaves_it_alone
        a_re_issue_that_waited_behind_its_release_retries
        a_release_that_waited_behind_an_answer_is_lost
        a_decision_that_waited_behind_its_owner_is_lost
        the_log_of_decisions_goes_by_their_time
    }
    sweeps {
        a_sweep_skips_a_row_that_is_being_claimed_again
        a_batch_is_bounded_with_any_query_plan
        a_sweep_keeps_only_the_tombstones_of_dead_letters
    }
}

static SECTIONS: LazyLock<Vec<Section>> = LazyLock::new(sections);

pub(super) fn sections_of(statement: &str) -> impl Iterator<Item = &'static Section> {
    SECTIONS.iter().filter(move |section| section.subjects.iter().any(|subject| subject == statement))
}

/// The tests that may fail with a mutant of this statement: its scripts, or else all others.
pub(super) fn cases_of(statement: &str) -> Vec<&'static str> {
    let mut scripts: Vec<_> = sections_of(statement).map(|section| section.script).collect();
    scripts.dedup();
    if !scripts.is_empty() {
        return scripts;
    }
    // A killer has to fail in every run, and these cases depend on chance.
    let suite = idem_conformance::cases().iter().filter(|case| case.group != "stress").map(|case| case.name);
    // This case only waits for a TTL, which no statement sets.
    let suite = suite.filter(|name| *name != "claim_in_progress_has_no_ttl");
    suite.chain(OF_OUR_OWN.iter().map(|(name, _)| *name)).chain([OF_TOMBSTONES]).collect()
}

/// Calls `work` with each item, in order and several at a time.
pub(super) fn in_lanes<T: Sync, R: Send>(items: &[T], work: impl Fn(&Lane, &T) -> R + Sync) -> Vec<R> {
    quiet();
    let next = AtomicUsize::new(0);
    let run = || {
        let lane = Lane::new();
        let mut done = Vec::new();
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(number) else { return done };
            done.push((number, work(&lane, item)));
        }
    };
    let mut done: Vec<_> = thread::scope(|scope| {
        let thread =
            || thread::Builder::new().name(QUIET.to_owned()).spawn_scoped(scope, run).expect("a thread");
        let lanes: Vec<_> = (0..LANES.min(items.len())).map(|_| thread()).collect();
        lanes
            .into_iter()
            .flat_map(|it| it.join().unwrap_or_else(|why| panic!("{}", message(&*why))))
            .collect()
    });
    done.sort_by_key(|(number, _)| *number);
    done.into_iter().map(|(_, result)| result).collect()
}

/// A thread with its own database for the tables of its tests.
pub(super) struct Lane {
    runner: RefCell<Runner>,
    runtime: Runtime,
    _database: Database,
}

impl Lane {
    fn new() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name(QUIET)
            .enable_all()
            .build()
            .expect("a runtime");
        let database = runtime.block_on(async {
            let database = postgres().database().await;
            // Most of these plans are used only a few times.
            let options = database.options().options([("plan_cache_mode", "force_generic_plan")]);
            let pool = PgPoolOptions::new().max_connections(CONNECTIONS).test_before_acquire(false);
            let store = PostgresStore::new(pool.connect_lazy_with(options)).await.expect("a store");
            store.migrate().await.expect("a table");
            STORE.set(Some(store));
            database
        });
        let runner = RefCell::new(runtime.block_on(Runner::new(&database)));
        Self { runner, runtime, _database: database }
    }

    /// Returns why this test fails with the mutant, or with the shipped statement.
    pub(super) fn failure(&self, mutant: &Mutant, is_mutated: bool, case: &str) -> Option<String> {
        if sections_of(&mutant.statement).any(|section| section.script == case) {
            let text = if is_mutated { &mutant.mutated } else { &mutant.shipped };
            let run = |section| self.runtime.block_on(self.runner.borrow_mut().run(section, text)).err();
            return sections_of(&mutant.statement).find_map(run);
        }
        MUTANT.set(is_mutated.then(|| mutant.clone()));
        let outcome =
            catch_unwind(AssertUnwindSafe(|| match OF_OUR_OWN.iter().find(|(name, _)| *name == case) {
                Some((_, test)) => test(),
                None if case == OF_TOMBSTONES => self.runtime.block_on(lifecycle::run_case::<OwnTable>(case)),
                None => self.runtime.block_on(run_case::<OwnTable>(case)),
            }));
        outcome.err().map(|panic| message(&*panic))
    }
}
