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

        mod access;
        mod crashes;
        mod from_repeatable;
        mod mishaps;
        mod old_clients;
        mod other_routes;
        mod rig;
        mod rules;
    };
}

mod actix;
// With a path, each of these finds its children in this folder.
#[path = "on_postgres.rs"]
mod on_postgres;
#[path = "on_sqlite.rs"]
mod on_sqlite;
