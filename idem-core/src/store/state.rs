//! The claim rules and all later writes, as pure functions.
//!
//! The memory store calls these functions, and a store with compare-and-swap can do the same. The tests
//! compare every other store with these functions. `now` is the time of the store.

pub(crate) mod decision;
mod encoding;
mod record;
#[cfg(test)]
mod tests;
pub(crate) mod tombstone;
mod write;

use std::time::{Duration, SystemTime};

pub use record::{Record, RepeatUntil, State};
pub use tombstone::{TOMBSTONE, cancel, dropped, erased_failure, status, tombstone};
pub use write::{Command, check_claim, check_renewal, check_resolve, check_span, write};

use crate::{
    error::{StoreError, StoreErrorKind},
    fingerprint::Comparison,
    store::{ClaimOutcome, ClaimRequest, OperationId, Origin},
};

/// The result of a step: the record to store and the outcome. If the outcome is an error, nothing is written.
#[derive(Debug)]
#[must_use = "a transition has no effect until it is stored"]
pub struct Transition<A> {
    /// The new record, which replaces the one that was read. `None` writes nothing.
    pub write: Option<Record>,
    /// The outcome to return after the write.
    pub answer: Result<A, StoreError>,
}

impl<A> Transition<A> {
    const fn answer(answer: A) -> Self {
        Self { write: None, answer: Ok(answer) }
    }

    const fn write(record: Record, answer: A) -> Self {
        Self { write: Some(record), answer: Ok(answer) }
    }

    const fn refuse(error: StoreError) -> Self {
        Self { write: None, answer: Err(error) }
    }
}

/// Decides a claim. `fresh` becomes the operation id if this claim creates or replaces the record.
///
/// The rules apply in this order: no record, ended and expired, tombstone, different fingerprint, fingerprint
/// not comparable, same attempt, completed, lease not over, failed, lease over and may be repeated, in doubt.
pub fn claim(
    record: Option<&Record>,
    request: &ClaimRequest,
    now: SystemTime,
    fresh: OperationId,
) -> Transition<ClaimOutcome> {
    if let Err(error) = check_claim(request) {
        return Transition::refuse(error);
    }
    let claimed = |record: Record, origin| {
        let claim = record.claim(origin);
        Transition::write(record, ClaimOutcome::Claimed(claim))
    };
    let Some(record) = record else { return claimed(new_record(request, now, fresh, 1), Origin::New) };
    if record.is_expired(now) {
        return claimed(new_record(request, now, fresh, record.version + 1), Origin::Expired);
    }
    match request.fingerprints.compare(record.fingerprint) {
        _ if record.is_tombstone() => {}
        Comparison::Same => {}
        Comparison::Different => return Transition::answer(ClaimOutcome::Mismatch),
        Comparison::NotComparable => {
            return Transition::refuse(
                StoreError::new(StoreErrorKind::Unavailable, "claim")
                    .because("the request has no fingerprint of the record's version"),
            );
        }
    }
    match &record.state {
        State::InProgress if record.attempt == request.attempt => {
            claimed(renewed(record, now, request.lease), Origin::Reissued)
        }
        State::Completed { response, .. } => Transition::answer(ClaimOutcome::Completed(response.clone())),
        State::InProgress if !record.is_stuck(now) => {
            let retry_after = record.lease_until.duration_since(now).unwrap_or_default();
            Transition::answer(ClaimOutcome::InProgress { retry_after })
        }
        State::Failed { .. } => claimed(with_new_owner(record, request, now), Origin::Retried),
        State::InProgress if record.repeat_until.allows(now) => {
            claimed(with_new_owner(record, request, now), Origin::TakenOver)
        }
        State::InProgress => Transition::answer(ClaimOutcome::InDoubt { since: record.in_doubt_since() }),
    }
}

/// Returns the outcome that a claim would get now, or `None` if it would take the key. Writes nothing.
///
/// # Errors
/// The errors of [`claim`].
pub fn look(
    record: Option<&Record>,
    request: &ClaimRequest,
    now: SystemTime,
) -> Result<Option<ClaimOutcome>, StoreError> {
    let outcome = claim(record, request, now, OperationId::from_bytes([0; 16])).answer?;
    Ok(Some(outcome).filter(|outcome| !matches!(outcome, ClaimOutcome::Claimed(_))))
}

/// Returns the record after the first claim of a new operation.
fn new_record(request: &ClaimRequest, now: SystemTime, operation: OperationId, version: u64) -> Record {
    Record {
        id: request.id.clone(),
        operation,
        attempt: request.attempt,
        token: 1,
        fingerprint: request.fingerprints.current(),
        state: State::InProgress,
        version,
        checkpoint: 0,
        claimed_at: now,
        lease_until: now + request.lease,
        repeat_until: RepeatUntil::Always,
        point: None,
        request: request.request.clone(),
        created_at: now,
        expires_at: now + request.lease + request.retention,
    }
}

/// Returns the record after a new owner has claimed an existing operation.
fn with_new_owner(record: &Record, request: &ClaimRequest, now: SystemTime) -> Record {
    Record {
        attempt: request.attempt,
        token: record.token + 1,
        state: State::InProgress,
        version: record.version + 1,
        claimed_at: now,
        lease_until: now + request.lease,
        ..record.clone()
    }
}

/// Returns the record with its lease extended. A lease of zero ends the lease now.
fn renewed(record: &Record, now: SystemTime, lease: Duration) -> Record {
    let lease_until = if lease.is_zero() { now } else { record.lease_until.max(now + lease) };
    Record { lease_until, version: record.version + 1, ..record.clone() }
}
