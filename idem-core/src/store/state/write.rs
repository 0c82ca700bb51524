//! The rules for the writes that follow a claim: renew, checkpoint, complete, release and resolve.

use std::time::{Duration, SystemTime};

use super::{Record, RepeatUntil, State, Transition, decision::Decision, renewed};
use crate::{
    StoredResponse,
    error::{StoreError, StoreErrorKind},
    journal::other_version,
    store::{AttemptId, Claim, ClaimRequest, MAX_SPAN, MIN_LEASE, RecoveryPoint, Repeat},
};

/// A write after the claim, with its arguments.
#[derive(Debug)]
pub enum Command<'a> {
    /// Extends the lease. Zero releases it at once and does not end the operation.
    Renew(&'a Claim, Duration),
    /// Records how far the operation has come.
    Checkpoint(&'a Claim, &'a RecoveryPoint, Repeat),
    /// Ends the operation with a response.
    Complete(&'a Claim, &'a StoredResponse, Duration),
    /// Ends the operation as `failed`, so that a request may try again.
    Release(&'a Claim, Duration),
    /// Settles an operation whose lease is over, if its record has not changed. The attempt id is new and
    /// random.
    Resolve(&'a Record, &'a Decision, Duration, AttemptId),
}

/// Decides a write.
pub fn write(record: Option<&Record>, command: &Command<'_>, now: SystemTime) -> Transition<()> {
    match *command {
        Command::Renew(claim, lease) => renew(record, claim, lease, now),
        Command::Checkpoint(claim, point, repeat) => checkpoint(record, claim, point, repeat, now),
        Command::Complete(claim, response, retention) => complete(record, claim, response, retention, now),
        Command::Release(claim, retention) => release(record, claim, retention, now),
        Command::Resolve(seen, decision, retention, fresh) => {
            resolve(record, seen, decision, retention, fresh, now)
        }
    }
}

/// Returns the record if the fence of the claim is current.
fn fenced<'a>(
    record: Option<&'a Record>,
    claim: &Claim,
    call: &'static str,
) -> Result<&'a Record, StoreError> {
    record
        .filter(|record| record.id == *claim.id() && record.fence() == claim.fence())
        .ok_or(StoreError::new(StoreErrorKind::ClaimLost, call))
}

fn renew(record: Option<&Record>, claim: &Claim, lease: Duration, now: SystemTime) -> Transition<()> {
    if let Err(error) = check_renewal(lease) {
        return Transition::refuse(error);
    }
    match fenced(record, claim, "renew") {
        Err(error) => Transition::refuse(error),
        Ok(record) if record.state == State::InProgress => Transition::write(renewed(record, now, lease), ()),
        Ok(_) => Transition::refuse(StoreError::new(StoreErrorKind::ClaimLost, "renew")),
    }
}

fn checkpoint(
    record: Option<&Record>,
    claim: &Claim,
    point: &RecoveryPoint,
    repeat: Repeat,
    now: SystemTime,
) -> Transition<()> {
    let refuse = |kind| Transition::refuse(StoreError::new(kind, "checkpoint"));
    if let Repeat::Until(window) = repeat
        && let Err(error) = check_span("checkpoint", "window", window)
    {
        return Transition::refuse(error);
    }
    let record = match fenced(record, claim, "checkpoint") {
        Err(error) => return Transition::refuse(error),
        Ok(record) if record.state != State::InProgress => return refuse(StoreErrorKind::ClaimLost),
        Ok(record) => record,
    };
    if repeat == Repeat::Again && !record.repeat_until.allows(now) {
        return refuse(StoreErrorKind::TooLate);
    }
    if record.checkpoint >= point.checkpoint() {
        return match &record.point {
            Some(last) if last == point => Transition::answer(()),
            _ => Transition::refuse(
                StoreError::new(StoreErrorKind::Invalid, "checkpoint").because("its number is already used"),
            ),
        };
    }
    let repeat_until = match repeat {
        Repeat::Always => RepeatUntil::Always,
        Repeat::Until(window) => record.repeat_until.min(RepeatUntil::At(now + window)),
        Repeat::Never => RepeatUntil::Never,
        Repeat::Again | Repeat::Keep => record.repeat_until,
    };
    Transition::write(
        Record {
            checkpoint: point.checkpoint(),
            point: Some(point.clone()),
            repeat_until,
            version: record.version + 1,
            ..record.clone()
        },
        (),
    )
}

fn complete(
    record: Option<&Record>,
    claim: &Claim,
    response: &StoredResponse,
    retention: Duration,
    now: SystemTime,
) -> Transition<()> {
    if let Err(error) = check_span("complete", "retention", retention) {
        return Transition::refuse(error);
    }
    match fenced(record, claim, "complete") {
        Err(error) => Transition::refuse(error),
        Ok(record) => match record.state {
            State::InProgress => {
                let state = State::Completed { response: response.clone(), ended_at: now };
                Transition::write(ended(record, state, retention, now), ())
            }
            State::Completed { .. } => Transition::answer(()),
            State::Failed { .. } => {
                Transition::refuse(StoreError::new(StoreErrorKind::ClaimLost, "complete"))
            }
        },
    }
}

fn release(record: Option<&Record>, claim: &Claim, retention: Duration, now: SystemTime) -> Transition<()> {
    if let Err(error) = check_span("release", "retention", retention) {
        return Transition::refuse(error);
    }
    match fenced(record, claim, "release") {
        Err(error) => Transition::refuse(error),
        Ok(record) => match record.state {
            State::InProgress if record.repeat_until == RepeatUntil::Always => {
                let ended = ended(record, State::Failed { ended_at: now }, retention, now);
                // Zero frees the key at once: the next claim begins a new operation.
                Transition::write(Record { expires_at: now + retention, ..ended }, ())
            }
            State::InProgress => Transition::refuse(
                StoreError::new(StoreErrorKind::Invalid, "release").because("an effect is open"),
            ),
            State::Failed { .. } => Transition::answer(()),
            State::Completed { .. } => {
                Transition::refuse(StoreError::new(StoreErrorKind::ClaimLost, "release"))
            }
        },
    }
}

fn ended(record: &Record, state: State, retention: Duration, now: SystemTime) -> Record {
    // The stored request is needed only until the operation has a final response.
    let is_completed = matches!(state, State::Completed { .. });
    Record {
        state,
        request: record.request.clone().filter(|_| !is_completed),
        version: record.version + 1,
        expires_at: record.expires_at.max(now + retention),
        ..record.clone()
    }
}

fn resolve(
    record: Option<&Record>,
    seen: &Record,
    decision: &Decision,
    retention: Duration,
    fresh: AttemptId,
    now: SystemTime,
) -> Transition<()> {
    if let Err(error) = check_resolve(seen, decision, retention) {
        return Transition::refuse(error);
    }
    let lost = || Transition::refuse(StoreError::new(StoreErrorKind::ClaimLost, "resolve"));
    let Some(record) = record.filter(|record| record.id == seen.id && record.operation == seen.operation)
    else {
        return lost();
    };
    if record.version == seen.version + 1 && record.token == seen.token + 1 && has_decision(record, decision)
    {
        return Transition::answer(());
    }
    if record.version != seen.version || !record.is_stuck(now) {
        return lost();
    }
    let decided_record = Record {
        token: record.token + 1,
        attempt: fresh,
        repeat_until: RepeatUntil::Always,
        ..record.clone()
    };
    let write = match decision {
        Decision::Complete(response) => ended(
            &decided_record,
            State::Completed { response: response.clone(), ended_at: now },
            retention,
            now,
        ),
        Decision::NotDone => {
            ended(&Record { point: None, ..decided_record }, State::Failed { ended_at: now }, retention, now)
        }
        Decision::Resume(point) => Record {
            repeat_until: if point.keeps_doubt() { RepeatUntil::Never } else { RepeatUntil::Always },
            checkpoint: point.checkpoint(),
            point: Some(point.clone()),
            version: record.version + 1,
            ..decided_record
        },
    };
    Transition::write(write, ())
}

/// Returns whether the record already has exactly this decision.
fn has_decision(record: &Record, decision: &Decision) -> bool {
    match (decision, &record.state) {
        (Decision::Complete(decided), State::Completed { response, .. }) => decided == response,
        (Decision::NotDone, State::Failed { .. }) => record.point.is_none(),
        (Decision::Resume(point), State::InProgress) => record.point.as_ref() == Some(point),
        (Decision::Complete(_), State::InProgress | State::Failed { .. })
        | (Decision::NotDone, State::InProgress | State::Completed { .. })
        | (Decision::Resume(_), State::Completed { .. } | State::Failed { .. }) => false,
    }
}

/// Checks the lease and the retention of a claim. For stores, because the fields may have changed since
/// [`ClaimRequest::new`].
///
/// # Errors
/// `Invalid` if a value is out of range.
pub fn check_claim(request: &ClaimRequest) -> Result<(), StoreError> {
    check_span("claim", "retention", request.retention)?;
    if (MIN_LEASE..=MAX_SPAN).contains(&request.lease) {
        return Ok(());
    }
    Err(StoreError::new(StoreErrorKind::Invalid, "claim")
        .because(format!("lease must be 1 ms to 10 years, in ms; seen={}", request.lease.as_millis())))
}

/// Checks that the lease of a renewal is zero, or 1 ms to ten years. For stores.
///
/// # Errors
/// `Invalid` for another value.
pub fn check_renewal(lease: Duration) -> Result<(), StoreError> {
    if lease.is_zero() || (MIN_LEASE..=MAX_SPAN).contains(&lease) {
        return Ok(());
    }
    Err(StoreError::new(StoreErrorKind::Invalid, "renew")
        .because(format!("lease must be zero or 1 ms to 10 years, in ms; seen={}", lease.as_millis())))
}

/// Checks that a time span is at most ten years, so that no clock overflows. For stores.
///
/// # Errors
/// `Invalid` for a longer one.
pub fn check_span(call: &'static str, what: &'static str, span: Duration) -> Result<(), StoreError> {
    if span <= MAX_SPAN {
        return Ok(());
    }
    Err(StoreError::new(StoreErrorKind::Invalid, call)
        .because(format!("{what} must be at most 10 years, in ms; seen={}", span.as_millis())))
}

/// Checks a decision. For stores. The number of a resumption has to follow the last checkpoint, HTTP has to
/// allow the response, and the decision must not forget a recorded effect or step.
///
/// # Errors
/// `Invalid` if a rule is broken.
pub fn check_resolve(seen: &Record, decision: &Decision, retention: Duration) -> Result<(), StoreError> {
    check_span("resolve", "retention", retention)?;
    let next_point = match decision {
        Decision::Resume(point) => Some(point),
        Decision::Complete(_) | Decision::NotDone => None,
    };
    // The next run would repeat a forgotten effect. After a final response there is no next run.
    if !matches!(decision, Decision::Complete(_))
        && seen.journal().is_ok_and(|journal| !journal.is_preserved_by(next_point))
    {
        return Err(StoreError::new(StoreErrorKind::Invalid, "resolve").because(
            "this decision would forget a recorded effect or step; settle each open effect with `Doubt`",
        ));
    }
    if let Some(newer) = seen.point.as_ref().and_then(|point| other_version(point.data())) {
        return Err(StoreError::new(StoreErrorKind::Invalid, "resolve").because(newer));
    }
    match decision {
        Decision::Resume(point) if point.checkpoint() != seen.checkpoint + 1 => {
            Err(StoreError::new(StoreErrorKind::Invalid, "resolve")
                .because("the number of a resumption must be one above the record's last checkpoint"))
        }
        Decision::Complete(response) if response.envelope().is_some() => Ok(()),
        Decision::Complete(response) => response.check_headers().map_err(|invalid| {
            StoreError::new(StoreErrorKind::Invalid, "resolve").because(invalid.to_string())
        }),
        Decision::Resume(_) | Decision::NotDone => Ok(()),
    }
}
