//! The blocks of the guides that call a provider and book the result. Each runs on both stores.
//!
//! A crash test refuses each call, loses its reply, and kills the run around it. The tests add the declines.

#![expect(clippy::duplicate_mod, reason = "each store has the recipes as its children")]

mod on_postgres;
mod on_sqlite;
mod providers;
