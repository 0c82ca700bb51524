//! The relay's scheduler and watermarks, on an outbox in memory and in paused time.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test, and its sleeps take no real time"
)]

mod backlog;
mod breakers;
mod contract;
mod crashed;
mod fairness;
mod fixture;
mod logs;
mod properties;
mod receivers;
