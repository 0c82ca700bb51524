//! Claims a key once, or again and again while the request may wait for its duplicate.

use std::sync::Arc;

use tracing::{Instrument as _, Span};

use super::{
    Answer, Engine, IN_PROGRESS, RunError,
    claim::{ClaimResult, Unclaimed, full},
    duplicates::{Member, Next, Outcome},
};
use crate::{Error, error::ErrorKind, event};

/// Claims the key for a caller that does not wait.
pub(super) async fn claim_once<E: Send + 'static>(
    unclaimed: Unclaimed<E>,
    span: &Span,
) -> Result<Answer, RunError<E>> {
    match unclaimed.run(None).instrument(span.clone()).await? {
        ClaimResult::Running(run) => run.answer().await,
        ClaimResult::NotFree(_, answer @ Answer::InProgress { .. }) => Ok(still_in_progress(answer, span)),
        ClaimResult::NotFree(_, answer) => Ok(answer),
        ClaimResult::Full => Err(full().into()),
    }
}

/// Claims the key until there is a response or the time is over. The duplicates of a request take turns, so
/// that only one of them asks the store.
pub(super) async fn claim_with_duplicates<E: Send + 'static>(
    engine: &Engine,
    mut unclaimed: Unclaimed<E>,
    mut member: Member,
    span: &Span,
) -> Result<Answer, RunError<E>> {
    let mut last = IN_PROGRESS;
    loop {
        let group = Arc::clone(&member.group);
        let mut query = match group.next(&mut member, &engine.admission).await {
            Next::Query(query) => query,
            Next::Outcome(Outcome::Answer(answer)) => return Ok(answer),
            Next::Outcome(Outcome::TryAgain) => return Err(try_again().into()),
            Next::StopWaiting => return Ok(still_in_progress(last, span)),
        };
        let is_first = query.pause.is_none();
        let refusal = match unclaimed.run(Some(&mut member)).instrument(span.clone()).await {
            Ok(ClaimResult::Running(run)) => {
                if !is_first {
                    // The owner ended without a response, and this request takes over.
                    group.publish(Outcome::TryAgain);
                }
                query.pause();
                drop(query);
                drop(member); // it no longer waits
                return run.answer().await;
            }
            Ok(ClaimResult::NotFree(again, answer @ Answer::InProgress { .. })) => {
                query.pause();
                drop(query);
                if !member.may_wait() {
                    return Ok(still_in_progress(answer, span));
                }
                unclaimed = again;
                last = answer;
                continue;
            }
            Ok(ClaimResult::NotFree(_, answer)) => {
                group.publish(Outcome::Answer(answer.clone()));
                return Ok(answer);
            }
            // The next duplicate may still have time to wait for a permit.
            Ok(ClaimResult::Full) => full(),
            Err(error) => {
                group.publish(Outcome::TryAgain);
                error
            }
        };
        // The earlier request may have been carried out, so the outcome is unknown.
        return Err(if is_first { refusal } else { try_again().with_source(refusal) }.into());
    }
}

fn still_in_progress(answer: Answer, span: &Span) -> Answer {
    event::still_in_progress(span);
    answer
}

fn try_again() -> Error {
    Error::new(
        ErrorKind::Unknown,
        "another request with this key has no response yet; retry with the same key",
    )
}
