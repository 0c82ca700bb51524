//! Tests for stores that queue jobs. Implement [`JobHarness`], and name it in [`jobs!`](crate::jobs!).
//!
//! The cases add to those of [`outbox!`](crate::outbox!), so run both. A case that needs an optional method
//! or a hook passes without it, and prints "skipped" and the missing name to standard error.

mod claims;
mod delays;
mod harness;
mod lists;
mod operators;
mod relay;
mod scene;
#[cfg(feature = "sqlite")]
mod sqlite;
mod transactions;
mod worker;
mod writes;

#[doc(no_inline)]
pub use futures_util::future::BoxFuture;

use crate::suite::{group, judge};
pub use harness::JobHarness;
use scene::Scene;

type Run = for<'a> fn(&'a Scene) -> BoxFuture<'a, ()>;

/// Makes the list of cases and the macro. No case is generic, so a harness compiles none of them again.
macro_rules! list {
    (($d:tt) $($module:ident { $($name:ident $promise:literal)+ })+) => {
        /// The cases: their names and promises.
        pub const CASES: &[(&str, &str)] = &[$($((stringify!($name), $promise),)+)+];

        const RUNS: &[Run] = &[$($(|scene| Box::pin($module::$name(scene)),)+)+];

        group! { ($d) tests of jobs; $($($name)+)+ }
    };
}

list! { ($)
    claims {
        jobs_claim_takes_the_longest_due "a claim takes at most `limit` messages, the longest due first"
        jobs_claim_holds_for_its_lease "each claim counts one try, and holds its messages for its own `lease`"
        jobs_claims_share_nothing "claims at the same time never get the same message"
        jobs_claim_leaves_paused_topics "a claim leaves out exactly the `paused_topics`"
        jobs_claim_takes_only_its_topics "with `only_topics`, a claim treats all other topics as paused"
        jobs_claim_takes_first_tries "of the topics in `first_tries`, a claim takes the messages without an error"
        jobs_claim_stops_at_a_gap "no message passes an earlier one of its order key, except a skipped dead letter"
        jobs_cursor_finds_what_its_pass_frees "one pass reaches the older messages behind one that it publishes"
    }
    writes {
        jobs_publishing_needs_the_claim "`mark_published` ends and counts the named messages that its token holds"
        jobs_deleting_needs_the_claim "a `keep` of zero deletes only the named messages that the token holds"
        jobs_failing_needs_the_claim "`mark_failed` changes and returns the named messages that its token holds"
        jobs_releasing_needs_the_claim "`release_messages` frees and counts the named messages that its token holds"
        jobs_token_outlasts_its_lease "a token holds its messages after the lease, until another claim takes them"
        jobs_emitting_again_spares_claims "`emit_again` restarts the named messages that no relay holds"
        jobs_retry_takes_dead_letters "`retry_dead_letters` restarts and counts the named dead letters"
        jobs_discard_takes_dead_letters "`discard_dead_letters` deletes and counts the named dead letters"
        jobs_discard_takes_the_unpublished "`discard_messages` deletes and counts the named unpublished messages"
        jobs_failures_keep_their_values "each failure of a call has its own `tries`, `retry_after` and `is_dead`"
        jobs_writes_take_long_lists "a write changes each of more than a thousand messages"
    }
    delays {
        jobs_delay_is_kept "a delayed job does not run before `not_before`, and runs once that time has come"
        jobs_delay_in_the_past_means_now "a job whose time has passed is due at once, and its age starts at zero"
        jobs_delay_outlasts_an_early_claim "a claim reports `remaining_delay`, whatever has made the job due"
        jobs_delay_is_no_backlog "a delayed job counts as waiting, and ages, only from its time on"
        jobs_delay_survives_a_copy "a delayed job is exported and imported with its time as `created_at`"
    }
    operators {
        jobs_depth_counts_each_state "the depth counts waiting and dead messages, and has the age of the oldest"
        jobs_dead_letters_are_listed "`dead_letters` lists at most `limit`, the longest dead first, with each field"
    }
    lists {
        jobs_list_follows_its_filter "`list_jobs` lists exactly the jobs of its state and topic"
        jobs_list_is_ordered_by_time "jobs are listed by `due_at` and dead ones by `dead_at`, from any time on"
        jobs_list_pages_have_each_job_once "pages have each job once, also if many are due at one time"
        jobs_list_goes_on_behind_events "a page that ends among events has a `next` that leads to the later jobs"
        jobs_are_found_with_their_content "`find_messages` returns exactly the named messages, with their content"
        jobs_are_shown_as_they_are "a message that is found or listed has the times, tries and error of its state"
        jobs_failing_events_are_listed "`failing_events` lists the waiting events that have an error, the oldest first"
    }
    relay {
        jobs_relay_runs_each_once "a relay runs each queued and delayed job once, and publishes only the events"
        jobs_relay_passes_a_backlog "one pass ends the jobs and events of an order key behind a blocked backlog"
        jobs_relay_sees_abandoned_claims "`was_abandoned` is true only if the last claim ended without a result"
        jobs_relay_keeps_open_jobs "after its last try a failed job becomes a dead letter, and an open one does not"
        jobs_in_progress_means_not_ended "`is_in_progress` is true exactly for a record that has not ended"
        jobs_commit_wakes_the_relay "`wait_for_jobs` waits, and returns when this process commits a job"
        jobs_idle_listener_waits "`wait_for_messages` waits while nothing is added"
    }
    transactions {
        jobs_open_transaction_holds_up_no_claim "a claim neither sees an uncommitted job nor waits for it"
        jobs_late_commit_is_claimed "a job that commits after newer ones were published is still claimed"
        jobs_finish_commits_result_and_jobs "`finish` commits the result as JSON with status 200, and the messages"
        jobs_adding_again_changes_nothing "a message whose id is added again keeps its state, time and tries"
        jobs_are_sealed_under_encryption "under `Encrypted`, a transaction stores messages as `for_outbox` seals them"
        jobs_work_cannot_commit "a statement of the work cannot commit a part of the operation's transaction"
    }
    worker {
        jobs_sweep_counts_every_row "the limit and the count of a sweep cover records, messages and markers"
        jobs_sweep_measures_the_outbox "a sweep calls `outbox::measure`, so that alerts work without a relay"
        jobs_damaged_record_hides_no_other "a damaged record is never missing, and `stuck` and `sweep` go on after it"
    }
}

/// Runs one case against a fresh store. Needs a tokio runtime with more than one worker.
///
/// # Panics
/// If the store breaks the promise: the message has the case's name, its promise and what was seen. Also if
/// no case has this name.
pub async fn run_case<H: JobHarness>(name: &str) {
    __run_on(name, H::start()).await;
}

/// Like [`run_case`], for a harness whose start needs arguments. Returns what the case has skipped. Not a
/// stable interface.
#[doc(hidden)]
pub async fn __run_on(name: &str, start: impl Future<Output: JobHarness> + Send) -> Vec<&'static str> {
    run(name, Box::pin(async { Scene::of(start.await) })).await
}

async fn run(name: &str, start: BoxFuture<'_, Scene>) -> Vec<&'static str> {
    let Some(((_, promise), run)) = CASES.iter().zip(RUNS).find(|((case, _), _)| *case == name) else {
        panic!("there is no case {name}; `CASES` lists them all");
    };
    let mut skipped = Vec::new();
    let trial = async {
        let scene = start.await;
        run(&scene).await;
        skipped = scene.skipped();
    };
    judge(name, promise, Box::pin(trial)).await;
    skipped
}
