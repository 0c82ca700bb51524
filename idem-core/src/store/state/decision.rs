//! Decisions about operations whose lease is over, and their log.

use std::time::SystemTime;

use crate::{
    StoredResponse,
    error::Invalid,
    store::{OperationId, Record, RecoveryPoint},
};

const REASON: &str =
    "text of at most 1024 bytes, which is 341 characters of Japanese or Chinese, and have no NUL";

/// The decision of an operator or a worker about an operation whose lease is over.
///
/// To reconcile a handler that runs at most once, its scope and key must be known to the provider or be in a
/// row of your own. For single effects, [`Doubt`](crate::admin::Doubt) builds the decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The operation ended with this response.
    Complete(StoredResponse),
    /// The operation has done nothing. The record becomes `failed`, and the next claim starts from the
    /// beginning.
    ///
    /// Ask other systems only after the lease has been over for longer than a call can take, because a late
    /// call may still arrive. The decision is refused if a step or a named effect is recorded or open,
    /// because the next run would repeat it. Use [`Doubt`](crate::admin::Doubt) then.
    NotDone,
    /// The next claim resumes the operation from this point, whose number is one above the last checkpoint of
    /// the record.
    Resume(RecoveryPoint),
}

impl Decision {
    /// Returns the name in SQL and in the log of decisions: `completed`, `not_done` or `resumed`.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Complete(_) => "completed",
            Self::NotDone => "not_done",
            Self::Resume(_) => "resumed",
        }
    }

    /// Returns the [name](Self::name) that a store has read back from its log, for [`LoggedDecision::decision`].
    /// Returns `None` for any other text, which a store reports as `Corrupt`.
    pub fn parse_name(stored: &str) -> Option<&'static str> {
        ["completed", "not_done", "resumed"].into_iter().find(|name| *name == stored)
    }
}

/// The author of a decision and the reason for it, for the log of decisions.
///
/// The log is kept until its scope is erased, or for the worker's `keep_decisions`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decided {
    by: String,
    reason: String,
}

impl Decided {
    /// The maximum length of the name, in bytes.
    pub const MAX_BY: usize = 255;
    /// The maximum length of the reason, in bytes.
    pub const MAX_REASON: usize = 1024;

    /// Creates an entry. `by` names an operator or a program. `reason` gives the evidence for the decision.
    ///
    /// # Errors
    /// [`Invalid`] if a text is empty, contains a NUL, or is longer than [`Self::MAX_BY`] or
    /// [`Self::MAX_REASON`] bytes.
    pub fn new(by: impl Into<String>, reason: impl Into<String>) -> Result<Self, Invalid> {
        let (by, reason) = (by.into(), reason.into());
        for (name, text) in [("the name of the person", &by), ("the reason", &reason)] {
            if text.is_empty() {
                return Err(Invalid::new(name, "given"));
            }
        }
        let is_text = |text: &str, most| (1..=most).contains(&text.len()) && !text.contains('\0');
        if !is_text(&by, Self::MAX_BY) {
            return Err(Invalid::new("decided by", "1 to 255 bytes of text without NUL").seen(by.len()));
        }
        if !is_text(&reason, Self::MAX_REASON) {
            return Err(Invalid::new("reason", REASON).seen(reason.len()));
        }
        Ok(Self { by, reason })
    }

    /// Returns the name of the operator or program.
    pub fn by(&self) -> &str {
        &self.by
    }

    /// Returns the reason.
    pub fn reason(&self) -> &str {
        &self.reason
    }
}

/// An entry in the log of decisions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedDecision {
    /// The operation that was settled.
    pub operation: OperationId,
    /// The [name](Decision::name) of the decision.
    pub decision: &'static str,
    /// The author and the reason.
    pub decided: Decided,
    /// The time of the decision, by the clock of the store.
    pub at: SystemTime,
}

impl LoggedDecision {
    /// Creates the log entry of a decision. For stores: add the entry in the step that writes the decision.
    pub fn of(seen: &Record, decision: &Decision, decided: &Decided, now: SystemTime) -> Self {
        Self { operation: seen.operation, decision: decision.name(), decided: decided.clone(), at: now }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_of_a_decision_is_read_back() {
        let point = RecoveryPoint::new(1, "point", "").unwrap();
        for decision in
            [Decision::Complete(StoredResponse::expired()), Decision::NotDone, Decision::Resume(point)]
        {
            assert_eq!(Decision::parse_name(decision.name()), Some(decision.name()));
        }
        assert_eq!(Decision::parse_name("not done"), None);
    }

    #[test]
    fn a_decision_has_a_name_and_a_reason_that_a_log_can_hold() {
        let refused = |by: &str, reason: &str| Decided::new(by, reason).err().map(|error| error.to_string());
        assert_eq!(refused(&"a".repeat(255), &"é".repeat(512)), None);
        let by = "decided by must be 1 to 255 bytes of text without NUL; seen=";
        assert_eq!(refused("anna", "").as_deref(), Some("the reason must be given"));
        assert_eq!(refused(&"a".repeat(256), "why"), Some(format!("{by}256")));
        let reason = format!("reason must be {REASON}; seen=");
        assert_eq!(refused("anna", &"é".repeat(513)), Some(format!("{reason}1026")));
        assert_eq!(refused("anna", "a\0"), Some(format!("{reason}2")));
    }
}
