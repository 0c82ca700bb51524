//! Runtimes that block or end, servers that drain, databases with few connections, and receivers that are dead.

#![expect(clippy::disallowed_methods, reason = "a test owns its tasks")]

mod draining;
mod limits;
mod receivers;
mod routes;
mod runtimes;
