//! Asks the engine's own [`verdict`](crate::verdict) how an attempt ends. A broken rule gives it wrong facts.

use crate::{
    machine::{How, Journal, Mark},
    model::{Handler, Model},
    owner::Number,
    rule::Rule,
    sometimes::Sometimes,
    verdict::{
        Caller, CallerReply, ClaimFacts, Denial, End, EndFacts, Facts, FoundJournal, JournalFacts,
        PriorRecord, Reached, ReturnFacts, Stage, StartFacts, WorkFacts, WorkResult, decide,
        end_without_work, may_call, may_start, worker_limit,
    },
    world::{At, Attempt},
};

fn last_write(end: End) -> At {
    match end {
        End::Complete => At::Complete,
        End::Free => At::Free,
        End::Fail => At::Release,
        End::ReleaseLease => At::ReleaseLease,
    }
}

impl Model {
    pub(crate) fn is_worker(&self, number: Number) -> bool {
        matches!(self.bounds.handler, Handler::Priced | Handler::OldRequest | Handler::Stored) && number == 1
    }

    /// Whether the journal has a result of an effect. A recorded value is none.
    pub(crate) fn has_result(&self, journal: Journal) -> bool {
        let is_value = self.bounds.handler == Handler::Priced && !self.breaks(Rule::ValuesAreNotDone);
        (if is_value { journal.with(0, Mark::Blank) } else { journal }).holds_result()
    }

    fn facts(&self, number: Number, attempt: &Attempt) -> Facts {
        let is_open = |effect: usize| attempt.passed[effect] || !self.breaks(Rule::MarkIsNoResult);
        let reached = match attempt.journal {
            journal if journal.open().any(is_open) && self.is_whole_handler() => Reached::HandlerStarted,
            journal if journal.open().any(is_open) => Reached::OpenEffect,
            journal if self.has_result(journal) && !self.breaks(Rule::ReleaseNothingRecorded) => {
                Reached::Result
            }
            journal if journal.holds_result() => Reached::Values,
            _ => Reached::Nothing,
        };
        let caller = match self.bounds.handler {
            handler if self.is_worker(number) => Caller::Worker {
                is_old: handler == Handler::OldRequest && !self.breaks(Rule::OldNotCalled),
                is_other_operation: attempt.fence.token == 1,
            },
            Handler::Stored if !self.breaks(Rule::NotDoneStaysTrue) => Caller::ClientWithStoredRequest,
            _ => Caller::Client,
        };
        let mut marks = self.effects.iter().zip(attempt.journal.0);
        Facts {
            claim: ClaimFacts {
                caller,
                is_job: false,
                prior_record: PriorRecord::FreeKey,
                earlier_owners: if self.breaks(Rule::FreeFirstOwner) {
                    0
                } else {
                    u64::from(attempt.fence.token) - 1
                },
                crashed_runs: 0,
                may_be_listed: false,
            },
            journal: JournalFacts { reached, is_stopped: false, not_done_findings: 0, has_deadline: false },
            work: WorkFacts {
                has_requested_effect: attempt.ran != 0 && !self.breaks(Rule::FreeNothingCalled),
                has_live_call: marks.any(|(kind, mark)| !kind.is_repeatable() && mark != Mark::Blank),
                has_repeatable_call: false,
                has_advanced: false,
                has_unreached_entry: false,
                halt: None,
                has_dropped_transaction: false,
                lacks_booking: false,
                has_own_error: false,
                was_response_rejected: false,
            },
            returned: ReturnFacts { is_detached: false, leaves_key_free: false, denial: Denial::Nothing },
            ending: EndFacts { stage: Stage::Running, objection: None, cause: None, is_note_lost: false },
        }
    }

    pub(crate) fn may_call(&self, number: Number, attempt: &Attempt) -> bool {
        let Facts { claim, journal, work, .. } = self.facts(number, attempt);
        may_call(claim.caller, journal.not_done_findings, work.has_live_call)
    }

    /// The last write after the handler has returned.
    pub(crate) fn end(&self, number: Number, attempt: &Attempt, result: WorkResult) -> At {
        last_write(decide(&self.facts(number, attempt), result).end.expect("the run has not ended"))
    }

    /// The same for a handler that has lost its transaction, and refuses.
    pub(crate) fn end_without_rows(&self, number: Number, attempt: &Attempt) -> At {
        let mut facts = self.facts(number, attempt);
        facts.work.has_dropped_transaction = !self.breaks(Rule::RefusalNeedsRows);
        facts.work.lacks_booking = facts.work.has_dropped_transaction && self.has_result(attempt.journal);
        last_write(decide(&facts, WorkResult::Refusal).end.expect("the run has not ended"))
    }

    /// The same for a handler that says that it did nothing.
    pub(crate) fn nothing_done(&self, number: Number, attempt: &Attempt) -> At {
        let journal =
            if self.breaks(Rule::FreeNothingRecorded) { Journal::default() } else { attempt.journal };
        let result = if self.is_whole_handler() { WorkResult::NotStarted } else { WorkResult::NotDone };
        let at = self.end(number, &Attempt { journal, ..*attempt }, result);
        if at != At::Free {
            self.reached(Sometimes::NotFreed);
        }
        at
    }

    /// Whether the client gets the handler's own response, which says that a refused call was not done.
    pub(crate) fn hears_not_done(&self, number: Number, attempt: &Attempt) -> bool {
        let mut facts = self.facts(number, attempt);
        facts.returned.denial = Denial::Work;
        attempt.refused && decide(&facts, WorkResult::TryAgain).reply == CallerReply::FromWork
    }

    /// The last write if the handler may not start after this claim. `was_reported_not_done` stands for the
    /// journal's note.
    pub(crate) fn refusal(
        &self,
        number: Number,
        attempt: &Attempt,
        was_reported_not_done: bool,
    ) -> Option<At> {
        let prior_record = match attempt.at {
            At::Take(seen) if seen.how == How::Retried => PriorRecord::FailedRecord,
            At::Take(seen) if seen.how == How::TakenOver => PriorRecord::Abandoned,
            At::Take(seen) if seen.how == How::Reissued => PriorRecord::OwnClaim,
            _ => PriorRecord::FreeKey,
        };
        let Facts { mut claim, journal, .. } = self.facts(number, attempt);
        claim.prior_record = prior_record;
        let found =
            if was_reported_not_done { FoundJournal::ReportedNotDone } else { FoundJournal::Readable };
        let start = StartFacts { journal: found, reached: journal.reached, is_record_missing: false };
        let is_refused = !may_start(&claim, start) || worker_limit(&claim, journal).is_some();
        is_refused.then(|| last_write(end_without_work(&claim, start)))
    }
}
