//! Jobs that a transaction queues and a relay runs, on Postgres.

#![expect(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test's helpers fail like the test, and it owns its tasks"
)]
#![expect(clippy::duplicate_mod, reason = "the same service on two stores, which share no trait")]

mod bank;
mod kills;
mod ways;
mod windows;

#[path = "."]
mod postgres {
    use std::time::Duration;

    use idem_test_support::{Database, elapse_all, patient, postgres};

    mod backlog;
    mod delays;
    mod rules;
    mod schedule;
    pub(crate) mod shop;
    mod tries;

    type Store = idem::PostgresStore;
    type Place = Database;

    /// Adds `$1` messages with the order key `held`.
    const FILL_OUTBOX: &str = "
        INSERT INTO idempotency_key_outbox (id, seq, topic, order_key, content_type, headers, payload, created_at, due_at)
        SELECT gen_random_uuid(), 5e15 + n, 'held', 'held', 'a/b', '\\x01', '', now(), now() FROM generate_series(1, $1) n";

    async fn open() -> (Store, Place) {
        let database = postgres().database().await;
        (Store::with(database.pool(8).await, patient()).await.unwrap(), database)
    }

    async fn fill_outbox(store: &Store, messages: i64) {
        sqlx::query(FILL_OUTBOX).bind(messages).execute(store.pool()).await.unwrap();
    }

    async fn elapse(store: &Store, by: Duration) {
        elapse_all(store.pool(), "idempotency_key", by).await;
    }
}

/// `tests/engine/queued.rs` runs the rules on it.
#[path = "."]
#[expect(dead_code, reason = "only the stored form, the copy and the backlogs are tested here")]
mod sqlite {
    mod backlog;
    mod file;
    pub(crate) mod shop;

    use file::{Place, Store, elapse, fill_outbox, open};
}
