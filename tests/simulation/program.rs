//! Handlers as data, and what an undisturbed run of one can do.

use std::{collections::BTreeSet, fmt};

use fastrand::Rng;

use crate::features::{Feature as F, Features};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Repeatable,
    Keyed,
    Deferred,
    AtMostOnce,
    Step,
}

/// How the provider treats the calls of one effect, whatever the network does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Nature {
    Accepts,
    Declines,
    Pending,
    /// It answers 500 to the first call with a provider key, and repeats that answer while it knows the key.
    /// It accepts a new key.
    Replays500 {
        charges: bool,
    },
    /// It answers 400 to a provider key that it has seen.
    RefusesRepeats,
    /// It answers 422, which the handler does not know.
    RefusesForGood,
    /// It answers 429, also after the faults have ended, until the operator comes.
    TurnsAway,
    /// It works on a keyed call for a long time. Meanwhile it answers 409, and its search finds nothing.
    Lingers,
}

/// One effect or step. Its number is its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) number: u8,
    pub(crate) kind: Kind,
    pub(crate) nature: Nature,
}

#[derive(Clone, Debug)]
pub(crate) enum Action {
    /// One effect or step, or a batch of effects. The handler goes on with `fallback` if it is not done, and
    /// ends with 402 if it is declined.
    Do { calls: Vec<Call>, fallback: Option<Vec<Action>> },
    /// A keyed effect. If its outcome is unknown, the handler voids it and ends with 402, or makes the call `then`
    /// whatever has become of the void.
    DoOrVoid { call: Call, then: Option<Call> },
    /// Takes the second side if a keyed effect is declined.
    IfResult { call: Call, sides: [Vec<Action>; 2] },
    /// Branches on data that change between runs.
    IfData { number: u8, read: Read, sides: [Vec<Action>; 2] },
    /// Kills its process, as a failed allocation does.
    Abort,
    /// Panics, depending on data that change between runs.
    Panic,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Read {
    Live,
    Record,
    RecordWith,
}

pub(crate) struct Generator<'a> {
    pub(crate) random: &'a mut Rng,
    pub(crate) on: Features,
    pub(crate) next: u8,
}

impl Generator<'_> {
    pub(crate) fn program(&mut self) -> Vec<Action> {
        let depth = self.random.choice([0, 1, 1, 2]).unwrap();
        let mut actions: Vec<_> = (0..self.random.u8(1..=3)).map(|_| self.action(depth)).collect();
        if self.on.has(F::Aborts) && self.random.bool() {
            actions.insert(self.random.usize(..=actions.len()), Action::Abort);
        }
        if self.on.has(F::Panics) && self.random.bool() {
            actions.insert(self.random.usize(..=actions.len()), Action::Panic);
        }
        actions
    }

    pub(crate) fn call(&mut self, kind: Kind) -> Call {
        let natures = [
            (F::Declines, Nature::Declines),
            (F::PendingAnswers, Nature::Pending),
            (F::Replayed500s, Nature::Replays500 { charges: self.random.bool() }),
            (F::RefusedRepeats, Nature::RefusesRepeats),
            (F::RefusalsForGood, Nature::RefusesForGood),
            (F::LingeringCalls, Nature::Lingers),
        ];
        let is_odd = !matches!(kind, Kind::Step | Kind::Repeatable) && self.random.u8(0..3) == 0;
        let nature = self.on.choose(self.random, &natures).filter(|_| is_odd).unwrap_or(Nature::Accepts);
        self.next += 1;
        Call { number: self.next - 1, kind, nature }
    }

    fn action(&mut self, depth: u8) -> Action {
        match self.random.u8(if depth == 0 { 0..5 } else { 0..11 }) {
            0 | 1 if self.on.has(F::Voids) => {
                let call = self.call(Kind::Keyed);
                let then =
                    self.random.choice([None, None, Some(Kind::Keyed), Some(Kind::AtMostOnce)]).unwrap();
                Action::DoOrVoid { call, then: then.map(|kind| self.call(kind)) }
            }
            choice @ 0..8 => {
                let kinds = [
                    (F::KeyedCalls, Kind::Keyed),
                    (F::KeyedCalls, Kind::Deferred),
                    (F::UnkeyedCalls, Kind::AtMostOnce),
                    (F::RepeatableCalls, Kind::Repeatable),
                    (F::Steps, Kind::Step),
                ];
                let kind = self.on.choose(self.random, &kinds).unwrap_or(Kind::Keyed);
                let is_batch = kind != Kind::Step && self.on.has(F::Batches) && self.random.u8(0..3) == 0;
                let calls = (0..if is_batch { 3 } else { 1 }).map(|_| self.call(kind)).collect();
                let falls_back = choice >= 5 && self.on.has(F::Fallbacks);
                Action::Do { calls, fallback: falls_back.then(|| vec![self.action(depth - 1)]) }
            }
            8 => Action::IfResult { call: self.call(Kind::Keyed), sides: self.sides(depth) },
            _ => {
                let read =
                    self.random.choice([Read::Live, Read::Live, Read::Record, Read::RecordWith]).unwrap();
                Action::IfData { number: self.call(Kind::Step).number, read, sides: self.sides(depth) }
            }
        }
    }

    fn sides(&mut self, depth: u8) -> [Vec<Action>; 2] {
        [(); 2].map(|()| {
            (0..self.random.choice([0, 1, 1, depth]).unwrap()).map(|_| self.action(depth - 1)).collect()
        })
    }
}

/// Every effect and step of a program, on all its paths.
pub(crate) fn calls(actions: &[Action]) -> Vec<Call> {
    let of = |action: &Action| match action {
        Action::Do { calls: own, fallback } => {
            [own.clone(), calls(fallback.as_deref().unwrap_or_default())].concat()
        }
        Action::DoOrVoid { call, then } => [*call].into_iter().chain(*then).collect(),
        Action::IfResult { call, sides: [one, other] } => [vec![*call], calls(one), calls(other)].concat(),
        Action::IfData { sides: [one, other], .. } => [calls(one), calls(other)].concat(),
        Action::Abort | Action::Panic => Vec::new(),
    };
    actions.iter().flat_map(of).collect()
}

/// Whether some run without faults, with any data and any provider down, does all of `done` that is in `actions`.
pub(crate) fn allows(actions: &[Action], done: &BTreeSet<u8>) -> bool {
    let is_untouched = |actions| !calls(actions).iter().any(|call| done.contains(&call.number));
    actions.iter().all(|action| match action {
        Action::Do { fallback: None, .. } | Action::Abort | Action::Panic => true,
        Action::DoOrVoid { call, then } => {
            !then.is_some_and(|it| done.contains(&it.number) && done.contains(&call.number))
        }
        Action::Do { calls, fallback: Some(fallback) } => {
            let has_succeeded = calls.iter().all(|call| done.contains(&call.number));
            if has_succeeded { is_untouched(fallback) } else { allows(fallback, done) }
        }
        Action::IfResult { sides: [one, other], .. } | Action::IfData { sides: [one, other], .. } => {
            allows(one, done) && is_untouched(other) || allows(other, done) && is_untouched(one)
        }
    })
}

pub(crate) fn describe(actions: &[Action]) -> String {
    let one = |action: &Action| match action {
        Action::Do { calls, fallback } => {
            let calls = calls.iter().map(Call::to_string).collect::<Vec<_>>().join(" together with ");
            let fallback =
                fallback.as_deref().map(|it| format!(" or, if that is not done, ({})", describe(it)));
            calls + &fallback.unwrap_or_default()
        }
        Action::DoOrVoid { call, then } => {
            let then = then.map_or_default(|it| format!(" and replaces by {it}"));
            format!("{call}, which it voids after an unknown outcome{then}")
        }
        Action::Panic => "perhaps a panic".to_owned(),
        Action::IfResult { call, sides: [one, other] } => {
            format!("{call} and ({}) or, if that is declined, ({})", describe(one), describe(other))
        }
        Action::IfData { read, sides: [one, other], .. } => {
            let data = if matches!(read, Read::Live) { "live data" } else { "a recorded value" };
            format!("by {data} either ({}) or ({})", describe(one), describe(other))
        }
        Action::Abort => "an abort of its process".to_owned(),
    };
    if actions.is_empty() {
        "nothing".to_owned()
    } else {
        actions.iter().map(one).collect::<Vec<_>>().join(", then ")
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Repeatable => "repeatable call",
            Kind::Keyed => "keyed call",
            Kind::Deferred => "deferred keyed call",
            Kind::AtMostOnce => "at-most-once call",
            Kind::Step => "step",
        };
        write!(f, "{kind} {}", self.number)
    }
}
