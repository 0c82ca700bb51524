//! The status of a key, and tombstones: the records without content that cancelling and erasing leave.
//!
//! A tombstone is stored as a completed record that was created at the start of 1970, whose fingerprint is
//! the text `idem tombstone, without a request`, and whose response is the problem `cancelled` or `expired`.
//! The latter has the header `idem-unfinished` if the operation had failed and its content was dropped for
//! its age, or if it is a failed job that was erased.

use std::time::{Duration, SystemTime};

use super::{Record, RepeatUntil, State, Transition, check_span};
use crate::{
    Fingerprint, KeyId, Scope, StoredResponse,
    journal::{Hold, PointName, encrypted},
    store::{AttemptId, JOB, OperationId},
};

/// The bytes of the fingerprint of every tombstone. No request has its version, so a release that does not
/// know tombstones runs nothing.
pub const TOMBSTONE: &[u8; 33] = b"idem tombstone, without a request";

/// What has become of a key. [`Engine::status`](crate::Engine::status) returns it.
///
/// Only `Cancelled` proves that nothing was done and that nothing will be. So cancel a key before you let the
/// customer pay with a new one:
///
/// ```
/// # mod idem { pub use idem_core::*; }
/// use idem::{Engine, Error, KeyId, KeyStatus, Policy};
///
/// async fn may_use_new_key(engine: &Engine, old: &KeyId) -> Result<bool, Error> {
///     let status = engine.cancel(old, &Policy::default()).await?;
///     Ok(status == KeyStatus::Cancelled)
/// }
/// ```
///
/// That holds only within the retention of the key's first attempt, since a key whose record is deleted looks unused.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[must_use = "only `Cancelled` makes a new key safe"]
pub enum KeyStatus {
    /// Nothing has been done so far, or the key is forgotten. The request may still be on its way, so a new
    /// key is not safe.
    Unknown,
    /// The operation has begun and has no response. Its owner, a retry or the worker finishes it.
    Running,
    /// An effect may have happened, and an operator or a reconciliation has to decide.
    InDoubt,
    /// The operation has ended with this response.
    Done(StoredResponse),
    /// Nothing was done, and no request with this key runs while the key is kept.
    Cancelled,
    /// The request may have been carried out. Its response has passed its retention, or was erased.
    Expired,
    /// The last run has failed, and a repeatable call may have been made; or the worker is stopped. No worker
    /// resumes the operation, and it cannot be cancelled, so send the request again.
    NeedsRetry,
}

impl KeyStatus {
    /// Returns the name in HTTP responses and metrics, such as `in_doubt`. That of `NeedsRetry` is `running`.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Running | Self::NeedsRetry => "running",
            Self::InDoubt => "in_doubt",
            Self::Done(_) => "done",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
        }
    }
}

impl Record {
    /// Returns whether this is a completed record without content, which responds to every request with
    /// [`StoredResponse::cancelled`] or [`StoredResponse::expired`].
    pub fn is_tombstone(&self) -> bool {
        self.fingerprint.to_bytes() == *TOMBSTONE
    }

    /// Returns whether the operation has failed before it did anything. A sealed journal states this in plain
    /// text.
    fn did_nothing(&self) -> bool {
        let sealed_says_nothing_done =
            self.point.as_ref().is_some_and(|point| encrypted::did_nothing(point.data()));
        matches!(self.state, State::Failed { .. })
            && (sealed_says_nothing_done || self.journal().is_ok_and(|it| it.reached().is_nothing_done()))
    }
}

/// Returns what has become of a key.
pub fn status(record: Option<&Record>, now: SystemTime) -> KeyStatus {
    let Some(record) = record else { return KeyStatus::Unknown };
    let is_expired = record.is_expired(now);
    match &record.state {
        State::InProgress if record.is_in_doubt(now) => KeyStatus::InDoubt,
        State::Failed { .. } if record.did_nothing() => KeyStatus::Unknown,
        State::Completed { response, .. } if record.is_tombstone() && response.status() == 410 => {
            if is_expired {
                KeyStatus::Unknown
            } else {
                KeyStatus::Cancelled
            }
        }
        _ if is_expired || record.is_tombstone() => KeyStatus::Expired,
        State::Completed { response, .. } => KeyStatus::Done(response.clone()),
        State::InProgress if record.is_stuck(now) && is_stopped(record) => KeyStatus::NeedsRetry,
        State::InProgress => KeyStatus::Running,
        State::Failed { .. } => KeyStatus::NeedsRetry,
    }
}

fn is_stopped(record: &Record) -> bool {
    record.point.as_ref().is_some_and(|it| PointName::of(it).hold == Hold::Stopped)
}

/// Decides a cancel: a key whose [`status`] is `Unknown` gets a tombstone for at least `retention`, and any
/// other record stays. `fresh` becomes the operation id if the key has no record.
pub fn cancel(
    record: Option<&Record>,
    id: &KeyId,
    retention: Duration,
    now: SystemTime,
    fresh: OperationId,
) -> Transition<KeyStatus> {
    if let Err(error) = check_span("cancel", "retention", retention) {
        return Transition::refuse(error);
    }
    let status = status(record, now);
    if status != KeyStatus::Unknown {
        return Transition::answer(status);
    }
    let state = State::Completed { response: StoredResponse::cancelled(), ended_at: now };
    let cancelled = match record {
        Some(old) => {
            Record { expires_at: old.expires_at.max(now + retention), ..without_content(old, state) }
        }
        None => Record {
            id: id.clone(),
            operation: fresh,
            attempt: AttemptId::from_bytes(fresh.to_bytes()),
            token: 1,
            fingerprint: Fingerprint::from_bytes(*TOMBSTONE),
            state,
            version: 1,
            checkpoint: 0,
            claimed_at: now,
            lease_until: now,
            repeat_until: RepeatUntil::Always,
            point: None,
            request: None,
            created_at: SystemTime::UNIX_EPOCH,
            expires_at: now + retention,
        },
    };
    Transition::write(cancelled, KeyStatus::Cancelled)
}

/// Returns the tombstone that replaces an ended record whose content is erased. The tombstone counts as
/// cancelled if nothing was done, and otherwise as expired. The tombstone of a failed job is flagged as
/// unfinished, so that the job's message does not pass for done. Returns `None` for an operation in progress,
/// and for a tombstone.
pub fn tombstone(record: &Record) -> Option<Record> {
    let ended_at = record.state.ended_at().filter(|_| !record.is_tombstone())?;
    let response = match record.state {
        _ if record.did_nothing() => StoredResponse::cancelled(),
        State::Failed { .. } => erased_failure(record.id.scope()),
        State::InProgress | State::Completed { .. } => StoredResponse::expired(),
    };
    Some(without_content(record, State::Completed { response, ended_at }))
}

/// Returns the response of the [`tombstone`] of a record that had failed after a call.
pub fn erased_failure(scope: &Scope) -> StoredResponse {
    if scope.as_str().starts_with(JOB) {
        StoredResponse::expired_unfinished()
    } else {
        StoredResponse::expired()
    }
}

/// Returns the [`tombstone`] of a record whose content is dropped for its age. If nothing was done under the
/// key, the tombstone has expired already: nobody has cancelled that key, so the next request has to run. The
/// tombstone of any other failed record is flagged as unfinished, so that it does not pass for a success.
pub fn dropped(record: &Record, now: SystemTime) -> Option<Record> {
    let tombstone = tombstone(record)?;
    Some(match record.state {
        _ if record.did_nothing() => Record { expires_at: now, ..tombstone },
        State::Failed { ended_at } => without_content(
            record,
            State::Completed { response: StoredResponse::expired_unfinished(), ended_at },
        ),
        State::InProgress | State::Completed { .. } => tombstone,
    })
}

/// Turns a record into a tombstone with this state. The operation id stays, because the operation's messages
/// are found by that id.
fn without_content(record: &Record, state: State) -> Record {
    Record {
        token: record.token + 1,
        fingerprint: Fingerprint::from_bytes(*TOMBSTONE),
        state,
        version: record.version + 1,
        point: None,
        request: None,
        // With this time, an index on `created_at` finds old responses without reading past the tombstones.
        created_at: SystemTime::UNIX_EPOCH,
        ..record.clone()
    }
}
