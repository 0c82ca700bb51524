//! A lone retry after the lease: it must end.
//!
//! From every reached state, the others stop, the lease ends, and one more request of the same client runs alone without faults.
//! This is easier to check than "eventually" on endless paths, and it is a stronger requirement: no state may need the help of
//! another request. The result depends only on the row, so each row is tried once.

use std::{cell::RefCell, sync::Arc};

use ahash::HashMap;

use crate::{
    machine::Row,
    model::{Handler, Model},
    world::{At, Attempt, Said, World},
};

/// More steps than a run without a fault needs.
const STEPS: usize = 40;

/// A configuration, a row and a time.
type Tried = (usize, Row, u8);

/// Whether a lone retry ends with an answer or with "in doubt".
pub(crate) fn ends(model: &Model, world: &World) -> bool {
    thread_local!(static TRIED: RefCell<HashMap<Tried, bool>> = RefCell::default());
    let Some(row) = world.row else { return true };
    let tried = (model.number, row, world.clock);
    if let Some(ended) = TRIED.with_borrow(|all| all.get(&tried).copied()) {
        return ended;
    }
    let ended = run(model, row, world.clock + model.bounds.lease);
    TRIED.with_borrow_mut(|all| all.insert(tried, ended));
    ended
}

fn run(model: &Model, row: Row, clock: u8) -> bool {
    let mut model = model.clone();
    model.bounds.lives = 2;
    // A wrong handler has been corrected by then.
    if model.bounds.handler != Handler::Fallback {
        model.bounds.handler = Handler::Plain;
    }
    // The states of this imagined retry do not count as reached.
    model.reached = Arc::default();
    // The same request as the row's, from a process that knows both versions of the fingerprint.
    model.retry_of(row.fingerprint.body);
    // The claim in the row belongs to another request.
    let row = Row { attempt: u8::MAX, ..row };
    let mut world = World { row: Some(row), clock, ..World::new(1) };
    world.known.lives = 1;
    *world.life() = crate::world::Life {
        operation: row.operation,
        token: row.token,
        owner: row.attempt,
        marked: [true; 2],
        ..Default::default()
    };
    world.attempts[0] = Attempt::new();
    for _ in 0..STEPS {
        match world.attempts[0].at {
            At::Answered(said) => {
                return matches!(said, Said::Success { .. } | Said::Replay { .. } | Said::InDoubt);
            }
            At::Dead => return false,
            _ => {}
        }
        if model.step(&mut world, 0).is_none() {
            return false;
        }
    }
    false
}
