//! Explains a run that ends without an answer: once in the log, and in the record.

use std::{error::Error as StdError, sync::atomic::Ordering};

use crate::{
    Error,
    error::ErrorKind,
    event::{self, Failure},
    journal::{Entry, Open},
    run::{Progress, Run},
    verdict::{Caller, Facts, Note, Said, deaths_after},
};

pub(super) const DETACHED: &str = "the work returned while its `Operation` lives on elsewhere, such as in a \
    spawned task; finish the work first, or commit a message to the outbox together with the response";
const FORGOTTEN: &str = "the work returned a success after it dropped its transaction; complete the \
    transaction or roll it back first";
const NOT_DONE: &str =
    "the work said that it did nothing, or an extractor refused, but the operation is open";

/// Notes the mistakes that only the end of the work shows.
pub(super) fn note_misuse(run: &Run, progress: &Progress, facts: &Facts, said: Said) {
    // A commit that failed has a cause of its own.
    let is_forgotten = facts.has_dropped_transaction && progress.objection.is_none();
    if said == Said::Success && (is_forgotten || facts.is_detached) {
        run.noted(Error::new(ErrorKind::Invalid, if is_forgotten { FORGOTTEN } else { DETACHED }));
    }
}

/// Returns why the run has no answer, in case it gets none. `error` is that of the work, if it can be read.
pub(super) fn explain(
    run: &Run,
    progress: &Progress,
    said: Said,
    error: Option<&(dyn StdError + 'static)>,
) -> Option<Failure> {
    let (noted, of_work) = (run.failure(), |cause| Failure::of_work(cause, false));
    Some(match said {
        _ if noted.as_ref().is_some_and(Failure::is_permanent) => noted?,
        Said::Panic => Failure::of_work("the work panicked", true),
        Said::Stopped => Failure::of(&Error::new(ErrorKind::Unknown, "the engine stopped this run")),
        Said::Error => error
            .and_then(Failure::returned)
            .or(noted)
            .unwrap_or_else(|| of_work("the work returned an error")),
        // Such as an extractor that refuses a request: the client's mistake is no failure of the service.
        Said::NotDone | Said::NotStarted => noted?,
        Said::TryAgain => noted.unwrap_or_else(|| of_work("the work answered that the client has to retry")),
        Said::Completed => {
            Failure::of(&Error::new(ErrorKind::Invalid, "the work returned the proof of another operation"))
        }
        Said::Success | Said::Refusal => {
            let skipped = progress.check_end().err().map(|error| Failure::of(&error));
            skipped.or(noted).unwrap_or_else(|| Failure {
                effect: progress.journal.open_names().next().map(Into::into),
                ..of_work("the work answered after it had dropped a call or a commit")
            })
        }
    })
}

/// Logs the failure unless that is done already, and writes the note. Returns `false` if that write has failed.
pub(super) async fn write_note(
    run: &Run,
    progress: &mut Progress,
    facts: &Facts,
    note: Option<Note>,
    failure: Option<Failure>,
) -> bool {
    let keeps_cause = matches!(note, Some(Note::Error | Note::Blocked));
    let failure = failure.or_else(|| keeps_cause.then(|| Failure::of_work(NOT_DONE, false)));
    if let Some(failure) = failure.as_ref().filter(|failure| !failure.is_logged) {
        event::failed_in(&run.claim, failure, false);
    }
    let (journal, cause) = (&mut progress.journal, failure.as_ref().map(Failure::text));
    if let Some(cause) = cause.as_ref().filter(|_| !keeps_cause) {
        event::cause_not_kept(&run.claim, cause);
    }
    // Not before the end of the run, because the work may ask for the finding again with another type.
    for (effect, expected) in progress.reopen.drain(..).filter(|_| keeps_cause) {
        if journal.entry(&effect).is_some_and(Entry::is_finding) {
            journal.doubt(&effect, expected, false);
        }
    }
    journal.tries.deaths = journal.tries.deaths.min(deaths_after(facts));
    let is_job_without_client = facts.frees_unused_key && (facts.is_queued || facts.caller == Caller::Worker);
    if is_job_without_client {
        journal.tries.has_returned = !matches!(note, Some(Note::Failed { .. }));
    }
    match note {
        None => return true,
        Some(Note::Returned) => {}
        Some(Note::Left(bound)) => event::left_to_person(&run.claim, &journal.leave(bound)),
        Some(Note::Error) => journal.error = cause,
        Some(Note::Blocked) => {
            run.awaits_finding.store(journal.open() == Some(Open::Keyed), Ordering::Relaxed);
            journal.failure = cause;
        }
        Some(Note::Failed { called, given_up }) => {
            (journal.may_have_called, journal.is_given_up) = (journal.may_have_called || called, given_up);
        }
    }
    run.settle_journal(progress, "settled").await.is_ok()
}
