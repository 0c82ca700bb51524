//! The shop of `examples/existing_app` and `docs/guides/data-layer.md`, whose repository owns its transactions.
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

/// The example without its `main.rs`, and the tests.
macro_rules! shop_and_tests {
    () => {
        #[path = "../../../../examples/existing_app/app.rs"]
        mod app;
        #[path = "../../../../examples/existing_app/auth.rs"]
        mod auth;
        #[path = "../../../../examples/existing_app/handlers.rs"]
        mod handlers;
        #[path = "../../../../examples/existing_app/old_handlers.rs"]
        mod old_handlers;
        #[path = "../../../../examples/existing_app/old_keys.rs"]
        mod old_keys;
        #[path = "../../../../examples/existing_app/repository.rs"]
        mod repository;
        #[path = "../../../../examples/existing_app/routes.rs"]
        mod routes;
        #[path = "../../../../examples/existing_app/sqlite_repository.rs"]
        mod sqlite_repository;

        use self::{
            app::*, auth::*, handlers::*, old_handlers::*, repository::*, routes::*, sqlite_repository::*,
        };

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
