//! The promises, which must hold in every state.
//!
//! Some promises are about a state and are checked there. Others are about a step. The step records a broken promise in the state
//! after it.

use stateright::Property;

use crate::{
    machine::{Mark, NEVER, RowState},
    model::{Handler, Model},
    solo,
    store::RECONCILER,
    world::{At, EFFECTS, Said, World},
};

macro_rules! promises {
    ($($name:ident $id:literal $text:literal $also:expr;)*) => {
        /// A promise.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Promise { $(#[doc = $text] $name,)* }

        /// Every promise with its name and text.
        pub(crate) const ALL: &[(Promise, &str, &str)] = &[$((Promise::$name, $id, $text),)*];

        /// Each promise as a property that must hold in every state, except those named in `without`.
        pub(crate) fn properties(without: &[&str]) -> Vec<Property<Model>> {
            let mut properties = Vec::new();
            $(if !without.contains(&$id) {
                properties.push(Property::always($id, |model: &Model, world: &World| {
                    let also: fn(&Model, &World) -> bool = $also;
                    !world.broken.has(Promise::$name) && also(model, world)
                }));
            })*
            properties
        }
    };
}

promises! {
    S1 "S1" "a fence has one owner, and tokens of one operation grow" |_, _| true;
    S1b "S1b" "no claim takes a live lease or an operation in doubt" |_, _| true;
    S2 "S2" "every call has a committed claim before it, and a committed mark unless the effect is repeatable" |_, _| true;
    S3 "S3" "an effect that is not repeatable happens at most once in a window" single_effects;
    S3c "S3c" "before a client gets a success, each of its effects was called" success_called;
    S5 "S5" "a committed answer stays unchanged until its retention is over, and its retention never shrinks" answer_stands;
    S6 "S6" "all answers of one life are the committed answer, byte for byte" answers_agree;
    S7 "S7" "no client gets a success before its commit" success_committed;
    S8 "S8" "a write without the current fence, or on an ended record, changes nothing" |_, _| true;
    S10 "S10" "another fingerprint never runs, gets a replay or changes the record; the same one never gets a mismatch" |_, _| true;
    S13 "S13" "no claim wipes a record unless it has ended and expired by the store's clock" |_, _| true;
    S14 "S14" "a repeated call gets the same answer; a client gets a failure only if nothing is completed; no client gets an internal error" honest;
    S16 "S16" "a failed record has no result and had no effect; the store never has to refuse a release" failed_is_clean;
    Freed "free" "a freed key had no effect, not even a repeatable one" freed_is_untouched;
    S17 "S17" "a recorded result is never lost, changed or repeated; in doubt means that an effect is open" results_stay;
    S19 "S19" "a sweep deletes only records that have ended and expired" |_, _| true;
    OneOperation "one" "one request runs in one operation" |_, _| true;
    WrittenRecord "handed" "a claim returns the record of the winning write" |_, _| true;
    Path "path" "an effect and its fallback never both happen" one_path;
    Told "told" "a worker begins no effect after the client was told that nothing was done" |_, _| true;
    Booked "booked" "no refusal ends an operation whose effects have lost their rows" |_, _| true;
    Age "age" "for an old request, a worker only repeats a call that is open" |_, _| true;
    L1 "L1" "a lone retry after the lease gets an answer, or in doubt; a released lease is over at once, and a freed record expires at once" solo::ends;
}

/// The text of a promise.
pub(crate) fn wording(id: &str) -> &'static str {
    ALL.iter().find(|&&(_, name, _)| name == id).map_or("", |&(_, _, text)| text)
}

/// The promises that a step has broken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Broken(u32);

impl Broken {
    pub(crate) fn note(&mut self, promise: Promise) {
        self.0 |= 1 << promise as u32;
    }

    /// Continues as if the promise with this name did not exist.
    pub(crate) fn disregard(&mut self, id: &str) {
        for &(promise, name, _) in ALL {
            if name == id {
                self.0 &= !(1 << promise as u32);
            }
        }
    }

    pub(crate) fn any(self) -> bool {
        self.0 != 0
    }

    pub(crate) fn has(self, promise: Promise) -> bool {
        self.0 & (1 << promise as u32) != 0
    }
}

/// The successes that clients got: the life and the answer.
fn delivered(world: &World) -> impl Iterator<Item = (u8, u8)> + '_ {
    world.attempts.iter().filter_map(|attempt| match attempt.at {
        At::Answered(Said::Success { life, response } | Said::Replay { life, response }) => {
            Some((life, response))
        }
        _ => None,
    })
}

fn single_effects(model: &Model, world: &World) -> bool {
    world.known.windows.iter().all(|window| {
        (0..model.effects.len())
            .all(|effect| model.effects[effect].is_repeatable() || window.effects[effect] <= 1)
    })
}

fn one_path(model: &Model, world: &World) -> bool {
    model.bounds.handler != Handler::Fallback
        || world.known.windows.iter().all(|window| window.effects.contains(&0))
}

fn success_called(model: &Model, world: &World) -> bool {
    delivered(world).all(|(life, _)| {
        life != 0 && {
            let window = world.known.of[usize::from(life) - 1].window;
            let called = world.known.windows[usize::from(window)].called;
            (0..model.effects.len()).all(|effect| called[effect])
                || model.bounds.handler == Handler::Fallback && called.contains(&true)
        }
    })
}

fn answer_stands(_: &Model, world: &World) -> bool {
    let lives = usize::from(world.known.lives);
    (0..lives).all(|number| {
        let life = world.known.of[number];
        world.clock >= life.until
            || number + 1 == lives
                && world.row.is_some_and(|row| {
                    row.state == RowState::Completed(life.response) && row.expires >= life.until
                })
    })
}

fn answers_agree(_: &Model, world: &World) -> bool {
    delivered(world).all(|(life, response)| {
        let committed = world.known.of.get(usize::from(life).wrapping_sub(1)).map_or(0, |life| life.response);
        committed == 0 || committed == response
    })
}

fn success_committed(_: &Model, world: &World) -> bool {
    delivered(world).all(|(life, _)| life != 0 && world.known.of[usize::from(life) - 1].response != 0)
}

fn honest(_: &Model, world: &World) -> bool {
    world.attempts.iter().zip(1_u8..).all(|(attempt, id)| match attempt.at {
        At::Answered(Said::Fault) => false,
        At::Answered(Said::Failed) => world.known.of.iter().all(|life| life.response != id),
        _ => true,
    })
}

fn failed_is_clean(model: &Model, world: &World) -> bool {
    let Some(row) = world.row.filter(|row| row.state == RowState::Failed) else { return true };
    let window = world.known.of[usize::from(world.known.lives) - 1].window;
    let happened = world.known.windows[usize::from(window)].effects;
    let effect = |effect: usize| !model.effects[effect].is_repeatable() && happened[effect] > 0;
    !model.has_result(row.journal()) && !(0..model.effects.len()).any(effect)
}

fn freed_is_untouched(_: &Model, world: &World) -> bool {
    let called = |window: u8| world.known.windows[usize::from(window)].called.contains(&true);
    world.known.of.iter().all(|life| !life.freed || !called(life.window))
}

fn results_stay(_: &Model, world: &World) -> bool {
    let Some(row) = world.row else { return true };
    let results = world.known.of[usize::from(world.known.lives) - 1].results;
    let journal = row.journal();
    // A finding may be asked for again, but only by a record that no claim can take.
    let reopened = |effect: usize| {
        results[effect] == RECONCILER && journal.0[effect] == Mark::Open && row.repeat == NEVER
    };
    let kept = |effect: usize| {
        results[effect] == 0 || reopened(effect) || journal.0[effect] == Mark::Result(results[effect])
    };
    let all_kept = matches!(row.state, RowState::Completed(_)) || (0..EFFECTS).all(kept);
    all_kept && (!row.is_doubtful(world.clock) || world.is_open())
}
