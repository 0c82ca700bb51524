//! The service as it stands.

mod cases;
mod on_sqlite {
    mod dates;
    mod program;
}

use std::time::Duration;

use idem::testing::{Harness as _, SqliteHarness as StoreHarness};
use subscriptions::*;

async fn harness() -> StoreHarness {
    StoreHarness::start().await
}

fn store_of(harness: &StoreHarness) -> Store {
    harness.sqlite()
}

/// A database that another process can open too.
struct Database {
    store: Store,
    url: String,
    harness: StoreHarness,
}

impl Database {
    async fn create() -> Self {
        let harness = harness().await;
        Self { store: harness.sqlite(), url: harness.url().to_owned(), harness }
    }

    async fn elapse(&self, by: Duration) {
        self.harness.elapse(by).await;
    }
}
