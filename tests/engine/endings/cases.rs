//! The four dimensions of the table.

macro_rules! dimension {
    ($(#[$about:meta])* $name:ident { $($(#[$doc:meta])* $case:ident,)* }) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(super) enum $name { $($(#[$doc])* $case,)* }

        impl $name {
            pub(super) const ALL: &[Self] = &[$(Self::$case,)*];
        }
    };
}

dimension! {
    /// The record before the run.
    Earlier {
        NoRecord,
        Failed,
        FailedWithValue,
        FailedAfterRepeatableCall,
        FailedWithUnreadableJournal,
        Died,
        DiedWithValue,
        DiedAfterNotDone,
        DiedDuringKeyedCall,
        DiedWithResult,
        DiedWithUnreadableJournal,
    }
}

impl Earlier {
    pub(super) fn is_open(self) -> bool {
        self >= Self::Died
    }

    /// The entries of its journal.
    pub(super) fn entries(self) -> Option<&'static str> {
        Some(match self {
            Self::NoRecord | Self::Failed | Self::Died => return None,
            Self::FailedWithValue | Self::DiedWithValue => {
                r#"{"name":"value","result":1},{"name":"idem:notes {\"values\":1}"}"#
            }
            Self::FailedAfterRepeatableCall => r#"{"name":"idem:notes {\"called\":true}"}"#,
            Self::DiedAfterNotDone => r#"{"name":"idem:notes {\"given_up\":true}"}"#,
            Self::DiedDuringKeyedCall => r#"{"name":"charge","open":"keyed"}"#,
            Self::DiedWithResult => r#"{"name":"charge","result":null}"#,
            Self::FailedWithUnreadableJournal | Self::DiedWithUnreadableJournal => "7",
        })
    }

    /// No work starts on an unreadable journal.
    pub(super) fn allows(self, does: Does) -> bool {
        does == Does::Nothing || self.entries() != Some("7")
    }
}

dimension! {
    Caller {
        Client,
        /// Its request is stored, so that a worker can finish it.
        Storing,
        /// It says that it has sent the request before.
        Resending,
        Worker,
    }
}

dimension! {
    /// What the work does before it returns. It ignores each error.
    Does {
        Nothing,
        RecordsValue,
        KeyedCallNotDone,
        KeyedCallUnknown,
        KeyedCallSucceeds,
        KeyedCallUnknownThenCompletes,
        KeyedCallUnknownThenFallsBack,
        RepeatableCallNotDone,
        RepeatableCallUnknown,
        /// The store refuses every checkpoint.
        RepeatableCallUnknownWithoutCheckpoints,
        StartsAtMostOnce,
        /// The store refuses the checkpoints after the first.
        StartsAtMostOnceWithoutCheckpoints,
        StepRollsBack,
        DropsTransaction,
        RepeatableCallThenDropsTransaction,
        StepThenDropsTransaction,
        Blocks,
        LeavesOperationToTask,
        LeavesCallToTask,
        Completes,
        LosesStore,
        LosesClaim,
    }
}

dimension! {
    /// The result of the work. Those from `Http201` on are the responses of a wrapped handler.
    Returns {
        Answer201,
        Answer400,
        BadHeader,
        NotKept,
        Unfinished,
        NotDone,
        NotStarted,
        OtherProof,
        Error,
        Panic,
        /// It waits until the engine drains.
        Stopped,
        Http201,
        Http500,
        HttpNotDone,
        HttpEffectNotDone,
        HttpStoreUnavailable,
        Http400LeavesKeyFree,
        Http429LeavesKeyFree,
    }
}
