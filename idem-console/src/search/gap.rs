//! The reasons why a search may have missed a match.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::text::format::counted;

/// What a search has not seen. It is shown as a sentence without its full stop. Its JSON has no text of any
/// record or person, so an address can carry it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "its sentence says what each one means")]
pub enum Gap {
    MoreRecords(usize),
    MoreWaiting,
    NotShown(usize),
    ContentFailed { may_wait_longer: bool },
    Sealed,
    NewestUnread,
    TwinsFailed,
    MoreTwins,
    AccountFailed,
    MoreOfAccount,
    JobsFailed(#[serde(skip)] String),
    JobsCutShort,
    MoreJobs(usize),
    MoreCopies(usize),
    UnreadableJobs(usize),
    Gone(usize),
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MoreRecords(most) => write!(f, "More records may match: a search returns the newest {most}"),
            Self::MoreWaiting => f.write_str("Of the operations that wait, only the oldest were searched"),
            Self::NotShown(count) => {
                write!(f, "This page leaves out {}, which `idem find` lists", counted(*count, "match", "matches"))
            }
            Self::ContentFailed { may_wait_longer } => write!(
                f,
                "References, results and responses could not be searched in time, so payments with this text may \
                 be missing{}",
                if *may_wait_longer { ". `idem find` waits longer" } else { "" }
            ),
            Self::Sealed => f.write_str(
                "Some records are encrypted with a key that is not in the keyring, so payments with this text may \
                 be missing",
            ),
            Self::NewestUnread => {
                f.write_str("The newest records could not be read, so encrypted ones may have been skipped")
            }
            Self::TwinsFailed => f.write_str("Other records of the same requests could not be looked up"),
            Self::MoreTwins => f.write_str("Not all other records of the same requests were looked up"),
            Self::AccountFailed => f.write_str("The text could not be looked up as an account in time"),
            Self::MoreOfAccount => f.write_str("The account may have older operations, which its list has"),
            Self::JobsFailed(error) if error.is_empty() => {
                f.write_str("The queued jobs could not be searched, and the console's log has the cause")
            }
            Self::JobsFailed(error) => write!(f, "The queued jobs could not be searched: {error}"),
            Self::JobsCutShort => f.write_str(
                "Only the first queued jobs were searched, so the job may exist among the others. `idem jobs --name \
                 JOB --reveal` lists the keys of one name, and an action with --name searches them all",
            ),
            Self::MoreJobs(most) => write!(f, "More queued jobs match than the first {most}"),
            Self::MoreCopies(most) => write!(f, "The job may have more messages: these are the first {most}"),
            Self::UnreadableJobs(count) => write!(
                f,
                "{} could not be read, and may match. Encrypted jobs need their keyring",
                counted(*count, "queued job", "queued jobs")
            ),
            Self::Gone(count) => write!(f, "{} deleted since the search", counted(*count, "match was", "matches were")),
        }
    }
}
