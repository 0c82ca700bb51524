//! Jobs that a transaction queues and a relay runs, on Postgres. `without_server.rs` runs the rules on SQLite.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod backlog;
mod delays;
mod fakes;
mod kills;
mod limits;
mod rules;
mod schedule;
mod tries;
mod ways;
mod windows;

use idem_test_kit::{on_postgres as on_this_store, shop};
