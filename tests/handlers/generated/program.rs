//! Handlers as data, and what an undisturbed run of one can do.

use std::collections::BTreeSet;

use fastrand::Rng;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Repeatable,
    Keyed,
    Deferred,
    AtMostOnce,
    Step,
}

/// Each action has a number of its own, which is its name.
#[derive(Clone, Debug)]
pub(super) enum Action {
    /// One effect or step, or a list of effects. The handler goes on with `fallback` if it is not done.
    Do { kind: Kind, numbers: Vec<u8>, fallback: Option<Vec<Action>> },
    /// Branches on the result of a keyed effect.
    IfResult { number: u8, sides: [Vec<Action>; 2] },
    /// Branches on data that change between runs.
    IfData { number: u8, read: Read, sides: [Vec<Action>; 2] },
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Read {
    Live,
    Record,
    RecordWith,
}

pub(super) fn generate(random: &mut Rng, depth: u8, next: &mut u8) -> Vec<Action> {
    (0..random.u8(u8::from(depth == 2)..=depth + 1)).map(|_| action(random, depth, next)).collect()
}

fn action(random: &mut Rng, depth: u8, next: &mut u8) -> Action {
    let number = *next;
    *next += 3;
    let mut sides = |random: &mut Rng| [(); 2].map(|()| generate(random, depth - 1, next));
    match random.u8(if depth == 0 { 0..4 } else { 0..10 }) {
        choice @ 0..7 => {
            let kinds = [Kind::Repeatable, Kind::Keyed, Kind::Deferred, Kind::AtMostOnce, Kind::Step];
            let kind = random.choice(kinds).unwrap();
            let count = if kind != Kind::Step && random.u8(0..4) == 0 { 3 } else { 1 };
            let fallback = (choice >= 4).then(|| vec![action(random, depth - 1, next)]);
            Action::Do { kind, numbers: (number..number + count).collect(), fallback }
        }
        7 => Action::IfResult { number, sides: sides(random) },
        _ => {
            let read = random.choice([Read::Live, Read::Record, Read::RecordWith]).unwrap();
            Action::IfData { number, read, sides: sides(random) }
        }
    }
}

/// Whether some run without faults, with any data and any provider down, does all of `done` that is in `actions`.
pub(super) fn allows(actions: &[Action], done: &BTreeSet<u8>) -> bool {
    actions.iter().all(|action| match action {
        Action::Do { fallback: None, .. } => true,
        Action::Do { numbers, fallback: Some(fallback), .. } => {
            let has_succeeded = numbers.iter().all(|number| done.contains(number));
            if has_succeeded { is_untouched(fallback, done) } else { allows(fallback, done) }
        }
        Action::IfResult { sides: [one, other], .. } | Action::IfData { sides: [one, other], .. } => {
            allows(one, done) && is_untouched(other, done) || allows(other, done) && is_untouched(one, done)
        }
    })
}

fn is_untouched(actions: &[Action], done: &BTreeSet<u8>) -> bool {
    actions.iter().all(|action| match action {
        Action::Do { numbers, fallback, .. } => {
            !numbers.iter().any(|number| done.contains(number))
                && is_untouched(fallback.as_deref().unwrap_or_default(), done)
        }
        Action::IfResult { number, sides } | Action::IfData { number, sides, .. } => {
            !done.contains(number) && sides.iter().all(|side| is_untouched(side, done))
        }
    })
}
