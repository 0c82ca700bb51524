//! Tests of the Redis servers for tests: a real one, several of them, and one with wrong answers.

#![expect(clippy::unwrap_used, reason = "a test's helpers fail like the test itself")]

mod failover;
mod fake;
mod server;
