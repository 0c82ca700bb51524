//! A service switches from hand wiring to `Service` and back. `CHANGELOG-old.md` and the rustdoc of `Worker`
//! (`idem-core/src/worker/wiring.md`) quote these files.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test, and it owns its tasks"
)]
#![expect(clippy::duplicate_mod, reason = "the same service on two stores, which share no trait")]

mod bank;
mod process;

#[path = "."]
mod postgres {
    use std::time::Duration;

    use idem_test_support::{Database, elapse_all, postgres};

    mod app;
    mod server;
    mod story;
    mod wiring;

    type Store = idem::PostgresStore;

    const SERVER: &str = "postgres::server::serve";

    async fn database() -> (String, Database) {
        let database = postgres().database().await;
        (database.url(), database)
    }

    async fn elapse(store: &Store, by: Duration) {
        elapse_all(store.pool(), "idempotency_key", by).await;
    }
}

#[path = "."]
mod sqlite {
    use std::{future, time::Duration};

    use tempfile::TempDir;

    mod actix;
    mod app;
    mod server;
    mod story;
    mod trials;
    mod wiring;

    type Store = idem::SqliteStore;

    const SERVER: &str = "sqlite::server::serve";

    fn database() -> impl Future<Output = (String, TempDir)> {
        let folder = tempfile::tempdir().unwrap();
        future::ready((format!("sqlite://{}/club.db", folder.path().display()), folder))
    }

    async fn elapse(store: &Store, by: Duration) {
        store.__elapse(by).await.unwrap();
    }
}
