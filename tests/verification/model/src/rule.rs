//! Every rule that can be broken, each with one switch.

use crate::world::Seen;

/// The statement that asks for a decision: one of the two statements of a claim, or a later write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The first statement of a claim.
    Look,
    /// The second statement of a claim, the write.
    Write(Seen),
    /// Any later statement.
    Later,
}

macro_rules! rules {
    ($($(#[$doc:meta])* $rule:ident,)*) => {
        /// A rule. `mutants/` describes the behaviour without it, and how that is detected.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub(crate) enum Rule { $($rule,)* }

        /// All rules.
        #[cfg(test)]
        pub(crate) const ALL: &[Rule] = &[$(Rule::$rule,)*];
    };
}

rules! {
    // The claim: rows of the table, and the write that checks them again.
    TakeCompares,
    TakeClientToken,
    TakeLease,
    TakeDoubt,
    TakePrint,
    LookPrint,
    WipeCompares,
    WipeExpired,
    RecordFromWrite,
    NumberFromWrite,
    ReplayPrint,
    PrintKept,
    PrintComparable,
    UncomparableIsNoMismatch,
    TakeoverToken,
    RetryToken,
    FreshOperation,
    WipeOperation,
    WipePoint,
    WipeRepeat,
    OwnRecognised,
    OwnRecognisedStale,
    OwnRenews,
    OwnCounts,
    TakeoverHandsOver,
    RetryHandsOver,
    StaleTaken,
    DoubtNotTaken,
    StoreClock,
    InsertFirst,
    ClaimCommitted,
    AbsenceProvesNothing,
    PresenceIsNoAnswer,
    // Every later write.
    FenceComplete,
    FenceCheckpoint,
    FenceRelease,
    FenceRenew,
    FenceOperation,
    FenceToken,
    CompletedIsFinal,
    CompleteNotFailed,
    RenewInProgress,
    CheckpointInProgress,
    ReleaseInProgress,
    ReleaseNothingOpen,
    ReleaseFrees,
    DoneIsMine,
    CheckpointNumbers,
    AgainInTime,
    EarlierWins,
    NeverLowers,
    AlwaysRaises,
    KeepNeverRaises,
    ExpiryFromEnd,
    ExpiryNeverShrinks,
    ReleaseLeaseEndsLease,
    RenewExtends,
    RenewNeverShortens,
    RenewCounts,
    CheckpointCounts,
    // The reconciler and the sweep.
    ResolveOperation,
    ResolveToken,
    ResolveCheckpoint,
    ResolveVersion,
    ResolveLease,
    ResolveRecognised,
    ResolveRaises,
    ResolveAttempt,
    ResolveRepeats,
    ResolveRetention,
    ResolveFailClears,
    ResolveRecords,
    ResolveWaits,
    FailNothingRecorded,
    SweepEnded,
    SweepExpired,
    SweepRechecks,
    // The engine.
    ClaimAcknowledged,
    MarkAcknowledged,
    MarkFirst,
    MarkIsNoResult,
    OpenNotRepeated,
    EveryCallMarks,
    MarkCountsFromSent,
    Margin,
    LeaseBeforeCall,
    LeaseCountsFromSent,
    KeyWithoutToken,
    KeyOfRecord,
    AnswerAfterCommit,
    UnknownIsNoFailure,
    UnknownIsNoSuccess,
    LoserNeverClaims,
    ReissueCompares,
    ReleaseNothingRecorded,
    ReleaseNotUnknown,
    WithdrawSkips,
    NumberOnce,
    WithdrawBeforeRelease,
    ReleaseIsLast,
    ResultFromCall,
    FreeFirstOwner,
    FreeNothingRecorded,
    FreeNothingCalled,
    WithdrawBeforeFree,
    DoubtAtOnce,
    ResultKeepsMarks,
    InputCompared,
    InputBlocksRun,
    UnstoredIsDoubt,
    FindingReopens,
    EarlyMarkIsOwn,
    OldNotCalled,
    PathKept,
    ValuesAreNotDone,
    NotDoneStaysTrue,
    RefusalNeedsRows,
}
