//! The kinds of defects, and those for every macro but `jobs!`.

use idem_core::{
    admin::{Filter, JobFilter, JobListing, Wanted, copy::StoredMessage},
    outbox::{BatchRequest, DeadLetter},
    store,
};

use Defect::{
    Added, Changed, ClaimsTwice, Found, IgnoresRollback, IgnoresToken, ImportsInReverse, Inbox,
    KeepsItsExpiry, PassesThePaused, Record, RecordsFilter, Request, RetriesThePublished, Searched, Sql,
    TakesAnyName,
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Defect {
    /// An assignment to each new message.
    Added(&'static str),
    /// An assignment to a message after each change that meets a condition.
    Changed(&'static str, &'static str),
    /// The expressions that the inbox takes for its key.
    Inbox(&'static str),
    /// An assignment to a record after each write.
    Record(&'static str),
    /// A statement that runs before the case.
    Sql(&'static str),
    /// A method that also deletes the messages which meet a condition.
    AlsoDeletes(&'static str, &'static str),
    /// A method that takes the token of the latest claim in place of its own.
    IgnoresToken(&'static str),
    /// A method that returns at once, and does not wait.
    Spins(&'static str),

    // These change the argument or the result of a method.
    Request(fn(&mut BatchRequest)),
    Searched(fn(&mut Wanted<'_>)),
    Found(fn(&mut Vec<store::Record>)),
    RecordsFilter(fn(&mut Filter)),
    JobsFilter(fn(&mut JobFilter)),
    JobsPage(fn(&mut JobListing)),
    FailingEvents(fn(&mut Vec<StoredMessage>)),
    FoundMessage(fn(&mut StoredMessage)),
    DeadLetters(fn(&mut [DeadLetter])),

    /// A paused message is left out, but not those behind it.
    PassesThePaused,
    /// A message that is emitted again is still deleted at the end of its `keep`.
    KeepsItsExpiry,
    RetriesThePublished,
    /// Another relay gets the same batch, as if both had read before they wrote.
    ClaimsTwice,
    /// A claim waits for each open transaction until its lock timeout, as with `FOR UPDATE`.
    LocksInSearch,
    /// Claims begin at the highest number that one of them has seen.
    SkipsLowerNumbers,
    /// Claims with one cursor end after the first batch, as if all others were behind the cursor.
    CursorNeverGoesBack,
    /// A claim gives up when 2,000 messages are unpublished.
    StopsAtABacklog,
    NeverAbandoned,
    IgnoresRollback,
    TakesAnyName,
    ImportsInReverse,
    AnyRecordIsInProgress,
    DoubtIsUnknown,
    SweepCountsRecords,
    SweepDoesNotMeasure,
    StuckFailsOnDamage,
    FindMissesDamage,
    ClaimReplacesDamage,
    SweepFailsOnDamage,
    SweepStopsAtDamage,
    FinishesWith201,
    EmitsInPlain,
    WorkCommits,
    ReportsNoDelay,
    NothingIsInProgress,
    /// No defect: the store and its harness have nothing that is optional.
    Minimal,
}

/// A defect, with the case that rejects it and words of the message.
pub(super) type Planted = (Defect, &'static str, &'static str);

const LARGEST: &str = "outbox_keeps_the_largest_message";

/// Of the cases of `outbox!` and `inbox!`, only its own rejects the first defect that each has here.
pub(super) const SUBTLE: &[Planted] = &[
    (Added("payload = coalesce(substr(payload, 1, 65535), x'')"), LARGEST, "the payload of"),
    (Added("headers = substr(headers, 1, 65535)"), LARGEST, "its headers do not decode"),
    (Added("topic = substr(topic, 1, 191)"), LARGEST, "the topic is cut"),
    (Added("content_type = substr(content_type, 1, 100)"), LARGEST, "the content type is cut"),
    (Added("order_key = rtrim(order_key)"), "outbox_compares_bytes", r#"the order key "a ""#),
    (Added("order_key = lower(order_key)"), "outbox_compares_bytes", r#"the order key "A""#),
    (Changed("error = substr(error, 1, 255)", "true"), "outbox_keeps_the_longest_error", "the error is cut"),
    (Changed("tries = old.tries", "old.dead_at"), "outbox_resets_the_tries", "the tries"),
    (
        Changed("due_at = created_at", "error NOTNULL AND token ISNULL"),
        "outbox_waits_for_the_backoff",
        "during the backoff",
    ),
    (KeepsItsExpiry, "outbox_sweep_leaves_the_unpublished", "lost that is emitted again"),
    (IgnoresToken("mark_failed"), "outbox_fences_a_late_failure", "ignores the token"),
    (PassesThePaused, "outbox_paused_topic_stops_its_key", "before the paused one"),
    (RetriesThePublished, "outbox_changes_only_named_messages", "none was dead"),
    (Inbox("lower(consumer), event"), "inbox_compares_bytes", r#"the consumer "A" (1 bytes) is lost"#),
    (Inbox("consumer, rtrim(event)"), "inbox_compares_bytes", r#"the event "a ""#),
    (Inbox("consumer, substr(event, 1, 191)"), "inbox_compares_bytes", "(255 bytes) for the consumer"),
    (Inbox("consumer || ':' || event"), "inbox_compares_bytes", r#"the event ":c""#),
    (
        Record("response_body = substr(response_body, 1, 65535)"),
        "replay_takes_a_large_body",
        "(65535 bytes in all)",
    ),
    (Record("scope = substr(scope, 1, 255)"), "claim_takes_the_longest_names", "(1024 bytes)"),
    (
        Record("scope = replace(scope, '\u{1f4b6}', '?')"),
        "claim_takes_the_longest_names",
        r#"the scope "\u{1f4b6}"#,
    ),
    (
        Record("expires_at = min(expires_at, 2147483647000000)"),
        "lease_takes_the_shortest_and_the_longest",
        "expires_at is",
    ),
];

/// Several cases may reject these.
pub(super) const PLAIN: &[Planted] = &[
    (IgnoresRollback, "outbox_publishes_what_is_committed", "the relay has published"),
    (Request(|it| it.lease /= 2), "outbox_lease_holds_others_off", "during the lease"),
    (IgnoresToken("mark_published"), "outbox_fences_a_replaced_relay", "marked by the old"),
    (ClaimsTwice, "outbox_relays_share_the_work", "published twice"),
    (Changed("tries = old.tries", "tries < old.tries"), "outbox_failure_stops_its_key", "a release does not"),
    (Request(|it| it.skip_dead_letters = true), "outbox_dead_letter_waits", "published after a retry"),
    (Request(|it| it.paused_topics.clear()), "outbox_failing_topic_stops_no_other", "a healthy topic and"),
    (Changed("tries = old.tries", "token NOTNULL"), "outbox_abandoned_message_dies", "each claim counts"),
    (Changed("expires_at = published_at", "true"), "outbox_keeps_published_messages", "after 1 of 2 hours"),
    (Inbox("event"), "inbox_takes_an_event_once", r#"the consumer "mail" (4 bytes) is lost"#),
    (IgnoresRollback, "inbox_forgets_a_rollback", "is lost as a duplicate"),
    (
        Sql("DROP TABLE idempotency_key_inbox;
             CREATE TABLE idempotency_key_inbox (consumer, event, received_at, expires_at)"),
        "inbox_has_one_winner",
        "Ok([true]), Ok([true])",
    ),
    (TakesAnyName, "inbox_refuses_bad_names", "Err(Invalid)"),
    (
        Sql("CREATE TRIGGER defect AFTER INSERT ON idempotency_key_inbox
             BEGIN UPDATE idempotency_key_inbox SET expires_at = received_at + 86400000000; END"),
        "inbox_keeps_its_retention",
        "is taken twice",
    ),
    (Record("name = substr(name, 2)"), "search_finds_names_operations_and_keys", "names: 1"),
    (Found(|it| it.truncate(1)), "search_finds_the_same_request", "SameRequest"),
    (Searched(fold_case), "search_finds_content", "Content"),
    (Found(|it| it.reverse()), "search_finds_the_newest_results", "With"),
    (
        Sql("CREATE TRIGGER defect AFTER INSERT ON idempotency_key_decision
             BEGIN DELETE FROM idempotency_key_decision WHERE id < new.id; END"),
        "search_lists_decisions",
        "left == right",
    ),
    (
        RecordsFilter(|it| it.before = Filter::at(it.before.0)),
        "listing_pages_have_each_record_once",
        "pages of 1",
    ),
    (RecordsFilter(|it| it.route = None), "listing_follows_each_filter", "left: (7"),
    (
        Sql("CREATE TRIGGER defect AFTER UPDATE ON idempotency_key
             BEGIN UPDATE idempotency_key SET created_at = old.created_at WHERE id = new.id; END"),
        "listing_shows_the_new_operation_of_a_key",
        "left == right",
    ),
    (Record("lease_until = expires_at"), "listing_counts_times_and_states", "left: (2, 1, 1, 2)"),
    (Added("error = NULL"), "listing_finds_the_messages_of_an_operation", r#"("topic2", None, None)"#),
    (Added("operation = NULL"), "erase_takes_published_messages", "left: (0, 0)"),
    (Added("tries = 0"), "copy_keeps_messages_and_events", "left: [the message"),
    (ImportsInReverse, "copy_keeps_the_order_of_a_queue", "left: [the message"),
];

fn fold_case(wanted: &mut Wanted<'_>) {
    if let Wanted::Content(text) = wanted {
        *text = text.to_lowercase().leak();
    }
}
