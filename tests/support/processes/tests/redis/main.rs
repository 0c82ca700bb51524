//! Tests of the Redis servers for tests: a real one, several of them, and one with wrong answers.

mod failover;
mod fake;
mod server;
