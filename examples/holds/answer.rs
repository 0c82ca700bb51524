//! Classifies what the provider answers to an authorisation or a capture.

use idem::{Fault, engine::ProviderKey};

pub(crate) enum Answer {
    Approved(String),
    Declined,
    /// The request was refused, as with a 400.
    Refused,
}

/// Returns `None` only if the call has certainly done nothing.
pub(crate) fn approved(answer: Answer, key: &ProviderKey) -> Result<Option<String>, Fault> {
    match answer {
        Answer::Approved(id) => Ok(Some(id)),
        Answer::Refused if key.is_repeat() => Err(Fault::unknown("the earlier call may have succeeded")),
        Answer::Declined | Answer::Refused => Ok(None),
    }
}
