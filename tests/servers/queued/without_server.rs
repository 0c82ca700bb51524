//! The rules of queued jobs on SQLite. This program belongs to `tests/engine`, so that plain `cargo test` runs it.
//! `main.rs` runs the same rules on Postgres, and the large backlogs on both.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod delays;
mod fakes;
mod limits;
mod rules;
mod schedule;
mod tries;

use idem_test_kit::{on_sqlite as on_this_store, shop};
