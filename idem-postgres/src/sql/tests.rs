//! Tests of the statements: which call waits for which, and that each part of a statement is needed.

mod durable;
mod forms;
mod impossible;
mod late;
mod locks;
mod marks;
mod mutations;
mod overtaken;
#[expect(dead_code, reason = "the other tests use the rest of it")]
#[path = "../../tests/postgres/rig.rs"]
mod rig;
mod scripts;
mod sweeps;
mod texts;

use mutations::open;
