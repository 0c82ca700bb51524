//! How a run ends: its last write, what its caller gets, and what the journal notes.
//!
//! For example, a client's first run charges a card, records the result, and then returns 503. The operation
//! has [`Reached::Result`], and the work's result is [`WorkResult::TryAgain`]. That response is not final,
//! and the charge must not be forgotten, so [`decide`] chooses [`End::ReleaseLease`]: a retry or a worker
//! resumes the operation. The journal gets [`EndNote::Error`], and the client gets the work's own 503. Before
//! the charge, the same response would have led to [`End::Fail`]. docs/concepts.md explains the terms.
//!
//! The engine gathers the [`Facts`] and asks [`may_start`] and [`worker_limit`]. Then it runs the work, and
//! passes the result through [`interpret`]. Since each write can fail, the engine asks [`decide`] three
//! times:
//!
//! 1. What does the journal note? The engine writes that note.
//! 2. What is the last write, now that the note is stored or lost? The engine makes that write.
//! 3. What does the caller get, now that the store has confirmed that write, refused it, or not responded?
//!
//! Nothing here waits, locks or reads a clock. The model in tests/verification includes this module, so the
//! module imports nothing from the rest of the crate.

#![expect(clippy::wildcard_enum_match_arm, reason = "the rules are lists in which the first match counts")]

/// How far an operation has come, by its journal. The highest variant that applies counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reached {
    /// Nothing is recorded. An effect that was not done, and a step that was rolled back, do not count.
    #[default]
    Nothing,
    /// Recorded values, which change nothing outside the journal.
    Values,
    /// A repeatable call, which has no start record, may have been made: an earlier run made one without
    /// learning its outcome, or an owner died.
    PerhapsCalled,
    /// An effect or a step has a result.
    Result,
    /// A handler that runs at most once has started. Only its response is its result.
    HandlerStarted,
    /// An effect has a start record and no result.
    OpenEffect,
}

impl Reached {
    /// Returns whether a failed record at this point has the status "unknown", and can be cancelled.
    pub(crate) fn is_nothing_done(self) -> bool {
        self <= Self::Values
    }

    /// Returns whether the operation stays in progress until it has a response, so that a worker or an
    /// operator sees it.
    pub(crate) fn must_finish(self) -> bool {
        self >= Self::Result
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Caller {
    /// A client whose request is not stored, so that only its own retry resumes the operation.
    #[default]
    Client,
    /// A client whose request is stored. If the operation stays in progress, a worker carries it out.
    ClientWithStoredRequest,
    Worker,
}

/// The state in which this run's claim found the record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum PriorRecord {
    /// No record, or an expired one.
    #[default]
    FreeKey,
    FailedRecord,
    /// An operation in progress whose lease was over.
    Abandoned,
    /// The record of this same claim, which was sent again because the store's first reply was lost. The
    /// state before the first attempt is not known.
    OwnClaim,
}

/// What the work has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkResult {
    /// A final response with a status below 400.
    Success,
    /// Any other final response, such as a 402.
    Refusal,
    /// A response that asks for a retry: 408, 425, 429 or 5xx.
    TryAgain,
    /// "This run did nothing", as from `Problem::not_done` or an extractor. It says nothing about earlier
    /// runs.
    NotDone,
    /// "No run has started the work", from a wrapper of a handler that runs at most once.
    NotStarted,
    /// `Completed`, the proof of a commit. If this run is still [`Stage::Running`], the proof belongs to
    /// another operation.
    Completed,
    Error,
    Panic,
    /// The work has not returned: the engine has dropped it, as when the process stops.
    Dropped,
}

/// What a `TryAgain` or `NotDone` response tells the client was not done. That may be untrue for the
/// operation as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Denial {
    #[default]
    Nothing,
    /// "The work, or one effect, was not done."
    Work,
    /// "The store was unavailable, so nothing ran."
    Run,
}

/// Why no response of the work may end the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    /// An effect may have happened, and has no result.
    OpenEffect,
    /// The transaction that was to end the operation was rolled back, so its rows are missing.
    RolledBack,
    /// The work has broken a rule, such as by skipping a recorded effect.
    Invalid,
}

/// The kind of the run's failure: its first permanent failure, or else its last. Every [`WorkResult`] but
/// `NotDone` and `NotStarted` has a cause, which counts only if no response is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The same code would fail in the same way.
    Permanent,
    /// A call or a transaction has failed, or the work has returned an error, panicked or asked for a retry.
    Work,
    /// The store has failed, or the process stops.
    Engine,
}

/// What has become of the run's own writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    #[default]
    Running,
    /// The work has returned, but has left a call or a transaction in another task.
    StillCalling,
    /// A response is committed, by the work itself or as the last write.
    Completed,
    /// The run has ended without a response, and the store has confirmed that last write.
    Released,
    /// Another owner has the key.
    ClaimLost,
    Corrupt,
    /// The store has not confirmed a write that was to end the run.
    Unconfirmed,
}

/// Everything that the rules need to know about a run. A fact that nobody sets is `false`.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Facts {
    pub(crate) reached: Reached,
    pub(crate) stage: Stage,
    pub(crate) caller: Caller,
    /// The caller is a relay, which runs a queued job. Like a worker, a relay obeys an operator's stop and
    /// the limit of crashed runs.
    pub(crate) is_queued: bool,
    pub(crate) prior_record: PriorRecord,
    /// The number of owners and of operators' decisions that the operation has had before this run.
    pub(crate) earlier_owners: u64,
    /// The request is stored, and a lease may have ended before or during this run. So a worker may have seen
    /// the operation as abandoned, and be about to claim it.
    pub(crate) may_be_listed: bool,

    /// The worker's claim has found another operation under the key than the one that the worker had listed.
    pub(crate) is_other_operation: bool,
    /// The journal says that the client was told that nothing was done; see [`EndNote::Failed`].
    pub(crate) was_reported_not_done: bool,
    /// The client has sent the request before, and yet the store had no record of it. The engine then writes
    /// the start record of an at-most-once handler, and runs nothing.
    pub(crate) is_record_missing: bool,
    /// The store confirmed the claim only after the caller had got an error. The journal is readable.
    pub(crate) is_claim_late: bool,
    /// The journal is encrypted with another key, or does not decode. `reached` is then what its unencrypted
    /// part shows.
    pub(crate) is_unreadable: bool,

    /// An operator has stopped the operation.
    pub(crate) is_stopped: bool,
    /// How many earlier runs of workers and relays have neither returned nor added a result.
    pub(crate) crashed_runs: u32,
    /// How often a reconciliation has found "did not happen" since the last result.
    pub(crate) not_done_findings: u32,
    /// The request is older than the worker's `max_age`.
    pub(crate) is_old: bool,
    /// The work has asked for a keyed or at-most-once effect that has a result or is open, and is not voided.
    /// So money may have moved.
    pub(crate) has_live_call: bool,
    /// [`may_call`] has refused a call of this run.
    pub(crate) was_denied_call: bool,

    /// The work has asked for an effect of any kind or a step, even one that was recorded or not done.
    pub(crate) has_requested_effect: bool,
    /// This run has made a repeatable call that has succeeded, or whose outcome is unknown.
    pub(crate) has_repeatable_call: bool,
    /// This run has added a result to the journal.
    pub(crate) has_advanced: bool,
    /// The work has dropped the transaction that was to end the operation.
    pub(crate) has_dropped_transaction: bool,
    /// The work has moved its `Operation` into a task that outlives it.
    pub(crate) is_detached: bool,
    /// An objection that arose during the run. A call that was definitely not done raises no objection.
    pub(crate) objection: Option<Objection>,
    pub(crate) cause: Option<Cause>,

    /// The response is a 4xx that asks not to be stored. [`interpret`] ignores that wish once an effect or a
    /// step has begun.
    pub(crate) leaves_key_free: bool,
    pub(crate) denial: Denial,
    /// The work is a job, whose next run may come with another input.
    pub(crate) frees_unused_key: bool,
    /// The write of this run's [`EndNote`] has failed.
    pub(crate) is_note_lost: bool,
}

/// The last write of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// Stores the response. Every retry gets it.
    Complete,
    /// Any request with this key begins a new operation.
    Free,
    /// The record is failed. No worker runs it. The same request runs the work again, and another one gets
    /// 422. The key can be cancelled if [`Reached::is_nothing_done`], counting this run's note.
    Fail,
    /// The operation stays in progress. A retry resumes it, or a worker if the request is stored, and repeats
    /// an open keyed effect. If an at-most-once effect or handler is open, it is in doubt instead: retries
    /// get 409.
    ReleaseLease,
}

/// What the caller gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallerReply {
    /// The committed response, whatever the work has returned.
    Committed,
    /// The response or the error of the work, which is not stored.
    FromWork,
    /// 409 `in-progress`.
    InProgress,
    /// 500 `handler-panicked`.
    Panicked,
    /// 500 `corrupt`.
    Corrupt,
    /// 503 `outcome-unknown`.
    Unknown,
    /// 503 `outcome-unknown`, 503 `rolled-back` or 500 `misconfigured`.
    Objected(Objection),
}

/// The note that is added to the journal before the last write of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndNote {
    /// The cause of the failure, as the operation's last error.
    Error,
    /// The cause of the failure, with which operators see the operation as blocked. Retries and the worker
    /// still run the operation.
    Blocked,
    /// The record is about to be failed. `called` makes the operation [`Reached::PerhapsCalled`].
    /// `reported_not_done` keeps a worker that has already listed the operation from running it.
    Failed { called: bool, reported_not_done: bool },
    /// Says only that the run has returned, and so has not crashed. Every other note says that too.
    Returned,
    /// The operation is blocked, and no worker runs it until an operator or a client's retry has changed the
    /// record.
    LeftToPerson(WorkerLimit),
}

/// Why a worker leaves an operation to a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkerLimit {
    Stopped,
    Crashes,
    NotDoneFindings,
    Age,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Verdict {
    /// `None` if the run can write no more, or must keep its lease.
    pub(crate) end: Option<End>,
    pub(crate) reply: CallerReply,
    pub(crate) note: Option<EndNote>,
}

/// After so many earlier owners, work that fails without a new result counts as blocked.
const BLOCKED_AFTER: u64 = 2;
pub(crate) const MAX_CRASHED_RUNS: u32 = 3;
/// From this number of findings "did not happen" on, the operation counts as blocked between its calls.
pub(crate) const BLOCKED_FROM_FINDING: u32 = 3;
pub(crate) const MAX_NOT_DONE_FINDINGS: u32 = 5;

/// Returns why a worker or a relay must leave the operation to a person, or `None` if it may run the work.
pub(crate) fn worker_limit(facts: &Facts) -> Option<WorkerLimit> {
    match facts.caller {
        _ if facts.is_queued && facts.is_stopped => Some(WorkerLimit::Stopped),
        _ if facts.is_queued && facts.crashed_runs >= MAX_CRASHED_RUNS => Some(WorkerLimit::Crashes),
        Caller::Client | Caller::ClientWithStoredRequest => None,
        Caller::Worker if facts.is_stopped => Some(WorkerLimit::Stopped),
        Caller::Worker if facts.crashed_runs >= MAX_CRASHED_RUNS => Some(WorkerLimit::Crashes),
        Caller::Worker if facts.not_done_findings >= MAX_NOT_DONE_FINDINGS => {
            Some(WorkerLimit::NotDoneFindings)
        }
        Caller::Worker => (facts.is_old && !facts.reached.must_finish()).then_some(WorkerLimit::Age),
    }
}

/// Returns whether the work may make a call. A worker makes no first call for an old request. The journal
/// alone cannot decide this: only the work shows whether a recorded result is that of a charge, or that of a
/// step or a quote.
pub(crate) fn may_call(facts: &Facts) -> bool {
    !facts.is_old || facts.has_live_call
}

/// Returns the minutes that the worker waits between a failed call and the next one. A provider whose calls
/// fail while its reconciliation works may be back in an hour.
pub(crate) fn pause_in_minutes(not_done_findings: u32) -> u64 {
    match not_done_findings {
        3 => 10,
        4 => 60,
        _ => 0,
    }
}

/// Returns the count of crashed runs to store after a run has returned. Work that has asked for no effect or
/// step may not have reached the code that crashes, so the count stays.
pub(crate) fn crashed_runs_after(facts: &Facts) -> u32 {
    if facts.has_requested_effect { 0 } else { facts.crashed_runs }
}

/// Returns whether the run resumes an operation in progress.
pub(crate) fn is_takeover(facts: &Facts) -> bool {
    facts.earlier_owners > 0 && facts.prior_record != PriorRecord::FailedRecord
}

/// Returns whether the run is counted as crashed before its work starts. A crashed process can write nothing,
/// so the run takes the count back when it returns.
pub(crate) fn counts_crash_in_advance(facts: &Facts) -> bool {
    facts.caller == Caller::Worker || (facts.is_queued && is_takeover(facts))
}

/// Decides how a run ends whose work has returned. `result` comes from [`interpret`].
///
/// Only `stage`, `objection` and `is_note_lost` change between the engine's three questions.
pub(crate) fn decide(facts: &Facts, result: WorkResult) -> Verdict {
    let without_write = |reply| Verdict { end: None, reply, note: None };
    match facts.stage {
        Stage::Running | Stage::Released => {}
        Stage::StillCalling => return without_write(reply(result, Some(Objection::Invalid))),
        Stage::Completed => return without_write(CallerReply::Committed),
        Stage::ClaimLost => return without_write(CallerReply::InProgress),
        Stage::Corrupt => return without_write(CallerReply::Corrupt),
        Stage::Unconfirmed => return without_write(CallerReply::Unknown),
    }
    let objection = objection(facts, result);
    // An owner that died may have made a repeatable call too. An owner that failed has left its own note.
    let called = (facts.has_repeatable_call || is_takeover(facts)) && facts.reached < Reached::PerhapsCalled;
    let end = match result {
        WorkResult::Success | WorkResult::Refusal if objection.is_none() => End::Complete,
        // The client may never retry, and a worker only finishes what is in progress.
        WorkResult::Dropped => End::ReleaseLease,
        // A worker fails no record, since the client would never hear of it.
        _ if facts.reached.must_finish() || facts.caller == Caller::Worker => End::ReleaseLease,
        WorkResult::NotStarted => End::Free,
        // Only in a first run without an effect or a step is it certain that no provider was called under
        // this key.
        WorkResult::NotDone if facts.earlier_owners == 0 && !facts.has_requested_effect => End::Free,
        _ if facts.frees_unused_key && facts.reached.is_nothing_done() && !called => End::Free,
        // Without the note about the call, the failed record could be cancelled.
        _ if called && facts.is_note_lost => End::ReleaseLease,
        _ => End::Fail,
    };
    let note = match end {
        End::ReleaseLease if facts.was_denied_call => Some(EndNote::LeftToPerson(WorkerLimit::Age)),
        // A worker has counted its run as crashed in advance, and a relay would count the next run as
        // crashed.
        End::ReleaseLease => note_of_cause(facts, result)
            .or((facts.caller == Caller::Worker || facts.is_queued).then_some(EndNote::Returned)),
        End::Fail if called || facts.may_be_listed => {
            Some(EndNote::Failed { called, reported_not_done: facts.may_be_listed })
        }
        End::Complete | End::Free | End::Fail => None,
    };
    // A client that reads "not done" may order again, while a worker finishes this operation. Without a
    // stored request, "an effect was not done" is true and asks for the retry that is needed, but "nothing
    // ran" is false.
    let is_denied = match facts.denial {
        Denial::Nothing => false,
        Denial::Work => facts.caller == Caller::ClientWithStoredRequest,
        Denial::Run => true,
    };
    let reply = match reply(result, objection) {
        CallerReply::FromWork if end == End::ReleaseLease && is_denied => CallerReply::Unknown,
        reply => reply,
    };
    Verdict { end: Some(end), reply, note }
}

/// Returns what a result of the work means, and whether the start record of an at-most-once handler is
/// withdrawn.
///
/// The engine withdraws the start record before it calls [`decide`]. Then the operation has reached `Nothing`
/// again, unless that write has failed.
pub(crate) fn interpret(facts: &Facts, result: WorkResult) -> (WorkResult, bool) {
    let is_too_late =
        facts.has_requested_effect || matches!(facts.reached, Reached::Result | Reached::OpenEffect);
    let frees_key = facts.leaves_key_free && !is_too_late;
    match if frees_key { WorkResult::NotDone } else { result } {
        // No earlier run has started the handler either, or the operation would be in doubt.
        WorkResult::NotDone if facts.reached == Reached::HandlerStarted => (WorkResult::NotStarted, true),
        result => (result, false),
    }
}

fn objection(facts: &Facts, result: WorkResult) -> Option<Objection> {
    match result {
        _ if facts.reached == Reached::OpenEffect => Some(Objection::OpenEffect),
        // The handler is itself the effect.
        WorkResult::Panic if facts.reached == Reached::HandlerStarted => Some(Objection::OpenEffect),
        WorkResult::Completed => Some(Objection::Invalid),
        WorkResult::Success if facts.is_detached => Some(Objection::Invalid),
        // A refusal needs no rows.
        WorkResult::Success if facts.has_dropped_transaction => {
            facts.objection.or(Some(Objection::RolledBack))
        }
        _ => facts.objection,
    }
}

/// Returns the caller's reply if no response is committed.
fn reply(result: WorkResult, objection: Option<Objection>) -> CallerReply {
    match (result, objection) {
        // The work's error goes to the code that has called the engine, and is no response for a client.
        (WorkResult::Error, _) => CallerReply::FromWork,
        (_, Some(Objection::OpenEffect)) => CallerReply::Objected(Objection::OpenEffect),
        // The work may have made a repeatable call.
        (WorkResult::Dropped, _) => CallerReply::Unknown,
        (WorkResult::Panic, _) => CallerReply::Panicked,
        (WorkResult::Success | WorkResult::Refusal | WorkResult::Completed, Some(objection)) => {
            CallerReply::Objected(objection)
        }
        _ => CallerReply::FromWork,
    }
}

fn note_of_cause(facts: &Facts, result: WorkResult) -> Option<EndNote> {
    // A note is only written if the operation has to go on, and only then is "not done" a failure.
    let is_not_done =
        result == WorkResult::NotDone || (result == WorkResult::NotStarted && facts.caller == Caller::Worker);
    match facts.cause.or(is_not_done.then_some(Cause::Work))? {
        Cause::Permanent => Some(EndNote::Blocked),
        Cause::Work if facts.earlier_owners >= BLOCKED_AFTER && !facts.has_advanced => Some(EndNote::Blocked),
        Cause::Work => Some(EndNote::Error),
        Cause::Engine => None,
    }
}

/// Returns whether the work may start for this caller. A worker runs only the operation that it has listed,
/// and not after the client was told that nothing was done.
pub(crate) fn may_start(facts: &Facts) -> bool {
    facts.caller != Caller::Worker || !(facts.is_other_operation || is_reported_not_done(facts))
}

fn is_reported_not_done(facts: &Facts) -> bool {
    facts.prior_record == PriorRecord::FailedRecord
        || (facts.was_reported_not_done && !facts.reached.must_finish())
}

/// Decides how a run ends whose work has not started. That happens if [`may_start`] or [`worker_limit`]
/// refuses the run, if the journal cannot be used, if the lease is over already, and with `is_record_missing`
/// or `is_claim_late`.
pub(crate) fn end_without_work(facts: &Facts) -> End {
    match facts.prior_record {
        _ if facts.reached.must_finish() => End::ReleaseLease,
        _ if facts.is_claim_late && facts.earlier_owners == 0 => End::Free,
        PriorRecord::FailedRecord | PriorRecord::OwnClaim if facts.is_claim_late => End::Fail,
        _ if facts.is_unreadable && fails_if_unreadable(facts.prior_record, facts.reached) => End::Fail,
        PriorRecord::FreeKey if !may_start(facts) => End::Free,
        _ if !may_start(facts) && is_reported_not_done(facts) => End::Fail,
        // No start record was written, and the next retry must not take this record for that of the first
        // attempt.
        _ if facts.is_record_missing => End::Free,
        _ => End::ReleaseLease,
    }
}

/// Returns whether a claim whose journal cannot be read leaves the record failed. Otherwise a worker with the
/// key would carry out a request whose client has read "not done".
pub(crate) fn fails_if_unreadable(prior_record: PriorRecord, reached: Reached) -> bool {
    (prior_record == PriorRecord::FailedRecord && !reached.must_finish())
        || (prior_record == PriorRecord::OwnClaim && reached.is_nothing_done())
}
