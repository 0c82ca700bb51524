//! The shop of `examples/checkout` and `docs/guides/checkout.md`.
//!
//! The example is compiled for each store, and the same tests run on each copy.

#![expect(clippy::unwrap_used, reason = "a test's helpers fail like the test itself")]
#![expect(clippy::duplicate_mod, reason = "each copy of the example has the tests as its children")]

/// The example without its `main.rs`, and the tests.
macro_rules! shop_and_tests {
    () => {
        #[path = "../../../../examples/checkout/app.rs"]
        mod app;
        #[path = "../../../../examples/checkout/checkout.rs"]
        mod checkout;
        #[path = "../../../../examples/checkout/deadline.rs"]
        mod deadline;
        #[path = "../../../../examples/checkout/fulfil.rs"]
        mod fulfil;
        #[path = "../../../../examples/checkout/mock.rs"]
        mod mock;
        #[path = "../../../../examples/checkout/outcome.rs"]
        mod outcome;
        #[path = "../../../../examples/checkout/remote.rs"]
        mod remote;
        #[path = "../../../../examples/checkout/routes.rs"]
        mod routes;
        #[path = "../../../../examples/checkout/webhook.rs"]
        mod webhook;

        mod crashes;
        mod shop;
        mod webhooks;
        mod wrong_releases;
    };
}

// With a path, each of these finds its children in this folder.
#[path = "on_postgres.rs"]
mod on_postgres;
#[path = "on_sqlite.rs"]
mod on_sqlite;
