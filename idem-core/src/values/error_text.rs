//! The words of stored errors that the console has to recognise.

use std::fmt;

/// A part of an error that is stored with a message or an operation. Stores hold these bytes from earlier
/// releases, so they must never change.
#[derive(Clone, Copy, Debug)]
pub enum ErrorText {
    /// How `JobError::Retry` begins. Its cause follows.
    Retry,
    /// What stands between the name of a sealed value and the id of its key.
    Sealed,
    /// How the text begins that a relay with encryption stores in place of a cause.
    LeftOut,
    /// What `ErrorKind::EffectUnknown` says before the error of the call.
    MayBeDone,
    /// The error of a job that a relay has claimed before its time.
    Early,
}

pub(crate) const EARLY: &str = "the job's time has not come yet";

impl fmt::Display for ErrorText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Retry => "the job is not done; run it again with the same key: ",
            Self::Sealed => " is sealed with the key ",
            Self::LeftOut => "the job is not done, and its cause is left out because of encryption",
            Self::MayBeDone => "the effect may have been done",
            Self::Early => EARLY,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::ErrorText;
    use crate::values::keyring::SealedValue;

    #[test]
    fn the_sentences_keep_the_bytes_that_earlier_releases_have_stored() {
        assert_eq!(ErrorText::Retry.to_string(), "the job is not done; run it again with the same key: ");
        assert_eq!(
            ErrorText::LeftOut.to_string(),
            "the job is not done, and its cause is left out because of encryption"
        );
        assert_eq!(ErrorText::Early.to_string(), "the job's time has not come yet");
        assert_eq!(ErrorText::MayBeDone.to_string(), "the effect may have been done");
        let sealed = SealedValue { field: "message", key_id: "3fa9c1d2".to_owned() };
        assert_eq!(sealed.to_string(), "the message is sealed with the key 3fa9c1d2");
    }
}
