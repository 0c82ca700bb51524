//! Jobs that a transaction queues and a relay runs, on both stores.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test, and it owns its tasks"
)]
#![expect(clippy::duplicate_mod, reason = "the same service on two stores, which share no trait")]

mod bank;
mod kills;
mod ways;

#[path = "."]
mod postgres {
    use std::time::Duration;

    use idem_test_support::{Database, elapse_all, postgres};

    mod rules;
    pub(crate) mod shop;

    type Store = idem::PostgresStore;
    type Place = Database;

    async fn open() -> (Store, Place) {
        let database = postgres().database().await;
        (Store::new(database.pool(8).await).await.unwrap(), database)
    }

    async fn elapse(store: &Store, by: Duration) {
        elapse_all(store.pool(), "idempotency_key", by).await;
    }
}

#[path = "."]
mod sqlite {
    use std::time::Duration;

    mod rules;
    pub(crate) mod shop;

    type Store = idem::SqliteStore;
    type Place = tempfile::TempDir;

    async fn open() -> (Store, Place) {
        let folder = tempfile::tempdir().unwrap();
        (Store::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await.unwrap(), folder)
    }

    async fn elapse(store: &Store, by: Duration) {
        store.__elapse(by).await.unwrap();
    }
}
