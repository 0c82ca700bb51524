//! The wrong answers of a [`FakeRedis`](crate::FakeRedis), and the true answers from which it makes them.

use std::collections::VecDeque;

use bytes::Bytes;
use fastrand::Rng;

use crate::redis::{question::Question, resp::Message};

/// On average one answer in this many is true, because wrong answers are made from true ones.
const TRUE_ONE_IN: usize = 4;
/// The number of true answers that are kept.
const KEPT: usize = 512;

/// A kind of wrong answer to a command about a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadReply {
    /// The answer for a missing key. A write is lost, although it is acknowledged.
    Absent,
    /// An earlier answer to the same command with this key.
    Stale,
    /// An answer to the same command with another key.
    Foreign,
    /// The answer with one byte changed, or invalid bytes.
    Garbage,
    /// A value of another type.
    WrongType,
    /// `LOADING`, `READONLY`, `OOM`, `MOVED`, `NOSCRIPT` or another error. The command may have been done or not.
    Error,
    /// No answer to this and all later commands on the connection. The command may have been done or not.
    Silence,
}

impl BadReply {
    /// Every kind.
    pub const ALL: [Self; 7] = [
        Self::Absent,
        Self::Stale,
        Self::Foreign,
        Self::Garbage,
        Self::WrongType,
        Self::Error,
        Self::Silence,
    ];
}

#[derive(Debug)]
pub(crate) struct BadReplies {
    dice: Rng,
    kinds: Vec<BadReply>,
    truths: VecDeque<(Question, Message)>,
    sent: Vec<BadReply>,
}

/// The plan for one command. It has a random generator of its own, so its use does not change the plan of other commands.
pub(crate) struct ReplyPlan {
    bad: Option<BadReply>,
    dice: Rng,
}

impl BadReplies {
    pub(crate) fn new(seed: u64) -> Self {
        let dice = Rng::with_seed(seed);
        Self { dice, kinds: BadReply::ALL.into(), truths: VecDeque::new(), sent: Vec::new() }
    }

    pub(crate) fn only(&mut self, kinds: &[BadReply]) {
        self.kinds = kinds.into();
    }

    pub(crate) fn count(&self, bad: BadReply) -> usize {
        self.sent.iter().filter(|sent| **sent == bad).count()
    }

    pub(crate) fn plan(&mut self) -> ReplyPlan {
        let mut dice = self.dice.fork();
        let is_bad = dice.usize(..TRUE_ONE_IN) > 0;
        ReplyPlan { bad: dice.choice(&self.kinds).copied().filter(|_| is_bad), dice }
    }

    /// The answer for the client. `truth` is the server's answer, if the server was asked. `None` means that the connection stops
    /// answering.
    pub(crate) fn answer(
        &mut self,
        plan: ReplyPlan,
        question: &Question,
        truth: Option<Message>,
    ) -> Option<Bytes> {
        let ReplyPlan { bad, mut dice } = plan;
        let said = bad.and_then(|bad| match bad {
            BadReply::Absent => truth.clone().map(|truth| truth.bytes),
            BadReply::Stale => self.other_truth(&mut dice, truth.as_ref()?, |other| other == question),
            BadReply::Foreign => {
                self.other_truth(&mut dice, truth.as_ref()?, |other| other.is_same_of_another_key(question))
            }
            BadReply::Garbage => Some(garbage(&mut dice, truth.as_ref()?)),
            BadReply::WrongType => dice.choice(OTHER_TYPES).map(|bytes| Bytes::from_static(bytes)),
            BadReply::Error => dice.choice(ERRORS).map(|text| format!("-{text}\r\n").into()),
            BadReply::Silence => None,
        });
        if let Some(bad) = bad.filter(|bad| said.is_some() || *bad == BadReply::Silence) {
            self.sent.push(bad);
        }
        let truth = truth.filter(|_| bad != Some(BadReply::Silence));
        if let Some(truth) = truth.clone().filter(|it| bad != Some(BadReply::Absent) && !it.is_error()) {
            self.truths.truncate(KEPT - 1);
            self.truths.push_front((question.clone(), truth));
        }
        said.or(truth.map(|truth| truth.bytes))
    }

    fn other_truth(
        &self,
        dice: &mut Rng,
        truth: &Message,
        is_about: impl Fn(&Question) -> bool,
    ) -> Option<Bytes> {
        let others = self.truths.iter().filter(|(question, other)| is_about(question) && other != truth);
        dice.choice(others.collect::<Vec<_>>()).map(|(_, other)| other.bytes.clone())
    }
}

impl ReplyPlan {
    /// The command that the server gets, if any.
    pub(crate) fn sends(&mut self, question: &Question, command: Message) -> Option<Message> {
        match self.bad {
            Some(BadReply::Absent) => {
                Some(question.about(&command, &format!("absent-{:032x}", self.dice.u128(..))))
            }
            Some(BadReply::Error | BadReply::Silence) => self.dice.bool().then_some(command),
            _ => Some(command),
        }
    }
}

fn garbage(dice: &mut Rng, truth: &Message) -> Bytes {
    let spoiled = dice.choice(&truth.values).filter(|value| !value.is_empty()).cloned();
    if let Some(value) = spoiled.filter(|_| dice.bool()) {
        let mut bytes = truth.bytes.to_vec();
        // The content of a string is on a line of its own and may be any bytes. Other values begin after their type byte.
        let is_string = value.start.checked_sub(1).and_then(|before| bytes.get(before)) == Some(&b'\n');
        let other = if is_string { dice.u8(..) } else { dice.u8(b'0'..=b'9') };
        if let Some(byte) = bytes.get_mut(dice.usize(value)) {
            *byte = other;
        }
        return bytes.into();
    }
    let length = dice.usize(..200);
    let mut bytes = format!("${length}\r\n").into_bytes();
    bytes.extend(std::iter::repeat_with(|| dice.u8(..)).take(length));
    bytes.extend(b"\r\n");
    bytes.into()
}

const OTHER_TYPES: &[&[u8]] = &[
    b":7\r\n",
    b":-1\r\n",
    b"+OK\r\n",
    b"$0\r\n\r\n",
    b"*0\r\n",
    b"*2\r\n$1\r\na\r\n:1\r\n",
    b"*3\r\n:1\r\n$3\r\nabc\r\n*0\r\n",
];

const ERRORS: &[&str] = &[
    "LOADING Redis is loading the dataset in memory",
    "READONLY You can't write against a read only replica.",
    "OOM command not allowed when used memory > 'maxmemory'.",
    "MOVED 3999 127.0.0.1:1",
    "NOSCRIPT No matching script. Please use EVAL.",
    "WRONGTYPE Operation against a key holding the wrong kind of value",
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
    "CLUSTERDOWN The cluster is down",
];
