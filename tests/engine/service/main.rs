//! `JobName`, `Service` and `for_account` on SQLite, and the mistakes in wiring that they stop.

#![expect(clippy::disallowed_methods, clippy::future_not_send, reason = "a test owns its tasks")]

mod accounts;
mod actix;
mod club;
mod deadlines;
mod late_results;
mod log;
mod mistakes;
mod names;
mod on_demand;
mod routes;
mod start_and_stop;
mod trials;
mod verdicts;
