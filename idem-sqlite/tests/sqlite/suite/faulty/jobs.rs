//! The defects for `jobs!`.

use uuid::Uuid;

use super::defects::{
    Defect::{
        Added, AlsoDeletes, AnyRecordIsInProgress, Changed, ClaimReplacesDamage, ClaimsTwice,
        CursorNeverGoesBack, DeadLetters, DoubtIsUnknown, EmitsInPlain, FailingEvents, FindMissesDamage,
        FinishesWith201, FoundMessage, IgnoresRollback, JobsFilter, JobsPage, LocksInSearch, NeverAbandoned,
        NothingIsInProgress, ReportsNoDelay, Request, RetriesThePublished, SkipsLowerNumbers, Spins, Sql,
        StopsAtABacklog, StuckFailsOnDamage, SweepCountsRecords, SweepDoesNotMeasure, SweepFailsOnDamage,
        SweepStopsAtDamage, WorkCommits,
    },
    Planted,
};

const IN_MILLISECONDS: &str = "created_at = min(created_at, max(created_at / 1000, unixepoch() * 1000000)),
    due_at = min(due_at, max(due_at / 1000, unixepoch() * 1000000))";
const NOT_NAMED: &str = "has changed that was not named";

pub(super) const JOBS: &[Planted] = &[
    (Request(|it| it.limit += 1), "jobs_claim_takes_the_longest_due", "more messages than its `limit`"),
    (Changed("due_at = seq", "token ISNULL"), "jobs_claim_takes_the_longest_due", "follow the due times"),
    (Request(|it| it.lease *= 2), "jobs_claim_holds_for_its_lease", "a due message comes"),
    (ClaimsTwice, "jobs_claims_share_nothing", "of 40 jobs"),
    (Added("topic = lower(topic)"), "jobs_claim_leaves_paused_topics", "byte for byte"),
    (
        Request(|it| drop(it.only_topics.take_if(|topics| topics.is_empty()))),
        "jobs_claim_takes_only_its_topics",
        "an empty list of topics",
    ),
    (Request(|it| it.only_topics = None), "jobs_claim_takes_only_its_topics", "topic"),
    (Changed("error = NULL", "tries = 0"), "jobs_claim_takes_first_tries", "whatever its tries"),
    (Changed("order_key = NULL", "error NOTNULL"), "jobs_claim_stops_at_a_gap", "passes a gap"),
    (CursorNeverGoesBack, "jobs_cursor_finds_what_its_pass_frees", "behind a retry"),
    (Changed("token = old.token", "published_at NOTNULL"), "jobs_publishing_needs_the_claim", "the count"),
    (
        Sql("CREATE TRIGGER defect AFTER DELETE ON idempotency_key_outbox
             BEGIN DELETE FROM idempotency_key_outbox WHERE token = old.token; END"),
        "jobs_deleting_needs_the_claim",
        NOT_NAMED,
    ),
    (Changed("token = old.token", "dead_at NOTNULL"), "jobs_failing_needs_the_claim", "that was Dead(5)"),
    (Changed("tries = 0", "tries < old.tries"), "jobs_releasing_needs_the_claim", "Due(2)"),
    (
        Changed("tries = 1", "token = old.token AND due_at = old.due_at"),
        "jobs_emitting_again_spares_claims",
        "that was Claimed(2)",
    ),
    (
        Changed("token = NULL", "due_at < unixepoch() * 1000000"),
        "jobs_token_outlasts_its_lease",
        "nobody has taken over",
    ),
    (RetriesThePublished, "jobs_retry_takes_dead_letters", "that was Due(2)"),
    (AlsoDeletes("discard_dead_letters", "dead_at NOTNULL"), "jobs_discard_takes_dead_letters", NOT_NAMED),
    (AlsoDeletes("discard_messages", "dead_at NOTNULL"), "jobs_discard_takes_the_unpublished", NOT_NAMED),
    (Changed("tries = min(tries, 255)", "true"), "jobs_failures_keep_their_values", "with its `tries`"),
    (
        Sql("CREATE TRIGGER defect BEFORE UPDATE ON idempotency_key_outbox WHEN new.seq > 999 AND new.token ISNULL
             BEGIN SELECT RAISE(IGNORE); END"),
        "jobs_writes_take_long_lists",
        "left: 999",
    ),
    (Added(IN_MILLISECONDS), "jobs_delay_is_kept", "runs before its time; check the unit of `not_before`"),
    (
        Added("created_at = CAST(payload AS TEXT) ->> 'not_before'"),
        "jobs_delay_in_the_past_means_now",
        "just added",
    ),
    (Added("due_at = unixepoch() * 1000000"), "jobs_delay_is_kept", "claimed before its `not_before`"),
    (ReportsNoDelay, "jobs_delay_outlasts_an_early_claim", "`remaining_delay`"),
    (Changed("created_at = due_at", "old.dead_at"), "jobs_delay_outlasts_an_early_claim", "before its time"),
    (Added("created_at = unixepoch() * 1000000"), "jobs_delay_is_no_backlog", "waits before its time"),
    (Added("created_at = unixepoch() * 1000000"), "jobs_delay_survives_a_copy", "before the job's time"),
    (
        Changed("created_at = unixepoch() * 1000000", "token NOTNULL"),
        "jobs_depth_counts_each_state",
        "the age counts from adding",
    ),
    (DeadLetters(<[_]>::reverse), "jobs_dead_letters_are_listed", "the longest dead comes first"),
    (JobsFilter(|it| it.topic = None), "jobs_list_follows_its_filter", "idem.job.payout"),
    (
        JobsPage(|it| it.messages.sort_by_key(|message| message.due_at)),
        "jobs_list_is_ordered_by_time",
        "the order of `dead_at`",
    ),
    (
        JobsFilter(|it| it.after = (it.after.0, i64::MAX, Uuid::max())),
        "jobs_list_pages_have_each_job_once",
        "have 100 of 150 jobs",
    ),
    (
        JobsPage(|it| it.next = it.next.filter(|_| it.messages.len() >= 100)),
        "jobs_list_goes_on_behind_events",
        "behind `JobFilter::WINDOW`",
    ),
    (
        JobsPage(|it| it.next = it.next.filter(|_| !it.messages.is_empty())),
        "jobs_list_goes_on_behind_events",
        "a page without any match",
    ),
    (FailingEvents(|it| it.retain(|event| event.tries > 0)), "jobs_failing_events_are_listed", "the failing events"),
    (FoundMessage(|it| it.headers.clear()), "jobs_are_found_with_their_content", "the headers of"),
    (FoundMessage(|it| it.token = None), "jobs_are_shown_as_they_are", "`token` of a message that is claimed"),
    (IgnoresRollback, "jobs_relay_runs_each_once", "the committed jobs"),
    (StopsAtABacklog, "jobs_relay_passes_a_backlog", "the jobs behind the backlog"),
    (NeverAbandoned, "jobs_relay_sees_abandoned_claims", "only the third job"),
    (DoubtIsUnknown, "jobs_relay_keeps_open_jobs", "check `key_status`"),
    (NothingIsInProgress, "jobs_in_progress_means_not_ended", "false for the key `running`"),
    (AnyRecordIsInProgress, "jobs_in_progress_means_not_ended", "true for the key `failed`"),
    (Spins("wait_for_jobs"), "jobs_commit_wakes_the_relay", "would never rest"),
    (Spins("wait_for_messages"), "jobs_idle_listener_waits", "would never rest"),
    (LocksInSearch, "jobs_open_transaction_holds_up_no_claim", "must not wait for an open transaction"),
    (SkipsLowerNumbers, "jobs_late_commit_is_claimed", "must search from the start"),
    (FinishesWith201, "jobs_finish_commits_result_and_jobs", "the stored response"),
    (
        Sql("CREATE TRIGGER defect BEFORE INSERT ON idempotency_key_outbox
             BEGIN UPDATE idempotency_key_outbox SET due_at = new.due_at WHERE id = new.id; END"),
        "jobs_adding_again_changes_nothing",
        "has made its message due",
    ),
    (EmitsInPlain, "jobs_are_sealed_under_encryption", "`MessageCounter::for_outbox`"),
    (WorkCommits, "jobs_work_cannot_commit", "committed without the result"),
    (SweepCountsRecords, "jobs_sweep_counts_every_row", "the count of a sweep with a limit"),
    (SweepDoesNotMeasure, "jobs_sweep_measures_the_outbox", "`idem_outbox_waiting`"),
    (StuckFailsOnDamage, "jobs_damaged_record_hides_no_other", "must log a damaged record"),
    (FindMissesDamage, "jobs_damaged_record_hides_no_other", "`find` must fail with `Corrupt`"),
    (ClaimReplacesDamage, "jobs_damaged_record_hides_no_other", "`claim` must fail with `Corrupt`"),
    (SweepFailsOnDamage, "jobs_damaged_record_hides_no_other", "a damaged record that has expired"),
    (SweepStopsAtDamage, "jobs_damaged_record_hides_no_other", "beside a damaged one, not 2"),
];
