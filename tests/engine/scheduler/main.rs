//! The relay's scheduler and watermarks, on an outbox in memory and in paused time.

#![expect(clippy::disallowed_methods, reason = "its sleeps take no real time")]

mod backlog;
mod breakers;
mod contract;
mod crashed;
mod fairness;
mod fixture;
mod logs;
mod properties;
mod receivers;
