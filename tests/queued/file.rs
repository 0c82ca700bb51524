//! The shop's store on SQLite.

use std::time::Duration;

pub(super) type Store = idem::SqliteStore;
pub(super) type Place = tempfile::TempDir;

/// Adds `$1` messages with the order key `held`.
const FILL_OUTBOX: &str = "
    WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < $1)
    INSERT INTO idempotency_key_outbox (id, topic, order_key, content_type, headers, payload, created_at, due_at)
    SELECT printf('00000000-0000-4000-8000-%012d', n), 'held', 'held', 'a/b', x'01', x'', now, now
    FROM numbers, (SELECT max(due_at) + 1 AS now FROM idempotency_key_outbox)";

pub(super) async fn open() -> (Store, Place) {
    let folder = tempfile::tempdir().unwrap();
    (Store::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await.unwrap(), folder)
}

pub(super) async fn fill_outbox(store: &Store, messages: i64) {
    sqlx::query(FILL_OUTBOX).bind(messages).execute(store.pool()).await.unwrap();
}

pub(super) async fn elapse(store: &Store, by: Duration) {
    store.__elapse(by).await.unwrap();
}
