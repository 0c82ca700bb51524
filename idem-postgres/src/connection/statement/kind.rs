//! The kinds of calls: their names in errors, their priority, and whether standbys confirm their results.

/// The order of the calls that wait for a connection.
///
/// Completions come before checkpoints, and checkpoints before claims. So an overloaded database records what
/// was done, and begins nothing that it cannot record. Claims cannot starve, because each completion needs a
/// claim before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// Completions, releases, renewals, decisions, and checks of other drivers' transactions.
    Completion,
    Checkpoint,
    /// Reads, sweeps, the relay, and further statements of a claim that has begun.
    Normal,
    /// A claim that its batch could not decide. Like new claims, it is held back by the pool's backpressure.
    UnbatchedClaim,
    NewClaim,
}

macro_rules! kinds {
    ($($kind:ident $label:literal $priority:ident $needs_standby:literal)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind {
            $($kind),+
        }

        impl Kind {
            pub(crate) fn label(self) -> &'static str {
                match self { $(Self::$kind => $label),+ }
            }

            pub(crate) fn priority(self) -> Priority {
                match self { $(Self::$kind => Priority::$priority),+ }
            }

            pub(crate) fn needs_standby(self) -> bool {
                match self { $(Self::$kind => $needs_standby),+ }
            }
        }
    };
}

// An operator has to see the records while a standby is away, and a lost renewal or sweep does no harm.
kinds! {
    // kind            label                  priority   needs a standby
    Claim              "claim"                Normal     true
    UnsyncedClaim      "claim"                Normal     true
    Look               "look"                 Normal     true
    Renew              "renew"                Completion false
    Checkpoint         "checkpoint"           Checkpoint true
    UnsyncedCheckpoint "checkpoint"           Checkpoint false
    Complete           "complete"             Completion true
    Release            "release"              Completion true
    Resolve            "resolve"              Completion true
    Begin              "begin"                Completion true
    Commit             "commit"               Completion true
    Sweep              "sweep"                Normal     false
    Find               "find"                 Normal     false
    Stuck              "stuck"                Normal     false
    Decisions          "decisions"            Normal     false
    LogActions         "log_actions"          Normal     false
    ListLog            "list_log"             Normal     false
    Search             "search"               Normal     false
    KeyStatus          "key_status"           Normal     true
    CancelKey          "cancel_key"           Normal     true
    DropAnswers        "drop_answers"         Normal     false
    SweepDecisions     "sweep_decisions"      Normal     false
    EraseScope         "erase_scope"          Normal     true
    ExportRows         "export_rows"          Normal     true
    ImportRows         "import_rows"          Normal     true
    Relay              "relay"                Normal     true
    OutboxDepth        "outbox_depth"         Normal     false
    DeadLetters        "dead_letters"         Normal     false
    EmitAgain          "emit_again"           Normal     true
    RetryDeadLetters   "retry_dead_letters"   Normal     true
    DiscardDeadLetters "discard_dead_letters" Normal     true
    DiscardMessages    "discard_messages"     Normal     true
    Check              "check"                Normal     false
    Distribute         "distribute"           Normal     true
}
