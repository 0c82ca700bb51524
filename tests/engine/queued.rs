//! The rules of queued jobs on SQLite. `tests/queued` runs the same ones on Postgres, and the large backlogs on both.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test, and it owns its tasks"
)]

#[path = "../queued/bank.rs"]
mod bank;

#[path = "../queued"]
mod sqlite {
    mod delays;
    #[expect(dead_code, reason = "only the backlogs fill the outbox")]
    mod file;
    mod rules;
    mod schedule;
    mod shop;
    mod tries;

    use file::{Place, Store, elapse, open};
}
