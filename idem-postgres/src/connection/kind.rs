//! The kinds of calls: their names in errors, their priority, and whether standbys confirm their results.

/// The order of the calls that wait for a connection.
///
/// The end of an operation comes before a mark in its middle, and a mark before a claim. So an overloaded database records what was
/// done, and begins nothing that it cannot record. Claims cannot starve, because each end needs a claim before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Turn {
    End,
    Mark,
    Other,
    /// A claim that its group could not answer. Claims also wait while transactions wait long for the pool.
    Ungrouped,
    Claim,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Claim,
    Look,
    Renew,
    Checkpoint,
    Complete,
    Release,
    Resolve,
    /// A question about a transaction of another driver, at its start or its end.
    Begin,
    Commit,
    Sweep,
    Find,
    Stuck,
    Decisions,
    Search,
    Relay,
    OutboxDepth,
    DeadLetters,
    EmitAgain,
    RetryDeadLetters,
    DiscardDeadLetters,
    Check,
    Distribute,
}

impl Kind {
    /// The name in errors and metrics.
    pub(crate) fn label(self) -> &'static str {
        self.traits().0
    }

    pub(crate) fn turn(self) -> Turn {
        self.traits().1
    }

    /// An operator has to see the records while a standby is away, and a lost renewal or sweep does no harm.
    pub(super) fn needs_standby(self) -> bool {
        self.traits().2
    }

    fn traits(self) -> (&'static str, Turn, bool) {
        match self {
            Self::Claim => ("claim", Turn::Other, true),
            Self::Look => ("look", Turn::Other, true),
            Self::Renew => ("renew", Turn::End, false),
            Self::Checkpoint => ("checkpoint", Turn::Mark, true),
            Self::Complete => ("complete", Turn::End, true),
            Self::Release => ("release", Turn::End, true),
            Self::Resolve => ("resolve", Turn::End, true),
            Self::Begin => ("begin", Turn::End, true),
            Self::Commit => ("commit", Turn::End, true),
            Self::Sweep => ("sweep", Turn::Other, false),
            Self::Find => ("find", Turn::Other, false),
            Self::Stuck => ("stuck", Turn::Other, false),
            Self::Decisions => ("decisions", Turn::Other, false),
            Self::Search => ("search", Turn::Other, false),
            Self::Relay => ("relay", Turn::Other, true),
            Self::OutboxDepth => ("outbox_depth", Turn::Other, false),
            Self::DeadLetters => ("dead_letters", Turn::Other, false),
            Self::EmitAgain => ("emit_again", Turn::Other, true),
            Self::RetryDeadLetters => ("retry_dead_letters", Turn::Other, true),
            Self::DiscardDeadLetters => ("discard_dead_letters", Turn::Other, true),
            Self::Check => ("check", Turn::Other, false),
            Self::Distribute => ("distribute", Turn::Other, true),
        }
    }
}
