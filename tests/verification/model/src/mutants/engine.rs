//! Rules of the engine and of its handler.

use super::{Mutant, mutant};
use crate::{
    configuration::{NEWER, SAME},
    model::{
        Handler,
        Kind::{AtMostOnce, Keyed, Repeatable, WholeHandler},
    },
    rule::Rule,
};

pub(super) const ALL: &[Mutant] = &[
    mutant("an unknown claim counts as granted", &[Rule::ClaimAcknowledged]),
    mutant("an unknown mark counts as written", &[Rule::MarkAcknowledged]).on(&[Keyed]),
    mutant("no mark before a call", &[Rule::MarkFirst]).on(&[Keyed]).no_faults().ticks(2).only("S2"),
    mutant("an open mark counts as a result", &[Rule::MarkIsNoResult]).on(&[Keyed]),
    mutant("an open effect without a key is called again", &[Rule::OpenNotRepeated]).on(&[AtMostOnce]),
    mutant("the next owner ignores an open mark", &[Rule::OpenNotRepeated, Rule::DoubtNotTaken])
        .on(&[AtMostOnce]),
    mutant("a repeated call has no mark of its own", &[Rule::EveryCallMarks]).on(&[Keyed]).heartbeat(),
    mutant("the time to call counts from the mark's answer", &[Rule::MarkCountsFromSent])
        .on(&[Keyed])
        .heartbeat(),
    mutant("no margin before the provider's window ends", &[Rule::Margin]).on(&[Keyed]),
    mutant("no check of the lease before a call", &[Rule::LeaseBeforeCall]).on(&[AtMostOnce]).reconciler(),
    mutant("the lease counts from the claim's answer", &[Rule::LeaseCountsFromSent])
        .on(&[AtMostOnce])
        .reconciler(),
    mutant("the provider key contains the token", &[Rule::KeyWithoutToken]).on(&[Keyed]).only("S3"),
    mutant("the provider key comes from the request's fingerprint", &[Rule::KeyOfRecord])
        .by(&[SAME, NEWER])
        .on(&[Keyed]),
    mutant("the answer leaves before its commit", &[Rule::AnswerAfterCommit]).by(&[SAME]).only("S7"),
    mutant("an unknown end is reported as a failure", &[Rule::UnknownIsNoFailure]).only("S14"),
    mutant("an unknown end is reported as a success", &[Rule::UnknownIsNoSuccess]),
    mutant("the loser of a claim claims again", &[Rule::LoserNeverClaims]).only("one"),
    mutant("a claim sent again continues with any fence that it gets", &[Rule::ReissueCompares])
        .on(&[AtMostOnce])
        .heartbeat(),
    mutant("release after a recorded result", &[Rule::ReleaseNothingRecorded])
        .on(&[AtMostOnce])
        .failures(1)
        .only("S16"),
    mutant("release after an unknown call", &[Rule::ReleaseNotUnknown]).on(&[AtMostOnce]),
    mutant("a mark is withdrawn with its own number", &[Rule::WithdrawSkips]).on(&[AtMostOnce]).failures(1),
    mutant("the number of an unknown mark is used again", &[Rule::NumberOnce])
        .on(&[Keyed, Keyed])
        .failures(1),
    mutant("release without withdrawing an unknown mark", &[Rule::WithdrawBeforeRelease])
        .on(&[AtMostOnce])
        .failures(1),
    mutant("a result counts as known only once it is committed", &[Rule::ResultFromCall])
        .on(&[AtMostOnce, AtMostOnce])
        .failures(2),
    mutant("calls go on after a lease release", &[Rule::ReleaseIsLast])
        .on(&[AtMostOnce, AtMostOnce])
        .failures(2)
        .reconciler(),
    mutant("a key is freed by a later owner", &[Rule::FreeFirstOwner]).failures(1).only("free"),
    mutant("a key is freed although an effect is recorded", &[Rule::FreeNothingRecorded])
        .on(&[WholeHandler])
        .failures(1)
        .reconciler(),
    mutant("a key is freed although a repeatable effect has begun", &[Rule::FreeNothingCalled]).failures(1),
    mutant("a key is freed while the handler's mark is open", &[Rule::WithdrawBeforeFree])
        .on(&[WholeHandler])
        .failures(1),
    mutant("an at-most-once handler that fails keeps its lease", &[Rule::DoubtAtOnce]).on(&[WholeHandler]),
    mutant("a result of a batch allows a repeat of the other calls", &[Rule::ResultKeepsMarks])
        .on(&[Keyed, Keyed])
        .handler(Handler::Batch),
    mutant("a later owner takes the mark of the first claim for its own", &[Rule::EarlyMarkIsOwn])
        .on(&[Keyed])
        .handler(Handler::FewerCommits),
    mutant("a retry calls an effect whose fallback has begun", &[Rule::PathKept])
        .on(&[Keyed, Keyed])
        .handler(Handler::Fallback)
        .ticks(3)
        .failures(1)
        .without("L1")
        .only("path"),
    mutant("a client hears \"not done\" although a worker will finish", &[Rule::NotDoneStaysTrue])
        .on(&[Keyed, Keyed])
        .handler(Handler::Stored)
        .ticks(3)
        .failures(1),
    mutant("a refusal is final although the rows of a charge are lost", &[Rule::RefusalNeedsRows])
        .on(&[Keyed])
        .failures(1)
        .only("booked"),
    mutant("a recorded value keeps an operation open", &[Rule::ValuesAreNotDone])
        .on(&[Repeatable, Keyed])
        .handler(Handler::Priced)
        .ticks(3)
        .failures(1)
        .only("told"),
    mutant("a worker makes the first call for a request of any age", &[Rule::OldNotCalled])
        .on(&[Repeatable, Keyed])
        .handler(Handler::OldRequest)
        .ticks(3)
        .only("age"),
    mutant("a resumed run goes on with another input", &[Rule::InputCompared])
        .on(&[AtMostOnce, AtMostOnce])
        .handler(Handler::OtherInput),
    mutant("a handler that ignores the error of another input goes on", &[Rule::InputBlocksRun])
        .on(&[AtMostOnce, AtMostOnce])
        .handler(Handler::OtherInput)
        .failures(1),
    mutant("a call whose result cannot be stored may be repeated", &[Rule::UnstoredIsDoubt])
        .on(&[Keyed])
        .handler(Handler::UnstorableResult),
    mutant("a finding that does not decode is removed", &[Rule::FindingReopens])
        .on(&[Keyed])
        .handler(Handler::UnreadableFinding)
        .reconciler(),
];
