//! SQLite passes the suite, and keeps its promises when processes, files and disks fail.

#![cfg(unix)]
#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test itself, and a race needs tasks"
)]

mod checkpoints;
mod files;
mod harness;
mod journals;
mod kills;
mod locks;
mod neighbours;
mod remote;
mod rig;
mod savepoints;
mod statements;
mod stored;
mod suite;
mod syncs;
mod watched;
mod wire;
mod write_sets;
