//! Compares the behaviour of a store with the state functions.
//!
//! The suite cannot read the store's clock at the moment of a step. It reads the clock once before the step and once after it.
//! Every time that the step wrote must lie between the results for these two readings. Every time that the step does not write
//! must stay exactly the same.

mod differences;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use idem_core::{
    error::StoreErrorKind,
    store::{AttemptId, ClaimOutcome, OperationId, Origin, Record},
};

use crate::step::{Random, Reply, Step};
pub(crate) use differences::Wrong;
use differences::{differences, of_responses};

const ANSWER: &str =
    "does the call pass the current record and the store's clock to `state`, and return its answer?";
const ERROR: &str = "the store has failed, or reports its database's refusal as another kind of error.";
const STALE: &str = "has the call judged a stale record, as from a cache or a replica? Or does it report a lost \
    swap, instead of reading the record again?";
const RECORD: &str = "is each write committed before it returns, under the name by which `find` reads it?";
const IDS: &str = "does the store draw a random id for each new operation and each decision?";

/// The store's clock before and after the step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(crate) before: SystemTime,
    pub(crate) after: SystemTime,
    /// The most by which the rest of a lease may be understated: [`Harness::understatement`](crate::Harness::understatement).
    pub(crate) understated: Duration,
}

impl Window {
    /// Whether a cache may have given this reply in place of the store. A right store behind a cache is not
    /// linearizable, since the cache may call a key busy for longer than it is.
    pub(crate) fn may_be_stale(&self, reply: &Reply) -> bool {
        !self.understated.is_zero()
            && matches!(
                reply,
                Reply::Claim(Ok(ClaimOutcome::InProgress { retry_after }))
                | Reply::Looked(Ok(Some(ClaimOutcome::InProgress { retry_after }))) if !retry_after.is_zero()
            )
    }
}

/// Checks whether these steps, one after the other from `before`, lead to `after` and to the given answers.
///
/// `None` stands for an answer that was lost.
pub(crate) fn explain(
    before: Option<&Record>,
    history: &[(&Step, Option<&Reply>)],
    after: Option<&Record>,
    window: Window,
) -> Result<(), Wrong> {
    let mut early = before.cloned();
    let mut late = before.cloned();
    for (step, seen) in history {
        let drawn = drawn(history, *seen, after);
        let old = early.clone();
        let (early_record, early_reply) = step.decide(early, window.before, &drawn);
        let (late_record, late_reply) = step.decide(late, window.after, &drawn);
        (early, late) = (early_record, late_record);
        if let Some(seen) = seen
            && !agree(seen, &early_reply, &late_reply, window)
        {
            return Err(wrong_answer(seen, &early_reply));
        }
        fresh(old.as_ref(), early.as_ref(), step, &early_reply)?;
    }
    between(after, early.as_ref(), late.as_ref())
}

/// Lists why each order of some calls does not explain them, one distinct reason in each line.
pub(crate) fn objections(verdicts: &[Result<(), Wrong>]) -> String {
    let all = verdicts.iter().filter_map(|verdict| verdict.as_ref().err());
    all.map(|wrong| format!("\n    {wrong:?}")).collect::<BTreeSet<_>>().into_iter().collect()
}

pub(crate) fn wrong_answer(seen: &Reply, expected: &Reply) -> Wrong {
    let of_replay = match (seen, expected) {
        (
            Reply::Claim(Ok(ClaimOutcome::Completed(seen))),
            Reply::Claim(Ok(ClaimOutcome::Completed(stored))),
        ) => of_responses(seen, stored),
        _ => None,
    };
    let cause = match seen.error() {
        None => ANSWER,
        Some(StoreErrorKind::ClaimLost | StoreErrorKind::TooLate) => STALE,
        Some(_) => ERROR,
    };
    of_replay
        .unwrap_or_else(|| Wrong { seen: format!("the answer is {seen:?} and must be {expected:?}"), cause })
}

/// Checks whether the record lies between the two expected records.
pub(crate) fn between(
    found: Option<&Record>,
    early: Option<&Record>,
    late: Option<&Record>,
) -> Result<(), Wrong> {
    match (found, early, late) {
        (Some(found), Some(early), Some(late)) => {
            let all = differences(found, early, late);
            let Some(first) = all.first() else { return Ok(()) };
            let list: Vec<_> = all.iter().map(|wrong| wrong.seen.as_str()).collect();
            Err(Wrong { seen: format!("the record is wrong: {}", list.join("; ")), cause: first.cause })
        }
        (None, None, None) => Ok(()),
        (found, early, _) => {
            Err(Wrong { seen: format!("the record is {found:?} and must be {early:?}"), cause: RECORD })
        }
    }
}

/// The random values of the store, taken from its answer and its record.
fn drawn(history: &[(&Step, Option<&Reply>)], seen: Option<&Reply>, after: Option<&Record>) -> Random {
    let claimed = seen.and_then(Reply::claim).map(|claim| claim.fence().operation);
    let by_claim = |attempt: AttemptId| {
        history.iter().any(|(step, _)| matches!(step, Step::Claim(request) if request.attempt == attempt))
    };
    Random {
        passed_over: matches!(seen, Some(Reply::Swept(Ok(0)))),
        operation: claimed.or(after.map(|record| record.operation)).unwrap_or_else(OperationId::random),
        attempt: after
            .map(|record| record.attempt)
            .filter(|attempt| !by_claim(*attempt))
            .unwrap_or_else(AttemptId::random),
    }
}

/// Checks that new random values are really new.
fn fresh(old: Option<&Record>, new: Option<&Record>, step: &Step, reply: &Reply) -> Result<(), Wrong> {
    let (Some(old), Some(new)) = (old, new) else { return Ok(()) };
    let wiped = reply.claim().is_some_and(|claim| claim.origin() == Origin::Expired);
    if wiped && new.operation == old.operation {
        return Err(Wrong { seen: "the new operation has the id of the old one".to_owned(), cause: IDS });
    }
    if matches!(step, Step::Resolve(..)) && new.version > old.version && new.attempt == old.attempt {
        return Err(Wrong {
            seen: "the resolved record still has the old owner's attempt id".to_owned(),
            cause: IDS,
        });
    }
    Ok(())
}

/// Checks whether the answer lies between the two expected answers.
pub(crate) fn agree(seen: &Reply, early: &Reply, late: &Reply, window: Window) -> bool {
    match (seen, early, late) {
        (Reply::Claim(Ok(seen)), Reply::Claim(Ok(early)), Reply::Claim(Ok(late)))
        | (Reply::Looked(Ok(Some(seen))), Reply::Looked(Ok(Some(early))), Reply::Looked(Ok(Some(late)))) => {
            same_outcome(seen, early, late, window)
        }
        (Reply::Looked(Ok(None)), Reply::Looked(Ok(None)), Reply::Looked(Ok(None))) => true,
        (Reply::Claim(Err(seen)), Reply::Claim(Err(early)), Reply::Claim(Err(_)))
        | (Reply::Looked(Err(seen)), Reply::Looked(Err(early)), Reply::Looked(Err(_))) => seen == early,
        (Reply::Write(seen), Reply::Write(early), Reply::Write(_)) => seen == early,
        (Reply::Swept(seen), Reply::Swept(early), Reply::Swept(_)) => seen == early,
        (Reply::Found(Ok(seen)), Reply::Found(Ok(early)), Reply::Found(Ok(late))) => {
            between(seen.as_deref(), early.as_deref(), late.as_deref()).is_ok()
        }
        _ => false,
    }
}

fn same_outcome(seen: &ClaimOutcome, early: &ClaimOutcome, late: &ClaimOutcome, window: Window) -> bool {
    match (seen, early, late) {
        (ClaimOutcome::Claimed(seen), ClaimOutcome::Claimed(early), ClaimOutcome::Claimed(_)) => {
            seen.id() == early.id()
                && seen.fence() == early.fence()
                && seen.fingerprint() == early.fingerprint()
                && seen.origin() == early.origin()
                && seen.checkpoint() == early.checkpoint()
                && seen.point() == early.point()
        }
        (ClaimOutcome::Completed(seen), ClaimOutcome::Completed(early), ClaimOutcome::Completed(_)) => {
            seen == early
        }
        (
            ClaimOutcome::InProgress { retry_after: seen },
            ClaimOutcome::InProgress { retry_after: early },
            ClaimOutcome::InProgress { retry_after: late },
        ) => {
            // A lease that was written inside the window is shorter by at most the width of the window.
            let width = window.after.duration_since(window.before).unwrap_or_default();
            let (least, most) = (early.min(late).saturating_sub(width + window.understated), early.max(late));
            !seen.is_zero() && (least..=*most).contains(seen)
        }
        (
            ClaimOutcome::InDoubt { since: seen },
            ClaimOutcome::InDoubt { since: early },
            ClaimOutcome::InDoubt { since: late },
        ) => (early..=late).contains(&seen),
        (ClaimOutcome::Mismatch, ClaimOutcome::Mismatch, ClaimOutcome::Mismatch) => true,
        _ => false,
    }
}
