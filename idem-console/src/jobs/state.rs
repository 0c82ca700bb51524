//! The states of a queued job.

use std::{fmt, str::FromStr, time::SystemTime};

use idem_core::{admin::copy::StoredMessage, error::Invalid};
use serde::Serialize;

use crate::{desk::states::Badge, text::stored_error::Cause};

/// What the message of a job waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum JobState {
    /// The job's time has not come.
    Scheduled,
    /// The job waits for a relay, or runs for the first time.
    Waiting,
    /// A try has failed or could not start, and a relay tries the job again.
    Failing,
    /// The message is a dead letter.
    Dead,
    /// A relay has ended the message.
    Done,
}

impl JobState {
    pub(crate) fn of(message: &StoredMessage, now: SystemTime) -> Self {
        // A job that was deferred has an error without a try, and so has one that no relay may start.
        let is_deferral = |error| Cause::read(&message.topic, error).is_deferral();
        let tries = message.tries - i32::from(message.token.is_some());
        match message {
            StoredMessage { published_at: Some(_), .. } => Self::Done,
            StoredMessage { dead_at: Some(_), .. } => Self::Dead,
            StoredMessage { error: Some(error), .. } if tries > 0 || !is_deferral(error) => Self::Failing,
            _ if message.created_at > now => Self::Scheduled,
            _ => Self::Waiting,
        }
    }

    pub(crate) const fn has_failed(self) -> bool {
        matches!(self, Self::Failing | Self::Dead)
    }

    pub(crate) const fn name(self) -> &'static str {
        self.badge().words()
    }

    pub(super) const fn badge(self) -> Badge {
        match self {
            Self::Scheduled => Badge::Scheduled,
            Self::Waiting => Badge::Waiting,
            Self::Failing => Badge::Failing,
            Self::Dead => Badge::Dead,
            Self::Done => Badge::Done,
        }
    }
}

impl fmt::Display for JobState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Reads the state of a filter. No list has the jobs that are done.
impl FromStr for JobState {
    type Err = Invalid;

    fn from_str(name: &str) -> Result<Self, Invalid> {
        let mut listed = [Self::Scheduled, Self::Waiting, Self::Failing, Self::Dead].into_iter();
        listed
            .find(|state| state.name() == name)
            .ok_or(Invalid::new("state", "scheduled, waiting, failing or dead"))
    }
}
