//! What may end a request, and what the worker does with one that has not ended, on SQLite and on Postgres.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "clippy does not know that a generic function is a test, which owns its tasks"
)]

mod open_calls;
mod refunds;
mod refusals;
mod shop;
