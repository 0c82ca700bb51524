//! The states in which work makes an incident.

use idem_core::admin::Stuck;

use crate::desk::states::{ABANDONED, meaning};

/// What is wrong with a piece of work, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Trouble {
    InDoubt,
    Stopped,
    Blocked,
    Dead,
    /// Only an operation whose last run has recorded a failure makes an incident.
    Abandoned,
    FailingJob,
    FailingEvent,
}

impl Trouble {
    pub(super) fn of(stuck: &Stuck) -> Self {
        if stuck.in_doubt {
            Self::InDoubt
        } else if stuck.is_stopped() {
            Self::Stopped
        } else if stuck.is_blocked() {
            Self::Blocked
        } else {
            Self::Abandoned
        }
    }

    /// The other states end by themselves once their cause is gone.
    pub(crate) fn needs_person(self) -> bool {
        self <= Self::Dead
    }

    /// The words that follow a count.
    pub(crate) const fn words(self, count: usize) -> &'static str {
        match (self, count) {
            (Self::InDoubt, _) => "in doubt",
            (Self::Stopped, _) => "stopped",
            (Self::Blocked, _) => "blocked",
            (Self::Dead, 1) => "dead letter",
            (Self::Dead, _) => "dead letters",
            (Self::Abandoned, _) => ABANDONED,
            (Self::FailingJob, 1) => "failing job",
            (Self::FailingJob, _) => "failing jobs",
            (Self::FailingEvent, 1) => "failing event",
            (Self::FailingEvent, _) => "failing events",
        }
    }

    pub(crate) fn meaning(self) -> &'static str {
        meaning(self.words(1)).unwrap_or_default()
    }
}
