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

macro_rules! kinds {
    ($($kind:ident $label:literal $turn:ident $needs_standby:literal)+) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Kind {
            $($kind),+
        }

        impl Kind {
            pub(crate) fn label(self) -> &'static str {
                match self { $(Self::$kind => $label),+ }
            }

            pub(crate) fn turn(self) -> Turn {
                match self { $(Self::$kind => Turn::$turn),+ }
            }

            pub(crate) fn needs_standby(self) -> bool {
                match self { $(Self::$kind => $needs_standby),+ }
            }
        }
    };
}

// An operator has to see the records while a standby is away, and a lost renewal or sweep does no harm.
kinds! {
    // kind            label                  turn  needs a standby
    Claim              "claim"                Other true
    Look               "look"                 Other true
    Renew              "renew"                End   false
    Checkpoint         "checkpoint"           Mark  true
    UnsyncedCheckpoint "checkpoint"           Mark  false
    Complete           "complete"             End   true
    Release            "release"              End   true
    Resolve            "resolve"              End   true
    Begin              "begin"                End   true
    Commit             "commit"               End   true
    Sweep              "sweep"                Other false
    Find               "find"                 Other false
    Stuck              "stuck"                Other false
    Decisions          "decisions"            Other false
    Search             "search"               Other false
    KeyStatus          "key_status"           Other true
    CancelKey          "cancel_key"           Other true
    DropAnswers        "drop_answers"         Other false
    SweepDecisions     "sweep_decisions"      Other false
    EraseScope         "erase_scope"          Other true
    ExportRows         "export_rows"          Other true
    ImportRows         "import_rows"          Other true
    Relay              "relay"                Other true
    OutboxDepth        "outbox_depth"         Other false
    DeadLetters        "dead_letters"         Other false
    EmitAgain          "emit_again"           Other true
    RetryDeadLetters   "retry_dead_letters"   Other true
    DiscardDeadLetters "discard_dead_letters" Other true
    DiscardMessages    "discard_messages"     Other true
    Check              "check"                Other false
    Distribute         "distribute"           Other true
}
