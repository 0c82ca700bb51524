//! SQLite passes `suite!`.
//!
//! This is the root of a test program of `tests/engine`, so that plain `cargo test` runs it without the slow tests
//! of this folder.

#![cfg(unix)]
#![expect(clippy::disallowed_methods, reason = "a race needs tasks")]
#![expect(dead_code, reason = "`main.rs` uses the rest of these helpers")]

mod harness;
mod remote;
mod rig;
mod watched;
mod wire;

use harness::Sqlite;

idem_conformance::suite!(Sqlite);
