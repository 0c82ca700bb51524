//! Runtimes that block or end, servers that drain, databases with few connections, and receivers that are dead.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test, and it owns its tasks"
)]

mod draining;
mod limits;
mod receivers;
mod routes;
mod runtimes;
