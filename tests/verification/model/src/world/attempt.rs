//! One request, with the positions of its engine and its handler.

use super::{EFFECTS, Fence, Reply, Seen};
use crate::machine::{Journal, Print};

/// One request of the client: an engine and its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(crate) struct Attempt {
    pub(crate) at: At,
    /// The outcome of the last statement is unknown to the attempt.
    pub(crate) unknown: bool,
    /// A reply on its way, and the time when its statement was sent.
    pub(crate) reply: Option<(Reply, u8)>,
    pub(crate) fence: Fence,
    /// The fingerprint of the record, from the claim's answer.
    pub(crate) print: Print,
    pub(crate) checkpoint: u8,
    pub(crate) journal: Journal,
    /// The end of its lease, by its own count.
    pub(crate) lease: u8,
    /// The time when its last mark was sent.
    pub(crate) marked: u8,
    /// The time when a claim with a mark was first sent, if it had to be repeated.
    pub(crate) asked: Option<u8>,
    /// The current effect was marked before.
    pub(crate) again: bool,
    /// Effects with an unknown outcome after which the handler continued.
    pub(crate) passed: [bool; EFFECTS],
    /// A provider has said that it did nothing. Set only for the handlers that depend on it.
    pub(crate) refused: bool,
    /// The first call of a batch is made, and its result is not recorded yet.
    pub(crate) calling: bool,
    /// Its one renewal has been sent. The model allows no more.
    pub(crate) renewed: bool,
    /// The life in which it made a call.
    pub(crate) ran: u8,
}

/// The next action of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum At {
    /// The first statement of a claim: it reads and decides, or inserts.
    Claim,
    /// The second statement: the write of row 2, 4, 7 or 8.
    Take(Seen),
    Mark(u8),
    Call(u8),
    Note(u8),
    /// Puts an effect in doubt that happened and has no usable result.
    Doubt(u8),
    /// Withdraws a mark, because its effect did not happen. `skip` numbers were used meanwhile.
    Withdraw {
        effect: u8,
        skip: u8,
    },
    Complete,
    Release,
    /// Releases without retention, because nothing was begun.
    Free,
    ReleaseLease,
    Answered(Said),
    Dead,
}

/// The answer to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Said {
    /// Its own end was committed, in this life and with this answer.
    Success { life: u8, response: u8 },
    /// The stored answer.
    Replay { life: u8, response: u8 },
    /// 409: another request works, or was faster.
    InProgress,
    /// 409: an operator decides.
    InDoubt,
    /// 422.
    Mismatch,
    /// The handler failed. Nothing happened, and this is recorded.
    Failed,
    /// 503, or the answer of an extractor: nothing was begun, and the key is free.
    Freed,
    /// 503: the run stopped without an end, and a retry with the same key continues.
    LeaseReleased,
    /// 503: the outcome is unknown.
    Unknown,
    /// 503: the store did nothing.
    Unavailable,
    /// 500: an internal error.
    Fault,
}

impl Attempt {
    /// An attempt before its first statement.
    pub(crate) fn new() -> Self {
        Self::ended(At::Claim, 0)
    }

    /// An attempt of which only `at` and `ran` matter.
    pub(super) fn ended(at: At, ran: u8) -> Self {
        Self {
            at,
            unknown: false,
            reply: None,
            fence: Fence::default(),
            print: Print { body: 0, version: 0 },
            checkpoint: 0,
            journal: Journal::default(),
            lease: 0,
            marked: 0,
            asked: None,
            again: false,
            passed: [false; EFFECTS],
            refused: false,
            calling: false,
            renewed: false,
            ran,
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        matches!(self.at, At::Answered(_) | At::Dead)
    }
}
