//! What an operator can do with a queued job or a dead letter.

/// What an operator does with a queued job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobAction {
    /// Makes a failing or dead job due, with its tries counted anew.
    Retry,
    /// Cancels the job's key, and then deletes its message.
    Cancel,
    /// Deletes the message of a job that is dead or cannot be read.
    Discard,
}

impl JobAction {
    /// Its name in the log and in addresses.
    pub(crate) const fn participle(self) -> &'static str {
        match self {
            Self::Retry => "retried",
            Self::Cancel => "cancelled",
            Self::Discard => "discarded",
        }
    }
}
