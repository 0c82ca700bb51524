//! The one name that people see for each state, and the sentence that explains it. The manual has the same.

use std::fmt;

pub(crate) const ABANDONED: &str = "abandoned";

const MEANINGS: [(&str, &str); 7] = [
    (
        "in doubt",
        "A call to a provider may have happened, and is not repeated until somebody has looked it up.",
    ),
    ("stopped", "A person or a limit has told the worker to leave this work alone."),
    ("blocked", "The work is half done and keeps failing, until somebody removes the cause."),
    (
        ABANDONED,
        "The last run has failed or died, and the work waits for the worker or its client to try again.",
    ),
    (
        "dead letter",
        "An event or a job has failed too often, and is not tried again until somebody asks for that.",
    ),
    ("failing job", "The last try of a queued job has failed, and it is tried again by itself."),
    ("failing event", "The broker has not accepted an event, which is sent again by itself."),
];

/// Returns the sentence for the name of a state in which work waits.
pub(crate) fn meaning(state: &str) -> Option<&'static str> {
    MEANINGS.into_iter().find(|(name, _)| *name == state).map(|(_, meaning)| meaning)
}

/// The state of an operation or a queued job, as pages and the command show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Badge {
    InDoubt,
    Stopped,
    Blocked,
    Abandoned,
    Running,
    Completed,
    /// It has a response, but has given up a call.
    CompletedWithoutCall,
    /// It has a response, but a call may have happened of which the handler has no result.
    CompletedWithOpenCall,
    Cancelled,
    Free,
    NotKept,
    NeedsRetry,
    NotDone,
    Failed,
    Scheduled,
    Waiting,
    Failing,
    Dead,
    Done,
}

impl Badge {
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::InDoubt => "in doubt",
            Self::Stopped => "stopped",
            Self::Blocked => "blocked",
            Self::Abandoned => ABANDONED,
            Self::Running => "running",
            Self::Completed | Self::CompletedWithoutCall | Self::CompletedWithOpenCall => "completed",
            Self::Cancelled => "cancelled",
            Self::Free => "free",
            Self::NotKept => "answered, not kept",
            Self::NeedsRetry => "in need of a retry",
            Self::NotDone => "not done",
            Self::Failed => "failed",
            Self::Scheduled => "scheduled",
            Self::Waiting => "waiting",
            Self::Failing => "failing",
            Self::Dead => "dead",
            Self::Done => "done",
        }
    }

    /// Its class in the style of the pages.
    pub(crate) const fn tone(self) -> &'static str {
        match self {
            Self::InDoubt | Self::Blocked | Self::Stopped | Self::Dead => "bad",
            Self::Completed | Self::Done => "good",
            Self::Running | Self::Waiting => "busy",
            Self::CompletedWithoutCall | Self::Free | Self::NotDone | Self::Scheduled | Self::Cancelled => {
                "plain"
            }
            Self::CompletedWithOpenCall
            | Self::Abandoned
            | Self::NotKept
            | Self::NeedsRetry
            | Self::Failed
            | Self::Failing => "warn",
        }
    }
}

impl fmt::Display for Badge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.words())
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_explains_each_state_in_the_same_words() {
        // Only a packed crate has this file, and it has no manual.
        if std::fs::exists("Cargo.toml.orig").unwrap() {
            return;
        }
        let guide = std::fs::read_to_string("../docs/guides/console.md").unwrap();
        for (state, meaning) in super::MEANINGS {
            assert!(guide.contains(&format!("| {state} | {meaning} |")), "{state}");
        }
    }
}
