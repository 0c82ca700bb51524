//! Asks the engine's own [`verdict`](crate::verdict) how an attempt ends. A broken rule gives it wrong facts.

use crate::{
    machine::{How, Journal, Mark},
    model::{Handler, Model},
    owner::Number,
    rule::Rule,
    sometimes::Sometimes,
    verdict::{
        Caller, CallerReply, Denial, End, Facts, PriorRecord, Reached, WorkResult, decide, end_without_work,
        may_call, may_start, worker_limit,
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
        Facts {
            reached,
            caller: match self.bounds.handler {
                _ if self.is_worker(number) => Caller::Worker,
                Handler::Stored if !self.breaks(Rule::NotDoneStaysTrue) => Caller::ClientWithStoredRequest,
                _ => Caller::Client,
            },
            earlier_owners: if self.breaks(Rule::FreeFirstOwner) {
                0
            } else {
                u64::from(attempt.fence.token) - 1
            },
            has_requested_effect: attempt.ran != 0 && !self.breaks(Rule::FreeNothingCalled),
            is_old: self.is_worker(number)
                && self.bounds.handler == Handler::OldRequest
                && !self.breaks(Rule::OldNotCalled),
            has_live_call: self
                .effects
                .iter()
                .zip(attempt.journal.0)
                .any(|(kind, mark)| !kind.is_repeatable() && mark != Mark::Blank),
            ..Facts::default()
        }
    }

    pub(crate) fn may_call(&self, number: Number, attempt: &Attempt) -> bool {
        may_call(&self.facts(number, attempt))
    }

    /// The last write after the handler has returned.
    pub(crate) fn end(&self, number: Number, attempt: &Attempt, result: WorkResult) -> At {
        last_write(decide(&self.facts(number, attempt), result).end.expect("the run has not ended"))
    }

    /// The same for a handler that has lost its transaction, and refuses.
    pub(crate) fn end_without_rows(&self, number: Number, attempt: &Attempt) -> At {
        let has_dropped_transaction = !self.breaks(Rule::RefusalNeedsRows);
        let lacks_booking = has_dropped_transaction && self.has_result(attempt.journal);
        let facts = Facts { has_dropped_transaction, lacks_booking, ..self.facts(number, attempt) };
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
        let facts = Facts { denial: Denial::Work, ..self.facts(number, attempt) };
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
        let is_other_operation = attempt.fence.token == 1;
        let facts =
            Facts { prior_record, is_other_operation, was_reported_not_done, ..self.facts(number, attempt) };
        (!may_start(&facts) || worker_limit(&facts).is_some()).then(|| last_write(end_without_work(&facts)))
    }
}
