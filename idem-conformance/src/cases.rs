//! The list of all cases, with the promise that each case checks.

mod admin;
mod ambiguity;
mod cancel;
mod checkpoint;
mod claim;
mod complete;
mod failure;
mod fence;
mod fingerprint;
mod lease;
mod replay;
mod request;
mod resolve;
mod scene;
mod storage;
mod stress;
mod sweep;
#[cfg(test)]
mod tests;
mod wait;

use futures_util::future::BoxFuture;

use crate::bench::Bench;

/// One promise of the contract and its case.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct TestCase {
    /// The name of the case and of its test. It begins with the group.
    pub name: &'static str,
    /// The part of the contract to which the case belongs.
    pub group: &'static str,
    /// The promise in one line.
    pub promise: &'static str,
    pub(crate) run: fn(Bench) -> BoxFuture<'static, ()>,
}

/// The function of a case. The walks own their bench, because each needs an empty store.
macro_rules! run {
    (stress stress_of_random_calls_follows_the_state_functions) => {
        |bench| Box::pin(stress::stress_of_random_calls_follows_the_state_functions(bench))
    };
    ($group:ident $name:ident) => {
        |bench| Box::pin(async move { $group::$name(&bench).await })
    };
}

/// Makes the list of cases, and the macro that makes a test of each. `$d` is a dollar sign.
macro_rules! list {
    (($d:tt) $($group:ident { $($name:ident $promise:literal)+ })+) => {
        pub(crate) const ALL: &[TestCase] = &[$($(
            TestCase {
                name: stringify!($name),
                group: stringify!($group),
                promise: $promise,
                run: run!($group $name),
            },
        )+)+];

        /// Makes one `#[test]` of every case, against the store of this [`Harness`](crate::Harness).
        ///
        /// Each test starts a fresh store in a runtime of its own. A new case of the suite reaches every store with the next build.
        #[macro_export]
        macro_rules! suite {
            ($d harness:ty) => {
                $($(
                    #[test]
                    fn $name() {
                        $d crate::__run_alone($d crate::run_case::<$d harness>(stringify!($name)));
                    }
                )+)+
            };
        }
    };
}

list! { ($)
    claim {
        claim_first_takes_the_key "the first claim takes the key: a new operation with token 1"
        claim_without_sync_holds_the_key "a claim that need not wait for the disk is seen by other claims at once"
        claim_second_waits_for_the_lease
            "while the owner works, a duplicate is told how much of the lease is left"
        claim_is_visible_before_it_returns "every other connection sees a claim once it is answered"
        claim_again_by_its_owner_keeps_the_key "a claim that is sent again keeps its fence and renews its lease"
        claim_again_after_the_lease_keeps_the_key
            "a claim that is sent again after its lease still belongs to its owner, unless it was taken over"
        claim_again_never_shortens_the_lease "a claim that is sent again does not shorten the lease"
        claim_again_hands_over_the_checkpoint
            "a claim that is sent again returns the last checkpoint: this settles a commit whose outcome is unknown"
        claim_again_after_a_takeover_waits
            "after a takeover, the old owner's claim that is sent again waits like any duplicate"
        claim_again_after_the_end_is_answered_by_it
            "a claim that is sent again after the end gets the stored answer, or retries a released operation"
        claim_keeps_scopes_apart "one key in two scopes has two records"
        claim_compares_keys_byte_for_byte "keys that differ in case or in a space at the end are different keys"
        claim_takes_the_longest_names
            "a key of 255 characters in a scope of 1024 bytes is stored whole, with any text"
        claim_takes_text_as_text "quotes, braces, wildcards and commands in a scope or key are plain text"
        claim_of_many_has_one_winner
            "of many first claims at the same time exactly one takes the key, and the others see its lease"
        claim_storm_is_answered
            "each of 64 claims at the same time gets an answer, some perhaps only after a retry"
        claim_of_an_expired_record_starts_anew
            "a claim of an expired record begins a new operation: token 1, no checkpoint, the next version"
        claim_of_an_expired_record_has_one_winner "of many claims of an expired record exactly one wipes it"
        claim_never_expires_what_is_in_progress
            "an operation in progress that is older than its retention is taken over and never wiped"
        claim_meets_a_key_that_begins_anew
            "if a key is freed and swept between two claims, exactly one of the claims gets the key"
        claim_is_answered_by_a_look
            "a look answers as the claim would, says if the key can be taken, and writes nothing"
        claim_refuses_absurd_spans "a lease or retention that no clock can add is refused, and nothing is written"
        claim_keeps_joined_names_apart "no separator, escape or path in a scope or key makes two keys one"
        claim_in_progress_has_no_ttl "an operation in progress outlives its retention in real time too"
        claim_paused_meets_a_key_that_begins_anew
            "a claim that stalls while its key is swept and claimed anew does not become a second owner"
        claim_of_a_damaged_record_is_refused "a record that cannot be read is never taken for missing"
    }
    lease {
        lease_live_is_not_taken_over "a record is not taken over before its lease is over"
        lease_over_is_taken_over "a record can be taken over after its lease: the same operation, the next token"
        lease_takeover_has_one_winner "of many callers that find the lease over exactly one takes the record over"
        lease_takeover_keeps_the_operation
            "a takeover keeps the operation, its fingerprint, age, expiry, checkpoint and the time for repeating"
        lease_takeover_hands_over_the_point "a takeover returns the last owner's recovery point and its number"
        lease_takeover_hands_over_what_its_write_saw
            "a takeover returns the record that its own write saw, not the one of an earlier read"
        lease_takeover_stops_at_a_mark "a takeover at the same instant as a start record does not repeat the effect"
        lease_takeovers_count_the_owners "every takeover raises the token by one"
        lease_of_the_taker_does_not_matter
            "only the owner's lease decides; the lease that the new owner asks for does not matter"
        lease_runs_in_real_time "the store's clock shows the time of day in UTC, and runs at its speed"
        lease_counts_by_the_stores_clock
            "the store writes and judges leases by its own clock, never by the caller's"
        lease_renewed_holds_longer "a renewed lease counts from the renewal"
        lease_renewal_never_shortens "a renewal never shortens a lease"
        lease_renewal_touches_nothing_else "a renewal changes only the lease and the version"
        lease_renewed_with_zero_is_released
            "a renewal by zero releases the lease at once, and the next claim resumes the operation"
        lease_over_can_be_renewed_by_its_owner
            "an owner may renew its lease after the end of the lease, unless the record was taken over"
        lease_of_an_ended_record_cannot_be_renewed "a record that has ended has no lease to renew"
        lease_renewal_races_a_takeover "of a renewal and a takeover at the same time exactly one gets the key"
        lease_takes_the_shortest_and_the_longest "a lease of 1 ms and one of ten years work"
        lease_refuses_absurd_renewals "a renewal is refused unless it is zero or between 1 ms and ten years"
        lease_over_does_not_end_the_work
            "an owner can complete after its lease is over, unless the record was taken over"
    }
    fence {
        fence_after_a_takeover_is_lost "after a takeover no write of the old owner changes the record"
        fence_after_a_retry_is_lost "after a retry no write of the owner that released the key changes the record"
        fence_of_an_earlier_operation_is_lost "the same token in an earlier operation is not the current fence"
        fence_after_a_sweep_is_lost "a write to a swept record is refused and creates no record"
        fence_that_was_never_given_is_lost "a fence that the store never gave is refused"
        fence_of_another_key_is_lost "the fence of one key is not valid for another key"
        fence_of_one_key_moves_no_other "a call changes only the record of its key in its scope"
        fence_tokens_only_grow "within an operation every new owner gets the next token"
        fence_is_never_given_twice
            "the store draws operation ids and never uses one again, not even for a claim that is sent again"
        fence_decides_between_end_and_takeover
            "of a late completion and a takeover at the same time exactly one succeeds"
        fence_decides_between_release_and_takeover
            "a late release and a claim at the same time take effect one after the other, in either order"
        fence_decides_among_the_ends
            "of a completion and a release at the same time exactly one ends the operation"
        fence_stops_a_late_checkpoint
            "a checkpoint at the same time as the end is written before the end or not at all"
        fence_survives_a_decision "after a decision no write of the old owner changes the record"
        fence_paused_meets_a_key_that_begins_anew
            "a write or a decision that stalls while its key is swept and claimed anew leaves the new operation alone"
    }
    complete {
        complete_ends_with_the_answer "a completion stores the answer, and every later claim gets it"
        complete_is_visible_before_it_returns "every other connection sees a completion once it is answered"
        complete_again_keeps_the_first
            "a second completion by the same owner succeeds, keeps the first answer and writes nothing"
        complete_after_a_release_is_lost "a released operation cannot be completed afterwards"
        complete_by_another_owner_is_lost
            "the store never mistakes an owner's completion for another owner's, not even with the same answer"
        complete_takes_an_open_effect "an operation may end with an answer while an effect is open"
        complete_settles_what_is_in_doubt
            "a slow owner that still has the fence may complete an operation in doubt"
        complete_is_kept_from_the_end "the retention of an answer counts from the end, however long the work took"
        complete_never_shrinks_what_was_promised
            "a completion never shortens the retention that the claim promised"
        complete_for_no_time_is_over_at_once
            "a record expires at the exact end of its retention: a retention of zero expires at once"
        complete_keeps_the_rest_of_the_record "a completion changes only the state, the version and the expiry"
        complete_twice_at_once_keeps_one
            "of two completions by one owner at the same time one answer is stored, and both calls succeed"
        complete_takes_the_longest_retention "an answer can be kept for ten years"
        complete_refuses_absurd_retention "a retention above ten years is refused, and the claim stays valid"
    }
    replay {
        replay_is_the_same_every_time "every replay is the stored answer"
        replay_writes_nothing "a replay does not change the record and does not extend its retention"
        replay_lasts_as_long_as_retention
            "an answer is replayed until the end of its retention and not after it, swept or not"
        replay_keeps_every_byte_of_the_body
            "a body comes back byte for byte: empty, NUL, not UTF-8, JSON with spaces and unsorted or repeated names"
        replay_takes_a_large_body "a body of 1 MiB comes back whole"
        replay_distinguishes_no_body_from_an_empty_one
            "204, an empty 200, null and an empty object stay different answers"
        replay_keeps_headers_as_they_were
            "headers keep order, repetition, empty values and bytes that are not ASCII"
        replay_keeps_the_status "every final status comes back as it was"
        replay_is_of_the_owner_that_ended_it
            "the replayed answer is the one of the owner whose completion succeeded"
        replay_is_whole_or_not_there "a claim at the same time as a completion gets the whole answer or none"
    }
    fingerprint {
        fingerprint_of_another_request_is_refused_at_once
            "another request with the key of an operation in progress gets a mismatch at once"
        fingerprint_of_another_request_takes_nothing_over
            "another request does not take over a record whose lease is over"
        fingerprint_of_another_request_is_not_in_doubt
            "another request with the key of an operation in doubt gets a mismatch"
        fingerprint_of_another_request_sees_no_answer "another request never gets the stored answer"
        fingerprint_of_another_request_retries_nothing "another request does not retry a released operation"
        fingerprint_counts_even_for_the_owner "another fingerprint is refused, even with the owner's attempt id"
        fingerprint_refusals_write_nothing "a mismatch changes no byte of the record, in every state"
        fingerprint_of_an_expired_record_is_not_compared "after its retention a key may be used for another request"
        fingerprint_of_an_older_version_is_accepted
            "a request that carries the older fingerprint version can claim the record, and the record keeps it"
        fingerprint_of_an_older_version_still_differs
            "a record is compared with the request's fingerprint of the same version"
        fingerprint_of_an_unknown_version_is_unavailable
            "a record with a version that the request does not carry is neither a mismatch nor a replay"
        fingerprint_keeps_all_its_bytes "all 33 bytes of a fingerprint are stored and compared"
        fingerprint_of_the_winner_decides "if two different requests race for one key, the loser gets a mismatch"
        fingerprint_is_compared_by_the_write
            "another request gets a mismatch, also during a takeover or a renewal"
    }
    checkpoint {
        checkpoint_is_kept_whole "a recovery point comes back whole: name, bytes and number up to their limits"
        checkpoint_changes_nothing_else "a checkpoint changes neither the lease nor the expiry"
        checkpoint_numbers_may_skip "checkpoint numbers may skip"
        checkpoint_again_is_taken_for_itself "a checkpoint that is sent again succeeds and writes nothing"
        checkpoint_number_is_used_once "a used number with another recovery point is refused"
        checkpoint_late_undoes_nothing "a checkpoint that arrives late never undoes a later one"
        checkpoint_numbers_run_over_all_owners "checkpoint numbers continue over takeovers and retries"
        checkpoint_after_the_end_is_lost
            "a record that has ended accepts no checkpoint, not even its last one again"
        checkpoint_refuses_an_absurd_window "a window for repeating of more than ten years is refused"
        checkpoint_until_lets_run_again_in_time
            "a new owner may repeat a begun effect until its time is over; then the operation is in doubt"
        checkpoint_until_now_is_over_now
            "the window for repeating is over at its exact end: a window of zero is over at once"
        checkpoint_until_keeps_the_earlier_end "if two ends are given for repeating, the earlier one counts"
        checkpoint_of_a_claim_is_whole_or_missing
            "the start record of a claim is either ignored, or stored with its rule for repeats and returned"
        checkpoint_never_is_in_doubt_once_stale
            "an effect that may not be repeated is in doubt once the lease is over, and stays in doubt"
        checkpoint_never_is_not_softened "no later start record or result makes such an open effect repeatable"
        checkpoint_always_closes_the_effect "once the result is recorded, the operation may be taken over again"
        checkpoint_again_leaves_the_time "marking an effect again keeps the time until which it may be repeated"
        checkpoint_again_can_be_too_late
            "a new start record after that time is refused, and so is one that is sent again"
        checkpoint_keep_never_raises
            "the result of one effect does not extend the time for repeating another open effect"
        checkpoint_doubt_dates_from_the_later_end
            "the doubt begins at the later of two ends: the lease and the time for repeating"
        checkpoint_survives_takeover_and_retry "an open start record stays open for the next owner"
        checkpoint_pairs_of_one_owner_do_not_cross "of two checkpoints at the same time the higher number stays"
    }
    failure {
        failure_frees_the_key_at_once "a released key can be claimed at once: the same operation, the next token"
        failure_retry_has_one_winner "of many retries of a released operation exactly one runs"
        failure_keeps_the_recovery_point "a retry continues from the last recovery point"
        failure_keeps_the_rest_of_the_record "a release changes only the state, the version and the expiry"
        failure_again_is_the_same "a second release by the same owner succeeds and writes nothing"
        failure_after_completion_is_lost "a completed operation cannot be released afterwards"
        failure_is_refused_while_an_effect_is_open "an unknown outcome never becomes a failure"
        failure_is_taken_after_the_effect_was_withdrawn
            "an operation may be released if its effect certainly did not happen"
        failure_past_the_lease_is_taken
            "an owner may release the key after its lease is over, unless the record was taken over"
        failure_is_kept_from_its_end "a released record is kept for exactly its retention, counted from the end"
        failure_for_no_time_frees_the_key
            "a release with zero retention frees the key: the next claim begins another operation, also for another request"
        failure_refuses_absurd_retention "a retention above ten years is refused, and the claim stays valid"
        failure_meets_a_mark_in_one_order
            "a release at the same time as a start record never frees the key of a begun effect"
    }
    request {
        request_is_kept_whole "the captured request comes back whole: route and bytes up to their limits"
        request_is_stored_only_if_given
            "if the first claim stores no request, the claim of a later owner stores none either"
        request_of_the_first_claim_stays
            "a claim that is sent again, a takeover and a retry keep the request of the first claim"
        request_is_not_taken_from_the_refused "a refused claim stores no request"
        request_of_an_expired_record_is_replaced "a new operation stores the request of its own claim, or none"
        request_of_an_expired_answer_is_not_missed
            "a new operation that replaces an expired answer stores its own request"
        request_survives_what_ends_nothing "renewals, checkpoints and releases keep the captured request"
        request_goes_with_the_answer "a completion deletes the captured request"
        request_goes_with_a_decided_answer
            "a decision to complete deletes the captured request; every other decision keeps it"
    }
    resolve {
        resolve_completes "an operator can end an operation in doubt with an answer"
        resolve_fails_and_the_next_starts_anew
            "an operation in doubt can be declared not done: its recovery point is deleted, its number stays used"
        resolve_forgets_no_recorded_effect "only a decision with an answer may forget a recorded effect"
        resolve_resumes_and_the_next_goes_on
            "an operator can give an operation in doubt a result, and the next claim continues from there"
        resolve_notes_a_stop_and_keeps_the_doubt "after a resumption whose point `keeps_doubt`, no claim takes over"
        resolve_again_is_the_same "a decision that is sent again is recognised and writes nothing"
        resolve_by_another_decision_is_lost "a second, different decision is refused"
        resolve_is_never_taken_for_an_owners_step
            "the store never mistakes an owner's step for this decision, not even with the same answer or point"
        resolve_settles_every_operation_whose_lease_is_over
            "an operation can be settled if its lease is over, in doubt or not, and only then"
        resolve_is_lost_when_the_record_moved
            "a decision is refused if the record has changed since it was read; a renewal is a change"
        resolve_is_of_one_operation "a decision with the id of another operation or another key is refused"
        resolve_fences_off_the_old_owner
            "after a decision the store recognises neither a write nor a claim of the old owner"
        resolve_numbers_a_resumption "the number of a resumption must be one above the last checkpoint"
        resolve_counts_retention_from_the_decision "the retention of a decided answer counts from the decision"
        resolve_resumes_without_moving_the_expiry
            "a resumption does not end the operation: the retention counts from its later end"
        resolve_refuses_absurd_retention "a retention above ten years is refused"
        resolve_is_logged
            "the log has one entry for each accepted decision: the operation, the name, the reason and the time"
        resolve_log_outlives_the_record "a sweep and a new operation do not change the log of decisions"
        resolve_by_two_lets_one_decide "of two decisions at the same time exactly one is accepted and logged"
        resolve_meets_a_late_owner "a decision and a late write of the owner take effect one after the other"
        resolve_log_keeps_keys_apart "the log of a key has no decision about a similar key"
        resolve_log_keeps_many_in_order "the log has each of many decisions about one operation, the oldest first"
        resolve_log_keeps_the_longest_texts "the name and the reason of a decision come back whole, with any text"
    }
    sweep {
        sweep_deletes_what_outlived_its_retention
            "a sweep deletes records that have ended and are older than their retention, and returns their number"
        sweep_keeps_what_is_retained "a sweep keeps records within their retention"
        sweep_counts_retention_from_the_end "the retention counts from the end, however long the work took"
        sweep_never_takes_what_is_in_progress "a sweep never deletes an operation in progress, however old"
        sweep_never_takes_what_is_in_doubt "a sweep never deletes an operation in doubt, however old"
        sweep_deletes_at_most_its_limit "a sweep deletes at most its limit"
        sweep_skips_live_records "records that may not be swept do not count towards the limit"
        sweep_by_many_counts_each_once
            "of many sweeps at the same time exactly one deletes and counts each record"
        sweep_keeps_what_is_claimed_meanwhile
            "a sweep at the same time as a claim of an expired record does not delete the new operation"
        sweep_and_a_late_write_do_not_meet
            "a late write at the same time as a sweep does not bring the record back"
        sweep_of_nothing_deletes_nothing "a sweep of an empty store, or with a limit of zero, deletes nothing"
        sweep_paused_meets_a_key_that_begins_anew
            "a sweep that stalls while its key is swept and claimed anew does not delete the new operation"
    }
    ambiguity {
        ambiguity_of_a_first_claim_is_settled
            "a first claim whose request or reply was lost is settled by sending it again"
        ambiguity_of_an_expired_claim_is_settled
            "a lost claim of an expired record wipes it once when it is sent again"
        ambiguity_of_a_retry_is_settled "a lost retry raises the token once when it is sent again"
        ambiguity_of_a_takeover_is_settled "a lost takeover raises the token once when it is sent again"
        ambiguity_of_a_renewal_is_settled "a lost renewal, also one that releases the lease, can be sent again"
        ambiguity_of_a_checkpoint_is_settled "a lost checkpoint is written once when it is sent again"
        ambiguity_of_a_completion_is_settled
            "a lost completion stores one answer when it is sent again, and the call succeeds"
        ambiguity_of_a_release_is_settled "a lost release can be sent again"
        ambiguity_of_a_decision_is_settled "a lost decision can be sent again"
        ambiguity_of_a_sweep_is_settled "a lost sweep can be sent again"
        ambiguity_of_a_transaction_is_settled_by_its_claim
            "an unknown commit is settled by sending the claim again: the number of the last checkpoint shows the outcome"
        ambiguity_late_claim_takes_nothing "a late claim waits or is answered like any other claim"
        ambiguity_late_takeover_meets_a_renewal
            "a takeover that arrives after a renewal does not take the record over"
        ambiguity_late_claim_holds_for_one_lease
            "a late claim of a free key, whose caller has gone, keeps the key for one lease under a new operation"
        ambiguity_late_renewal_lands_nowhere "a late renewal changes nothing"
        ambiguity_late_checkpoint_lands_nowhere "a late checkpoint changes nothing"
        ambiguity_late_completion_lands_nowhere "a late completion changes nothing"
        ambiguity_late_release_lands_nowhere "a late release changes nothing"
        ambiguity_late_decision_lands_nowhere "a late decision changes nothing"
        ambiguity_late_sweep_keeps_live_records "a late sweep checks each record again before it deletes it"
        ambiguity_among_many_callers_has_one_winner
            "of many claims that are sent again at the same time only the first to arrive gets the key"
    }
    cancel {
        cancel_of_a_first_claim "a first claim may be dropped at any await and sent again"
        cancel_of_an_expired_claim "a claim of an expired record may be dropped at any await and sent again"
        cancel_of_a_retry "a retry may be dropped at any await and sent again"
        cancel_of_a_takeover "a takeover may be dropped at any await and sent again"
        cancel_of_a_renewal
            "a renewal, also one that releases the lease, may be dropped at any await and sent again"
        cancel_of_a_checkpoint "a checkpoint may be dropped at any await and sent again"
        cancel_of_a_completion "a completion may be dropped at any await and sent again"
        cancel_of_a_release "a release may be dropped at any await and sent again"
        cancel_of_a_decision "a decision may be dropped at any await and sent again"
        cancel_of_a_sweep "a sweep may be dropped at any await and sent again"
        cancel_of_a_hundred_leaves_the_store_answering "dropped calls keep no connection, lock or permit"
        cancel_of_a_claim_leaves_nothing_unlisted
            "a dropped first claim that has left a record is listed as stuck, although nobody repeats it"
        cancel_of_a_later_write_leaves_nothing_unlisted
            "after a dropped write a record is still listed or swept, although nobody repeats the write"
        cancel_of_a_decision_leaves_it_logged_or_undone
            "a dropped decision is in both the record and the log, or in neither"
        cancel_of_a_large_write_leaves_a_whole_record
            "a dropped write of a large record leaves the old record or the new one, and no mix of both"
    }
    wait {
        wait_takes_nothing_from_the_owner
            "duplicates that wait hold nothing that the owner needs, however many they are"
        wait_ends_with_the_answer "a duplicate that asks again gets the answer once it is stored"
        wait_ends_with_a_takeover
            "of duplicates that ask again after the lease one takes over, and the others keep waiting"
    }
    admin {
        admin_find_of_nothing_is_nothing "an unknown key has no record"
        admin_find_changes_nothing "reading a record changes nothing, even if its lease is over or it has expired"
        admin_find_sees_what_others_wrote "`find` sees a record that another connection wrote"
        admin_stuck_lists_the_longest_first
            "stuck operations are listed with the longest first, at most the limit"
        admin_stuck_lists_each_kind
            "the limit applies to each kind of stuck operation, by doubt, effect and route"
        admin_stuck_says_for_how_long "the list says how long each operation is stuck, by the store's clock"
        admin_stuck_tells_what_is_in_doubt
            "the list separates operations that wait for a decision from those that the next claim takes over"
        admin_stuck_leaves_out_the_rest "an operation with a live lease or an end is not stuck"
        admin_stuck_lists_a_released_lease "an operation whose lease was released is stuck until the next claim"
        admin_stuck_leads_to_the_record
            "each entry of the list leads to its record, unless the record has changed since"
        admin_stuck_changes_nothing "listing changes nothing"
        admin_notice_of_an_end_changes_nothing "the notice of an end changes no record"
        admin_reaches_beyond_one_page
            "`stuck` and `sweep` reach every record, beyond one page and one batch of the database"
        admin_reaches_every_name "`stuck` and `sweep` reach the record of any scope and key, and no similar one"
        admin_stuck_keeps_similar_kinds_apart
            "routes and recovery points that differ in any byte are different kinds"
        admin_follows_every_write "after each kind of write, `stuck` and `sweep` agree with the record"
        admin_is_never_early
            "no record is listed or swept before its time, whether that is moments or twenty years away"
        admin_passes_a_damaged_record
            "`stuck` and `sweep` go on beyond a damaged record, and keep it until it has expired"
        admin_and_look_read_large_records "`look`, `stuck` and `sweep` treat a large record like a small one"
    }
    stress {
        stress_of_claims_has_one_owner_at_a_time "a key that many callers pass on without a pause never has two owners"
        stress_of_renewals_loses_none "of many writes to one record at the same time none overwrites another"
        stress_of_dropped_writes_overwrites_no_later_one
            "a dropped write happens before or after the next one, and never overwrites it"
        stress_of_reads_sees_only_whole_writes "a read beside a write sees the record before it or after it"
        stress_of_random_calls_follows_the_state_functions
            "random calls, one at a time, give the answers and the records of the state functions"
        stress_of_random_callers_has_an_order "some order of random calls at the same time explains all their answers"
    }
}
