//! The same files and cases on Postgres. This file takes the place of `lib.rs`, with another `Store`.

extern crate self as subscriptions;

#[path = "../src"]
mod source {
    pub mod app;
    pub mod calendar;
    #[expect(dead_code, reason = "the program only has to compile here")]
    mod main;
    pub mod provider;
    pub mod renewal;
    pub mod repair;
    pub mod routes;
    pub mod subscription;
    pub mod wiring;
}

mod cases;

use std::time::Duration;

use idem::testing::PostgresHarness as StoreHarness;
use idem_test_support::{elapse_all, postgres};
use source::*;

type Store = idem::PostgresStore;

async fn harness() -> StoreHarness {
    StoreHarness::connect(&postgres().url()).await.unwrap()
}

fn store_of(harness: &StoreHarness) -> Store {
    harness.postgres()
}

/// A database that another process can open too.
struct Database {
    store: Store,
    url: String,
    _scratch: idem_test_support::Database,
}

impl Database {
    async fn create() -> Self {
        let scratch = postgres().database().await;
        let store = Store::connect(&scratch.url()).await.unwrap();
        store.migrate().await.unwrap();
        Self { store, url: scratch.url(), _scratch: scratch }
    }

    async fn elapse(&self, by: Duration) {
        elapse_all(self.store.pool(), "idempotency_key", by).await;
    }
}
