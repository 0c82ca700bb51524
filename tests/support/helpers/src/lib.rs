//! Helpers for tests that need no server. `idem-test-support` re-exports them, and adds the servers.

pub mod fuzz;
mod hooked;
mod memory;
mod names;
pub mod outbox;
pub mod panics;
mod running;
mod twists;

pub use hooked::{Hook, Hooked};
pub use memory::folder_in_memory;
pub use names::name_of;
pub use running::Running;

/// How often a test repeats something slow: `all` times if `IDEM_ROUNDS` is `all`, and otherwise `few` times.
pub fn rounds<T>(few: T, all: T) -> T {
    if std::env::var_os("IDEM_ROUNDS").is_some_and(|it| it == "all") { all } else { few }
}

/// The limit for the rounds of the suite's races. Sixteen run each variant of a race in both orders.
pub fn race_rounds() -> usize {
    rounds(16, usize::MAX)
}
