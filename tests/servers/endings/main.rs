//! What may end a request, and what the worker does with one that has not ended, on SQLite and on Postgres.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod bookings;
mod deadlines;
mod members;
mod open_calls;
mod refunds;
mod refusals;
mod shop;
