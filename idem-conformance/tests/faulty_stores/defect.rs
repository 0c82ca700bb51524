//! The faulty stores: the defect of each, and the cases that must detect it.

macro_rules! defects {
    ($($name:ident $wrong:literal [$($killer:ident)+])+) => {
        /// The one rule that a store breaks.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Defect {
            $(#[doc = $wrong] $name,)+
        }

        impl Defect {
            pub(crate) const ALL: &[Self] = &[$(Self::$name,)+];

            /// Describes the defect.
            pub(crate) const fn wrong(self) -> &'static str {
                match self {
                    $(Self::$name => $wrong,)+
                }
            }

            /// Whether a walk cannot detect the defect. Such a defect shows only in calls at the same time, dropped calls, many
            /// callers, notices, long scopes and bodies, wildcards, recovery points that differ only in their
            /// names, or points that only an engine writes.
            pub(crate) const fn escapes_a_walk(self) -> bool {
                matches!(
                    self,
                    Self::CheckThenInsert
                        | Self::ExpiredWithoutCompare
                        | Self::RetryWithoutCompare
                        | Self::TakeoverWithoutCompare
                        | Self::SwapsByVersion
                        | Self::TakeoverComparesOnlyToken
                        | Self::TakeoverSkipsLease
                        | Self::TakeoverSkipsMark
                        | Self::TakeoverSkipsState
                        | Self::TakeoverHandsOverOldRead
                        | Self::RenewWithoutCompare
                        | Self::CheckpointWithoutCompare
                        | Self::CheckpointIgnoresName
                        | Self::CompleteWithoutCompare
                        | Self::ReleaseWithoutCompare
                        | Self::ResolveWithoutCompare
                        | Self::ResolveForgetsEffects
                        | Self::ResolveEndsDoubt
                        | Self::StartRecordRepeats
                        | Self::UnsyncedClaimUnseen
                        | Self::SweepPicksThenDeletes
                        | Self::SweepCountsPicks
                        | Self::WedgedByDrop
                        | Self::WaitersHoldConnections
                        | Self::NoticeDeletes
                        | Self::ScopeCut
                        | Self::KeyAsPattern
                        | Self::BodyCut
                        | Self::LogsRepeats
                        | Self::LogsRefusals
                        | Self::LogGoesWithRecord
                )
            }

            /// Whether two calls at the same time can show the defect, in any state.
            pub(crate) const fn shows_in_histories(self) -> bool {
                self.escapes_a_walk() && !matches!(self, Self::ScopeCut | Self::KeyAsPattern | Self::BodyCut | Self::SwapsByVersion | Self::WedgedByDrop | Self::WaitersHoldConnections | Self::NoticeDeletes | Self::CheckpointIgnoresName | Self::ResolveForgetsEffects | Self::ResolveEndsDoubt | Self::StartRecordRepeats | Self::UnsyncedClaimUnseen | Self::LogsRepeats | Self::LogsRefusals | Self::LogGoesWithRecord)
            }

            /// The cases whose promise the defect breaks. Each of them must reject the store.
            pub(crate) const fn killers(self) -> &'static [&'static str] {
                match self {
                    $(Self::$name => &[$(stringify!($killer)),+],)+
                }
            }
        }
    };
}

defects! {
    // Names and bytes.
    ScopeNotInKey "looks up records by the key alone" [claim_keeps_scopes_apart]
    KeyFoldsCase "compares keys without regard to case" [claim_compares_keys_byte_for_byte]
    KeyTrimmed "trims keys" [claim_compares_keys_byte_for_byte]
    ScopeAndKeyJoined "joins scope and key without a separator" [claim_compares_keys_byte_for_byte]
    KeyAsPattern "takes one wildcard in a key for another" [claim_takes_text_as_text]
    KeyCut "keeps only 64 characters of a key" [claim_takes_the_longest_names]
    ScopeCut "compares only 700 characters of a scope" [claim_takes_the_longest_names]
    ScopeFoldsCase "compares scopes without regard to case" [claim_compares_keys_byte_for_byte]
    HeadersInMap "keeps headers in a map" [replay_keeps_headers_as_they_were]
    HeadersAsText "keeps header values as UTF-8" [replay_keeps_headers_as_they_were]
    BodyAsText "keeps bodies as UTF-8" [replay_keeps_every_byte_of_the_body]
    BodyAsJsonb "keeps a body as `jsonb` where that type takes it" [replay_keeps_every_byte_of_the_body]
    BodyCut "keeps only 65,535 bytes of a body" [replay_takes_a_large_body]
    BodyNullIfEmpty "keeps an empty body as null" [replay_distinguishes_no_body_from_an_empty_one]
    StatusForgotten "replays everything as 200"
        [replay_keeps_the_status replay_is_the_same_every_time replay_is_whole_or_not_there]
    PointAsText "keeps the data of a recovery point as UTF-8" [checkpoint_is_kept_whole]
    FingerprintCut "keeps and compares half of a fingerprint" [fingerprint_keeps_all_its_bytes]

    // Steps that read first and write later.
    CheckThenInsert "looks for a record, then inserts one" [claim_of_many_has_one_winner]
    ExpiredWithoutCompare "wipes an expired record that another claim has already wiped" [claim_of_an_expired_record_has_one_winner]
    RetryWithoutCompare "retries a released record that another claim has already retried" [failure_retry_has_one_winner]
    TakeoverWithoutCompare "takes over without comparing the record again" [lease_takeover_has_one_winner]
    TakeoverComparesOnlyToken "takes over if only the token is still the same" [lease_takeover_stops_at_a_mark lease_renewal_races_a_takeover]
    TakeoverSkipsLease "takes over without checking the lease again" [lease_renewal_races_a_takeover]
    TakeoverSkipsMark "takes over without checking for a mark again" [lease_takeover_stops_at_a_mark]
    TakeoverSkipsState "takes over without checking whether the record has ended meanwhile" [fence_decides_between_end_and_takeover]
    TakeoverHandsOverOldRead "returns the recovery point that it read before its write" [lease_takeover_hands_over_what_its_write_saw]
    RenewWithoutCompare "checks the fence first, and then renews without it" [lease_renewal_races_a_takeover stress_of_random_callers_has_an_order]
    CheckpointWithoutCompare "checks the fence first, and then writes the checkpoint without it" [fence_stops_a_late_checkpoint]
    CompleteWithoutCompare "checks the fence first, and then completes without it" [fence_decides_between_end_and_takeover]
    ReleaseWithoutCompare "checks the fence first, and then releases without it" [fence_decides_between_release_and_takeover]
    ResolveWithoutCompare "checks the version first, and then decides without it"
        [resolve_by_two_lets_one_decide resolve_meets_a_late_owner]
    SwapsByVersion "compares only the version before it writes a claim" [claim_meets_a_key_that_begins_anew]
    SweepPicksThenDeletes "selects expired records, and later deletes the records that have these keys by then" [sweep_keeps_what_is_claimed_meanwhile]
    AnsweredBeforeWritten "answers before other connections see its write" [claim_is_visible_before_it_returns complete_is_visible_before_it_returns]
    ReadsFromCopy "reads from a replica that lags by one write" [complete_ends_with_the_answer wait_ends_with_the_answer]
    DoneButUnavailable "reports `Unavailable` for a step that it did" [claim_first_takes_the_key claim_storm_is_answered]
    WedgedByDrop "keeps its lock when a call is dropped" [cancel_of_a_first_claim cancel_of_a_hundred_leaves_the_store_answering]
    WaitersHoldConnections "keeps the connection of a duplicate that has to wait" [wait_takes_nothing_from_the_owner]

    // Claims.
    LookTakes "takes the key on a look" [claim_is_answered_by_a_look]
    LookIgnoresFingerprint "shows the stored response to a look of another request" [claim_is_answered_by_a_look]
    ClaimClampsSpans "clamps a lease or retention that it cannot add" [claim_refuses_absurd_spans]
    LeaseBoundaryOpen "treats a lease as live at the exact end of the lease" [lease_renewed_with_zero_is_released]
    ExpiryBoundaryOpen "keeps a record at the exact time of its expiry" [complete_for_no_time_is_over_at_once]
    RepeatBoundaryClosed "repeats the work at the exact end of the time for repeating" [checkpoint_until_now_is_over_now]
    NeverTakenOver "never takes over a record whose lease is over"
        [lease_over_is_taken_over wait_ends_with_a_takeover ambiguity_late_claim_holds_for_one_lease]
    TakenOverWhileLive "takes over a record whose lease is live"
        [lease_live_is_not_taken_over claim_second_waits_for_the_lease claim_again_after_a_takeover_waits
         ambiguity_late_claim_takes_nothing ambiguity_late_takeover_meets_a_renewal]
    LeaseByTakersSpan "judges the owner's lease by the length that the new caller asks for" [lease_of_the_taker_does_not_matter]
    LeaseByAppClock "judges leases by the caller's clock" [lease_over_is_taken_over]
    LeaseWrittenByAppClock "writes leases by the caller's clock"
        [lease_counts_by_the_stores_clock lease_renewed_holds_longer]
    ExpiryByAppClock "judges expiry by the caller's clock" [claim_of_an_expired_record_starts_anew replay_lasts_as_long_as_retention]
    ExpiredIsReplayed "replays an expired answer until a sweep deletes it"
        [replay_lasts_as_long_as_retention claim_of_an_expired_record_starts_anew
         fingerprint_of_an_expired_record_is_not_compared]
    InProgressExpires "wipes an operation in progress once its retention is over" [claim_never_expires_what_is_in_progress]
    TakeoverKeepsToken "takes over with the token of the previous owner" [lease_takeovers_count_the_owners fence_after_a_takeover_is_lost stress_of_random_calls_follows_the_state_functions]
    RetryKeepsToken "retries with the token of the previous owner" [fence_after_a_retry_is_lost fence_tokens_only_grow]
    TakeoverStartsAnew "takes over as a new operation" [lease_takeover_keeps_the_operation]
    TakeoverIgnoresFingerprint "takes over for another request" [fingerprint_of_another_request_takes_nothing_over]
    TakeoverRewritesFingerprint "writes the new owner's fingerprint into the record" [fingerprint_of_an_older_version_is_accepted]
    TakeoverForgetsPoint "does not return the recovery point" [lease_takeover_hands_over_the_point]
    TakeoverForgetsMark "forgets the open mark of the previous owner" [checkpoint_survives_takeover_and_retry lease_takeover_keeps_the_operation]
    TakeoverMovesExpiry "moves the expiry when it takes over" [lease_takeover_keeps_the_operation]
    RetryForgetsPoint "starts a retry from the beginning" [failure_keeps_the_recovery_point]
    RetryWaitsForLease "makes a retry wait for the lease of the owner that released the key"
        [failure_frees_the_key_at_once claim_again_after_the_end_is_answered_by_it]
    RetryIgnoresFingerprint "retries for another request" [fingerprint_of_another_request_retries_nothing]
    ReplayIgnoresFingerprint "replays to another request" [fingerprint_of_another_request_sees_no_answer]
    ReplayExtends "extends the retention of what it replays" [replay_writes_nothing]
    LiveIgnoresFingerprint "lets another request wait instead of reporting the mismatch"
        [fingerprint_of_another_request_is_refused_at_once fingerprint_of_the_winner_decides
         fingerprint_is_compared_by_the_write]
    DoubtIgnoresFingerprint "reports the doubt to another request" [fingerprint_of_another_request_is_not_in_doubt]
    OwnerSkipsFingerprint "accepts another fingerprint if the attempt id is the same" [fingerprint_counts_even_for_the_owner]
    MismatchExtendsLease "renews the lease of a mismatch" [fingerprint_refusals_write_nothing]
    UnknownVersionMismatches "treats an unknown fingerprint version as another request" [fingerprint_of_an_unknown_version_is_unavailable]
    UnknownVersionAccepted "treats an unknown fingerprint version as the same request" [fingerprint_of_an_unknown_version_is_unavailable]
    OlderVersionsForgotten "compares only fingerprints of the current version"
        [fingerprint_of_an_older_version_is_accepted fingerprint_of_an_older_version_still_differs]
    WipeKeepsOperation "keeps the operation id when it wipes a record" [fence_of_an_earlier_operation_is_lost claim_of_an_expired_record_starts_anew]
    AttemptIsOperation "uses the caller's attempt id as the operation id" [fence_is_never_given_twice]
    WipeKeepsToken "keeps the token when it wipes a record" [claim_of_an_expired_record_starts_anew]
    WipeRestartsVersion "counts versions from 1 again when it wipes a record" [claim_of_an_expired_record_starts_anew]
    WipeKeepsPoint "keeps the recovery point when it wipes a record" [claim_of_an_expired_record_starts_anew]
    OwnClaimConflicts "does not recognise a claim that is sent again"
        [claim_again_by_its_owner_keeps_the_key ambiguity_of_a_first_claim_is_settled
         ambiguity_of_an_expired_claim_is_settled ambiguity_among_many_callers_has_one_winner
         cancel_of_an_expired_claim cancel_of_a_retry cancel_of_a_takeover ambiguity_of_a_retry_is_settled
         ambiguity_of_a_takeover_is_settled]
    OwnClaimNotRenewed "does not renew the lease when a claim is sent again" [claim_again_by_its_owner_keeps_the_key]
    OwnClaimRaisesToken "takes over from its own caller" [claim_again_after_the_lease_keeps_the_key]
    OwnClaimShortensLease "shortens the lease when a claim is sent again" [claim_again_never_shortens_the_lease]
    OwnClaimForgetsPoint "returns no checkpoint when a claim is sent again" [claim_again_hands_over_the_checkpoint ambiguity_of_a_transaction_is_settled_by_its_claim]
    DoubtIsRunAgain "repeats work that may not be repeated" [checkpoint_never_is_in_doubt_once_stale]
    RepeatNeverEnds "repeats a marked effect without a time limit" [checkpoint_until_lets_run_again_in_time]
    DoubtSinceLease "dates the doubt from the lease alone" [checkpoint_doubt_dates_from_the_later_end]
    RetryAfterZero "tells a duplicate to ask again at once" [claim_second_waits_for_the_lease]
    RetryAfterWholeLease "tells a duplicate to wait for a whole lease"
        [claim_second_waits_for_the_lease lease_takes_the_shortest_and_the_longest]

    // Requests.
    RequestForgotten "does not keep the captured request" [request_is_kept_whole]
    RequestAsText "keeps the captured request as UTF-8" [request_is_kept_whole]
    RequestWithoutRoute "keeps the bytes of a request but not its route" [request_is_kept_whole]
    RequestOfTheTaker "replaces the captured request by the new owner's" [request_of_the_first_claim_stays]
    RequestOfTheTakerIfNone "stores the new owner's request if there is none" [request_is_stored_only_if_given]
    RequestOfTheRetry "stores the request of a retry" [request_of_the_first_claim_stays]
    RequestOfTheWaiting "stores the request of a claim that has to wait" [request_is_not_taken_from_the_refused]
    RequestOutlivesWipe "keeps the old captured request when it wipes a record" [request_of_an_expired_record_is_replaced]
    RequestForgottenByWipe "stores no request when it wipes a record" [request_of_an_expired_record_is_replaced request_of_an_expired_answer_is_not_missed]
    RequestOutlivesAnswer "keeps the captured request beside the answer" [request_goes_with_the_answer request_goes_with_a_decided_answer]
    RequestForgottenByRelease "deletes the captured request on a release" [request_survives_what_ends_nothing]
    RequestForgottenByCheckpoint "deletes the captured request on a checkpoint" [request_survives_what_ends_nothing]
    RequestForgottenByDecision "deletes the captured request on every decision" [request_goes_with_a_decided_answer]

    UnsyncedClaimUnseen "takes a claim that needs no sync for one that needs no write" [claim_without_sync_holds_the_key]
    StartRecordRepeats "stores the start record of a claim without its rule for repeats" [checkpoint_of_a_claim_is_whole_or_missing]

    // Renewals.
    RenewWithoutFence "renews without checking the fence"
        [fence_after_a_takeover_is_lost ambiguity_late_renewal_lands_nowhere]
    RenewsEveryScope "renews the key in every scope" [fence_of_one_key_moves_no_other]
    RenewAfterEnd "renews a record that has ended" [lease_of_an_ended_record_cannot_be_renewed]
    RenewNeedsLiveLease "refuses an owner whose lease is over"
        [lease_over_can_be_renewed_by_its_owner ambiguity_of_a_renewal_is_settled cancel_of_a_renewal]
    RenewShortens "sets the lease even if this shortens it" [lease_renewal_never_shortens]
    RenewZeroIgnored "does not release the lease on a renewal by zero"
        [lease_renewed_with_zero_is_released admin_stuck_lists_a_released_lease]
    RenewNotCounted "does not count renewals in the version" [lease_renewal_touches_nothing_else resolve_is_lost_when_the_record_moved]
    RenewClampsSpans "clamps a renewal that it cannot add" [lease_refuses_absurd_renewals]
    RenewMovesExpiry "moves the expiry with the lease" [lease_renewal_touches_nothing_else]

    // Checkpoints.
    CheckpointWithoutFence "writes checkpoints without checking the fence" [fence_after_a_takeover_is_lost]
    CheckpointAfterEnd "writes checkpoints to a record that has ended" [checkpoint_after_the_end_is_lost]
    CheckpointUnnumbered "writes the checkpoint that arrives last, even if its number is lower"
        [checkpoint_late_undoes_nothing checkpoint_pairs_of_one_owner_do_not_cross
         ambiguity_late_checkpoint_lands_nowhere]
    CheckpointLowerIsFine "answers a late checkpoint with ok" [checkpoint_late_undoes_nothing]
    CheckpointSameIsRefused "refuses a checkpoint that is sent again"
        [checkpoint_again_is_taken_for_itself ambiguity_of_a_checkpoint_is_settled cancel_of_a_checkpoint]
    CheckpointOtherIsFine "answers another point with a used number with ok" [checkpoint_number_is_used_once]
    CheckpointIgnoresName "treats a point with another name as the same" [checkpoint_number_is_used_once]
    CheckpointNumbersPerOwner "counts checkpoints per owner" [checkpoint_numbers_run_over_all_owners]
    CheckpointRenews "renews the lease with a checkpoint" [checkpoint_changes_nothing_else]
    CheckpointRefusesSkips "refuses a checkpoint whose number does not follow" [checkpoint_numbers_may_skip]
    CheckpointClampsSpans "clamps a time for repeating that it cannot add" [checkpoint_refuses_an_absurd_window]
    UntilTakesLater "takes the later of two ends" [checkpoint_until_keeps_the_earlier_end]
    UntilSoftensNever "lets a mark with a time limit weaken a mark that forbids repeating" [checkpoint_never_is_not_softened]
    KeepRaises "closes the other open mark when a result is recorded" [checkpoint_keep_never_raises]
    AgainPastItsTime "marks an effect again after its time" [checkpoint_again_can_be_too_late]
    AgainPastItsTimeForItself "accepts a repeated mark after its time" [checkpoint_again_can_be_too_late]
    AgainPushesTime "extends the time for repeating with each mark" [checkpoint_again_leaves_the_time]
    AlwaysNeverRaises "leaves a mark open when its result is recorded"
        [checkpoint_always_closes_the_effect failure_is_taken_after_the_effect_was_withdrawn]

    // Ends.
    CompleteWithoutFence "completes without checking the fence"
        [fence_after_a_takeover_is_lost replay_is_of_the_owner_that_ended_it
         ambiguity_late_completion_lands_nowhere]
    CompleteComparesOnlyToken "completes another operation with the same token"
        [fence_of_an_earlier_operation_is_lost fence_after_a_sweep_is_lost fence_that_was_never_given_is_lost
         fence_of_another_key_is_lost]
    CompleteNeedsLiveLease "refuses a completion by an owner whose lease is over"
        [lease_over_does_not_end_the_work complete_settles_what_is_in_doubt]
    CompleteOverwrites "lets a second completion replace the first"
        [complete_again_keeps_the_first complete_twice_at_once_keeps_one]
    CompleteNotRepeatable "refuses a second completion by the same owner"
        [complete_again_keeps_the_first ambiguity_of_a_completion_is_settled cancel_of_a_completion]
    CompletedByOtherIsMine "mistakes another owner's completion for its own" [complete_by_another_owner_is_lost]
    CompleteAfterRelease "completes a released operation"
        [complete_after_a_release_is_lost fence_decides_among_the_ends sweep_and_a_late_write_do_not_meet]
    CompleteRefusesOpenEffect "refuses an answer while an effect is open" [complete_takes_an_open_effect]
    EndClampsSpans "clamps a retention that it cannot add" [complete_refuses_absurd_retention failure_refuses_absurd_retention]
    EndKeepsExpiry "counts retention from the claim"
        [complete_is_kept_from_the_end sweep_counts_retention_from_the_end
         complete_takes_the_longest_retention]
    EndShrinksExpiry "lets an end shorten the retention that the claim promised"
        [complete_never_shrinks_what_was_promised complete_keeps_the_rest_of_the_record]
    ReleaseWithoutFence "releases without checking the fence"
        [fence_after_a_takeover_is_lost ambiguity_late_release_lands_nowhere]
    ReleaseWithOpenEffect "releases while an effect is open"
        [failure_is_refused_while_an_effect_is_open failure_meets_a_mark_in_one_order]
    ReleaseLooksAtEffectsFirst "refuses a repeated release if an effect was open" [failure_after_completion_is_lost]
    ReleaseNotRepeatable "refuses a second release by the same owner"
        [failure_again_is_the_same ambiguity_of_a_release_is_settled cancel_of_a_release]
    ReleaseOverwritesAnswer "releases a completed operation" [failure_after_completion_is_lost]
    ReleaseNeedsLiveLease "refuses the release of an owner whose lease is over" [failure_past_the_lease_is_taken]
    ReleaseNeverShortens "keeps a released record for as long as its claim promised" [failure_is_kept_from_its_end failure_for_no_time_frees_the_key]
    ReleaseNeverFrees "treats a release with zero retention as one without a retention of its own" [failure_for_no_time_frees_the_key]
    ReleaseForgetsPoint "forgets the recovery point on a release" [failure_keeps_the_recovery_point]
    ReleaseEndsLease "also ends the lease on a release" [failure_keeps_the_rest_of_the_record]

    // Decisions.
    ResolveWithoutVersion "decides although the record has changed since it was read" [resolve_is_lost_when_the_record_moved]
    ResolveUnchecked "decides whatever has become of the record" [resolve_is_of_one_operation ambiguity_late_decision_lands_nowhere]
    ResolveAnything "decides on an operation with a live lease" [resolve_settles_every_operation_whose_lease_is_over]
    ResolveOnlyDoubt "decides only on operations in doubt" [resolve_settles_every_operation_whose_lease_is_over]
    ResolveKeepsToken "keeps the old owner's token after a decision" [fence_survives_a_decision resolve_fences_off_the_old_owner]
    ResolveKeepsAttempt "keeps the old owner's attempt id after a decision" [resolve_fences_off_the_old_owner]
    ResolveClampsSpans "clamps the retention of a decision" [resolve_refuses_absurd_retention]
    ResolveKeepsMark "leaves the mark open after a decision"
        [resolve_resumes_and_the_next_goes_on resolve_completes]
    ResolveEndsDoubt "ends the doubt with a decision that only notes a stop" [resolve_notes_a_stop_and_keeps_the_doubt]
    ResolveForgetsRetention "does not keep a decided answer for its retention" [resolve_counts_retention_from_the_decision]
    ResolveFailKeepsPoint "keeps the recovery point of an operation that was declared not done" [resolve_fails_and_the_next_starts_anew]
    ResolveFailFreesNumbers "counts checkpoints from 1 again after an operation was declared not done" [resolve_fails_and_the_next_starts_anew]
    ResolveResumesAnywhere "accepts a resumption with any number" [resolve_numbers_a_resumption]
    ResolveForgetsEffects "declares an operation not done although it has a recorded effect" [resolve_forgets_no_recorded_effect]
    ResolveResumeExtends "counts retention from a resumption" [resolve_resumes_without_moving_the_expiry]
    ResolveNotRepeatable "refuses a repeated decision"
        [resolve_again_is_the_same ambiguity_of_a_decision_is_settled cancel_of_a_decision]
    ResolveTakesEndsForItself "mistakes an owner's completion for the decision" [resolve_is_never_taken_for_an_owners_step]
    ResolveAnyDecisionAgain "mistakes another decision for the accepted one" [resolve_by_another_decision_is_lost]
    LogsRepeats "logs a repeated decision again" [resolve_is_logged]
    LogsRefusals "logs a refused decision" [resolve_is_logged]
    LogGoesWithRecord "deletes the log of decisions with the record" [resolve_log_outlives_the_record]

    // Maintenance.
    SweepByAge "sweeps by age, without regard to the state" [sweep_never_takes_what_is_in_progress sweep_never_takes_what_is_in_doubt]
    SweepTakesWhatEnded "sweeps every record that has ended, without regard to its retention" [sweep_keeps_what_is_retained]
    SweepReadsCopy "judges a record as it was one write ago" [ambiguity_late_sweep_keeps_live_records sweep_deletes_what_outlived_its_retention]
    SweepOfNothingFails "takes a sweep that deletes no row for an error" [ambiguity_of_a_sweep_is_settled cancel_of_a_sweep]
    SweepZeroMeansAll "treats a limit of zero as no limit" [sweep_of_nothing_deletes_nothing]
    SweepIgnoresLimit "sweeps all records at once" [sweep_deletes_at_most_its_limit]
    SweepStopsAtTheLiving "examines only as many records as it may delete" [sweep_skips_live_records]
    SweepCountsPicks "counts the selected records, not the deleted ones" [sweep_by_many_counts_each_once]
    FindReadsCopy "shows the record as it was one write ago" [admin_find_sees_what_others_wrote]
    FindOfNothingFails "takes a missing row for an error" [admin_find_of_nothing_is_nothing]
    FindForgets "deletes an expired record when it is read" [admin_find_changes_nothing]
    StuckListsLive "lists operations with a live lease as stuck" [admin_stuck_leaves_out_the_rest]
    StuckWrites "raises the version of each operation that it lists" [admin_stuck_changes_nothing]
    StuckYoungestFirst "lists the youngest first" [admin_stuck_lists_the_longest_first]
    StuckIgnoresLimit "lists all stuck operations, without regard to the limit" [admin_stuck_lists_the_longest_first]
    StuckHidesKinds "applies the limit to all kinds together" [admin_stuck_lists_each_kind]
    StuckForgetsNames "lists neither the effect nor the route" [admin_stuck_lists_each_kind]
    StuckUnderItsFirstVersion "lists stuck operations with the version of their first claim" [admin_stuck_leads_to_the_record]
    StuckForNothing "does not say how long an operation is stuck" [admin_stuck_says_for_how_long]
    NoticeDeletes "deletes a record on the notice of its end" [admin_notice_of_an_end_changes_nothing]
    StuckForgetsDoubt "does not say which operations wait for a decision" [admin_stuck_tells_what_is_in_doubt]
}
