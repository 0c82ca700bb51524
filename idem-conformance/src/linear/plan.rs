//! The calls that a few callers make on one key at the same time.

use std::{sync::Arc, time::Duration};

use idem_core::{
    KeyId,
    admin::Decision,
    store::{Claim, Record, Repeat},
};
use proptest::{
    collection::vec,
    prelude::{Just, Strategy},
    prop_oneof,
    sample::select,
};

use crate::{
    bench::{Bench, LEASE, MARGIN, RETENTION, answer, asked, body, point, request_of, request_storing},
    step::Step,
};

/// The state of the key at the start.
#[derive(Clone, Copy, Debug)]
pub(super) enum Opening {
    Free,
    Claimed,
    Stale,
    Marked,
    InDoubt,
    Released,
    Completed,
    Expired,
}

/// One call, its fault, and the time that its request and its reply take.
#[derive(Clone, Debug)]
pub(super) struct Move {
    pub(super) act: Act,
    pub(super) fault: Fault,
    pub(super) there: usize,
    pub(super) back: usize,
}

#[derive(Clone, Debug)]
pub(super) enum Act {
    /// With this body.
    Claim(&'static str),
    Look,
    Renew(FenceOf, Duration),
    Checkpoint(FenceOf, u64, Repeat),
    Complete(FenceOf, Duration),
    Release(FenceOf, Duration),
    Resolve(Verdict),
    Find,
    Sweep,
    /// The previous call once more, as after a lost answer.
    SameAgain,
}

/// The owner whose fence a call shows.
#[derive(Clone, Copy, Debug)]
pub(super) enum FenceOf {
    Own,
    /// The fence of the last caller that got the key.
    Latest,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    Complete,
    NotDone,
    Resume,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    None,
    LoseReply,
    LoseRequest,
    /// The caller gets `Unknown` at once, and the call is done some time later.
    Delay,
}

/// The answers that callers have got so far.
#[derive(Debug, Default)]
pub(super) struct Answers {
    pub(super) claim: Option<Arc<Claim>>,
    pub(super) found: Option<Record>,
}

/// The opening, and the calls of two to four callers: at most 24 together.
pub(super) fn plan() -> impl Strategy<Value = (Opening, Vec<Vec<Move>>)> {
    let opening = select(&[
        Opening::Free,
        Opening::Claimed,
        Opening::Stale,
        Opening::Stale,
        Opening::Marked,
        Opening::InDoubt,
        Opening::InDoubt,
        Opening::Released,
        Opening::Completed,
        Opening::Expired,
    ]);
    (opening, vec(vec(one_move(), 2..=6), 2..=4))
}

fn one_move() -> impl Strategy<Value = Move> {
    let fault = prop_oneof![
        20 => Just(Fault::None),
        1 => Just(Fault::LoseReply),
        1 => Just(Fault::LoseRequest),
        1 => Just(Fault::Delay),
    ];
    (act(), fault, 0..4_usize, 0..4_usize).prop_map(|(act, fault, there, back)| Move {
        act,
        fault,
        there,
        back,
    })
}

fn act() -> impl Strategy<Value = Act> {
    let whose = || prop_oneof![3 => Just(FenceOf::Own), 1 => Just(FenceOf::Latest)];
    let repeat =
        select(&[Repeat::Always, Repeat::Never, Repeat::Until(Duration::ZERO), Repeat::Again, Repeat::Keep]);
    prop_oneof![
        8 => prop_oneof![9 => Just("pay 10"), 1 => Just("pay 99")].prop_map(Act::Claim),
        2 => Just(Act::Look),
        4 => (whose(), select(&[Duration::ZERO, LEASE]))
            .prop_map(|(whose, lease)| Act::Renew(whose, lease)),
        5 => (whose(), 1..6_u64, repeat).prop_map(|(whose, number, repeat)| Act::Checkpoint(whose, number, repeat)),
        3 => (whose(), select(&[RETENTION, Duration::ZERO]))
            .prop_map(|(whose, retention)| Act::Complete(whose, retention)),
        3 => (whose(), select(&[RETENTION, Duration::ZERO]))
            .prop_map(|(whose, retention)| Act::Release(whose, retention)),
        4 => select(&[Verdict::Complete, Verdict::NotDone, Verdict::Resume]).prop_map(Act::Resolve),
        3 => Just(Act::Find),
        2 => Just(Act::Sweep),
        4 => Just(Act::SameAgain),
    ]
}

impl Opening {
    /// Brings the key into this state. Returns the claim of the first owner, if there is one.
    pub(super) async fn arrange(self, bench: &Bench, id: &KeyId) -> Option<Arc<Claim>> {
        if matches!(self, Self::Free) {
            return None;
        }
        let owner = bench.take_by(&request_storing(id, body("pay 10"), asked("charges", b"before"))).await;
        if matches!(self, Self::Marked | Self::InDoubt) {
            bench.checkpoint(&owner, &point(1, "charging"), Repeat::Never).await.expect("checkpoint");
        }
        match self {
            Self::Stale | Self::InDoubt => bench.release_lease(&owner).await,
            Self::Released => bench.release(&owner).await.expect("release"),
            Self::Completed | Self::Expired => {
                bench.complete(&owner, &answer("before")).await.expect("complete");
            }
            Self::Free | Self::Claimed | Self::Marked => {}
        }
        if matches!(self, Self::Expired) {
            bench.elapse(RETENTION + LEASE + MARGIN).await;
        }
        Some(owner)
    }
}

impl Act {
    /// Makes the call for a caller that holds the claim `mine` and whose previous call was `last`. The call writes `mark` into
    /// its answer.
    pub(super) fn step(
        &self,
        id: &KeyId,
        mine: &Answers,
        latest: &Answers,
        last: Option<&Step>,
        mark: &str,
    ) -> Step {
        let claim = |whose: FenceOf| match whose {
            FenceOf::Own => mine.claim.clone().or_else(|| latest.claim.clone()),
            FenceOf::Latest => latest.claim.clone(),
        };
        let step = match self {
            Self::Claim(text) => {
                Some(Step::Claim(request_storing(id, body(text), asked("charges", mark.as_bytes()))))
            }
            Self::Look => Some(Step::Look(request_of(id, body("pay 10")))),
            Self::Renew(whose, lease) => claim(*whose).map(|claim| Step::Renew(claim, *lease)),
            Self::Checkpoint(whose, number, repeat) => {
                claim(*whose).map(|claim| Step::Checkpoint(claim, point(*number, mark), *repeat))
            }
            Self::Complete(whose, retention) => {
                claim(*whose).map(|claim| Step::Complete(claim, answer(mark), *retention))
            }
            Self::Release(whose, retention) => claim(*whose).map(|claim| Step::Release(claim, *retention)),
            Self::Resolve(verdict) => latest.found.clone().map(|seen| {
                let decision = match verdict {
                    Verdict::Complete => Decision::Complete(answer(mark)),
                    Verdict::NotDone => Decision::NotDone,
                    Verdict::Resume => Decision::Resume(point(seen.checkpoint + 1, mark)),
                };
                Step::Resolve(Box::new(seen), decision, RETENTION)
            }),
            Self::Find => Some(Step::Find(id.clone())),
            Self::Sweep => Some(Step::Sweep(id.clone())),
            Self::SameAgain => last.cloned(),
        };
        // A caller without a claim makes a claim instead. A caller that has seen no record reads one instead.
        let reads = matches!(self, Self::Resolve(_) | Self::SameAgain);
        step.unwrap_or_else(|| {
            if reads { Step::Find(id.clone()) } else { Step::Claim(request_of(id, body("pay 10"))) }
        })
    }
}
