//! The shop of `examples/existing_app.rs` and `docs/guides/existing.md`, whose repository owns its transactions.
//!
//! The example is compiled twice, and the same tests run on each copy.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::future_not_send,
    reason = "a test's helpers fail like the test itself, and it owns its tasks"
)]
#![expect(clippy::print_stdout, reason = "the example prints its receipts")]
#![expect(clippy::duplicate_mod, reason = "each copy of the example has the tests as its children")]

/// The example without its `main`, which `build.rs` has copied, and the tests.
macro_rules! shop_and_tests {
    () => {
        include!(concat!(env!("OUT_DIR"), "/existing_app.rs"));

        #[path = "access.rs"]
        mod access;
        #[path = "crashes.rs"]
        mod crashes;
        #[path = "mishaps.rs"]
        mod mishaps;
        #[path = "old_clients.rs"]
        mod old_clients;
        #[path = "rig.rs"]
        mod rig;
        #[path = "rules.rs"]
        mod rules;
    };
}

mod actix;
mod on_postgres;
mod on_sqlite;
