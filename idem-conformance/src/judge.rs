//! Compares the behaviour of a store with the state functions.
//!
//! The suite cannot read the store's clock at the moment of a step. It reads the clock once before the step and once after it.
//! Every time that the step wrote must lie between the results for these two readings. Every time that the step does not write
//! must stay exactly the same.

#[cfg(test)]
mod tests;

use std::time::{Duration, SystemTime};

use idem_core::{
    StoredResponse,
    store::{AttemptId, ClaimOutcome, OperationId, Origin, Record, RepeatUntil, State},
};

use crate::step::{Random, Reply, Step};

/// The store's clock before and after the step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    pub(crate) before: SystemTime,
    pub(crate) after: SystemTime,
    /// The most by which the rest of a lease may be understated: [`Harness::understatement`](crate::Harness::understatement).
    pub(crate) understated: Duration,
}

/// Checks whether these steps, one after the other from `before`, lead to `after` and to the given answers.
///
/// `None` stands for an answer that was lost.
pub(crate) fn explain(
    before: Option<&Record>,
    history: &[(&Step, Option<&Reply>)],
    after: Option<&Record>,
    window: Window,
) -> Result<(), String> {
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
            return Err(format!("the answer is {seen:?} and must be {early_reply:?}"));
        }
        fresh(old.as_ref(), early.as_ref(), step, &early_reply)?;
    }
    between(after, early.as_ref(), late.as_ref())
}

/// Checks whether the record lies between the two expected records.
pub(crate) fn between(
    found: Option<&Record>,
    early: Option<&Record>,
    late: Option<&Record>,
) -> Result<(), String> {
    match (found, early, late) {
        (Some(found), Some(early), Some(late)) => match differences(found, early, late) {
            list if list.is_empty() => Ok(()),
            list => Err(format!("the record is wrong: {}", list.join("; "))),
        },
        (None, None, None) => Ok(()),
        (found, early, _) => Err(format!("the record is {found:?} and must be {early:?}")),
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
fn fresh(old: Option<&Record>, new: Option<&Record>, step: &Step, reply: &Reply) -> Result<(), String> {
    let (Some(old), Some(new)) = (old, new) else { return Ok(()) };
    let wiped = reply.claim().is_some_and(|claim| claim.origin() == Origin::Expired);
    if wiped && new.operation == old.operation {
        return Err("the new operation has the id of the old one".to_owned());
    }
    if matches!(step, Step::Resolve(..)) && new.version > old.version && new.attempt == old.attempt {
        return Err("the resolved record still has the old owner's attempt id".to_owned());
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

/// All fields of `seen` that do not lie between the two.
fn differences(seen: &Record, early: &Record, late: &Record) -> Vec<String> {
    // This pattern names every field, so the compiler reports a new field of the record here.
    let Record {
        id,
        operation,
        attempt,
        token,
        fingerprint,
        state,
        version,
        checkpoint,
        claimed_at,
        lease_until,
        repeat_until,
        point,
        request,
        created_at,
        expires_at,
    } = seen;
    let mut found = Differences(Vec::new());
    found.same("id", id, &early.id);
    found.same("operation", operation, &early.operation);
    found.same("attempt", attempt, &early.attempt);
    found.same("token", token, &early.token);
    found.same("fingerprint", fingerprint, &early.fingerprint);
    found.same("state", &answer(state), &answer(&early.state));
    found.same("version", version, &early.version);
    found.same("checkpoint", checkpoint, &early.checkpoint);
    found.same("recovery point", point, &early.point);
    found.same("request", request, &early.request);
    found.between("claimed_at", *claimed_at, early.claimed_at, late.claimed_at);
    found.between("lease_until", *lease_until, early.lease_until, late.lease_until);
    found.between("created_at", *created_at, early.created_at, late.created_at);
    found.between("expires_at", *expires_at, early.expires_at, late.expires_at);
    match (state.ended_at(), early.state.ended_at(), late.state.ended_at()) {
        (Some(seen), Some(early), Some(late)) => found.between("ended_at", seen, early, late),
        (None, None, None) => {}
        (seen, expected, _) => found.0.push(format!("ended_at is {seen:?}, not {expected:?}")),
    }
    match (repeat_until, early.repeat_until, late.repeat_until) {
        (RepeatUntil::At(seen), RepeatUntil::At(early), RepeatUntil::At(late)) => {
            found.between("repeat_until", *seen, early, late);
        }
        (seen, early, _) => found.same("repeat_until", seen, &early),
    }
    found.0
}

/// A state without its time.
fn answer(state: &State) -> (&'static str, Option<&StoredResponse>) {
    match state {
        State::InProgress | State::Failed { .. } => (state.name(), None),
        State::Completed { response, .. } => (state.name(), Some(response)),
    }
}

struct Differences(Vec<String>);

impl Differences {
    fn same<T: PartialEq + std::fmt::Debug>(&mut self, field: &str, seen: &T, expected: &T) {
        if seen != expected {
            self.0.push(format!("{field} is {seen:?}, not {expected:?}"));
        }
    }

    fn between(&mut self, field: &str, seen: SystemTime, early: SystemTime, late: SystemTime) {
        if seen > late {
            self.0.push(format!("{field} is {:?} too late", seen.duration_since(late).unwrap_or_default()));
        } else if seen < early {
            self.0.push(format!("{field} is {:?} too early", early.duration_since(seen).unwrap_or_default()));
        }
    }
}
