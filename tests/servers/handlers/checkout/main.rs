//! The shop of `examples/checkout` and its README.
//!
//! The example is compiled for each store, and the same tests run on each copy.

#![expect(clippy::duplicate_mod, reason = "each copy of the example has the tests as its children")]

/// The example without its `main.rs`, and the tests.
macro_rules! shop_and_tests {
    () => {
        #[path = "../../../../examples/checkout"]
        mod example {
            use super::{Connection, Store};

            pub(super) mod app;
            pub(super) mod checkout;
            pub(super) mod deadline;
            pub(super) mod fulfil;
            pub(super) mod mock;
            pub(super) mod outcome;
            pub(super) mod remote;
            pub(super) mod routes;
            pub(super) mod webhook;
        }

        use example::*;

        #[path = "cases"]
        mod cases {
            use super::*;

            pub(super) mod crashes;
            pub(super) mod shop;
            pub(super) mod webhooks;
            pub(super) mod wrong_releases;
        }
    };
}

mod on_postgres;
mod on_sqlite;
