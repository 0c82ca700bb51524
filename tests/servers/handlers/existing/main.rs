//! The shop of `examples/existing_app` and `docs/guides/data-layer.md`, whose repository owns its transactions.
//!
//! The example is compiled twice, and the same tests run on each copy.

#![expect(clippy::disallowed_methods, clippy::future_not_send, reason = "a test owns its tasks")]
#![expect(clippy::duplicate_mod, reason = "each copy of the example has the tests as its children")]

/// The example without its `main.rs`, and the tests.
macro_rules! shop_and_tests {
    () => {
        #[path = "../../../../examples/existing_app"]
        mod example {
            use super::Store;

            pub(super) mod app;
            pub(super) mod auth;
            pub(super) mod handlers;
            pub(super) mod old_handlers;
            pub(super) mod old_keys;
            pub(super) mod repository;
            pub(super) mod routes;
            pub(super) mod sqlite_repository;
        }

        use example::{
            app::*, auth::*, handlers::*, old_handlers::*, repository::*, routes::*, sqlite_repository::*,
        };

        #[path = "cases"]
        mod cases {
            use super::*;

            pub(super) mod access;
            pub(super) mod crashes;
            pub(super) mod from_repeatable;
            pub(super) mod mishaps;
            pub(super) mod old_clients;
            pub(super) mod other_routes;
            pub(super) mod rig;
            pub(super) mod rules;
        }
    };
}

mod actix;
mod on_postgres;
mod on_sqlite;
