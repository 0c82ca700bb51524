//! Runs scenarios of idem-core and idem-memory under thousands of schedules. `tests/verification/schedules/run` runs them.
//!
//! With `--cfg idem_schedules` the unit tests of both crates use this crate as `tokio`, and the one in `std/` as `std`. At every
//! lock, atomic, channel and await, shuttle decides which task continues. Locks and atomics are shuttle's. Channels, semaphores
//! and async locks are tokio's own and run in shuttle's tasks: each of their steps is one step here. Time passes when a test lets
//! it pass ([`time::let_pass`]), at any point of a schedule.
//!
//! The scenarios are in `src/schedules*` of both crates. Each must fail with each of its faults. They are in
//! `faults.patch`, behind `planted("…")`, and `run` applies that file to a copy of the sources.
//!
//! | variable | means | default |
//! |---|---|---|
//! | `IDEM_SCHEDULES` | the number of schedules for each scenario and scheduler | 2000 |
//! | `IDEM_SEED` | the seed of both schedulers | 1 |
//! | `IDEM_REPLAY` | a schedule that a failing test has printed: the test runs only this schedule | |
//! | `IDEM_FAULT` | a fault to switch on in a correct scenario, to see how a failing test looks | |
//!
//! This crate does not use `shuttle-tokio`. Its `time` ends a sleep at once and a timeout only by hand, so a heartbeat never
//! rests. Its clock is the machine's, so a schedule cannot be replayed. It also builds 118 packages.

mod check;
pub mod runtime;
pub mod sync;
pub mod task;
pub mod time;

pub use check::{check, planted};
pub use shuttle::rand;
pub use task::spawn;
pub use tokio::{join, pin, select, task_local};

/// A scheduling point: another task may run here.
fn point() {
    // `yield_now` would also ask the scheduler to prefer other tasks. Shuttle's sleep is only a scheduling point.
    shuttle::thread::sleep(std::time::Duration::ZERO);
}
