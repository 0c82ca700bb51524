//! The hooks of SQLite for `outbox!` and `jobs!`.

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use idem_core::{
    Operation,
    outbox::{Message, MessageId},
};
use idem_sqlite::SqliteStore;

use super::JobHarness;
use crate::{SqliteHarness, outbox::OutboxHarness};

/// Adds the newest message again under each id of a list.
const COPY: &str = "
INSERT INTO idempotency_key_outbox (id, topic, order_key, content_type, headers, payload, created_at, due_at)
SELECT value, topic, order_key, content_type, headers, payload, created_at, due_at
FROM json_each($1), (SELECT * FROM idempotency_key_outbox ORDER BY seq DESC LIMIT 1)";
/// Fewer messages take the store's own way.
const MANY: usize = 500;

#[async_trait]
impl OutboxHarness for SqliteHarness {
    type Store = SqliteStore;

    fn outbox_store(&self) -> SqliteStore {
        self.sqlite()
    }

    async fn add(&self, mut messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        // Each statement goes to another thread and back, which is slow if no core is free. A sealed message
        // is bound to its id, and so cannot be copied.
        let is_backlog = messages.len() > MANY && messages.iter().all(|it| Some(it) == messages.first());
        let copies = if is_backlog && !self.is_encrypted() { messages.split_off(1) } else { Vec::new() };
        let mut tx = self.sqlite().pool().begin().await.expect("a transaction");
        let mut ids = self.sqlite().outbox().add_all(&mut tx, messages).await.expect("a write");
        if !copies.is_empty() {
            let new: Vec<_> = copies.iter().map(|it| it.random_id().expect("an id")).collect();
            let list: serde_json::Value = new.iter().map(ToString::to_string).collect();
            sqlx::query(COPY).bind(list.to_string()).execute(&mut *tx).await.expect("a write");
            ids.extend(new);
        }
        if commits {
            self.sqlite().commit(tx).await.expect("a commit");
        }
        ids
    }
}

#[async_trait]
impl JobHarness for SqliteHarness {
    fn may_lack(&self, ability: &str) -> bool {
        matches!(ability, "has_concurrent_writers" | "feature encryption")
    }

    async fn add_slowly(&self, message: Message, meanwhile: BoxFuture<'_, ()>) -> bool {
        let mut tx = self.sqlite().pool().begin().await.expect("a transaction");
        self.sqlite().outbox().add(&mut tx, message).await.expect("a write");
        meanwhile.await;
        self.sqlite().commit(tx).await.expect("a commit");
        true
    }

    fn has_concurrent_writers(&self) -> bool {
        false
    }

    async fn finish_job(&self, operation: Operation, messages: Vec<Message>, result: u32) -> bool {
        let mut tx = self.sqlite().begin(operation).await.expect("a transaction");
        tx.emit_all(messages).await.expect("a write");
        tx.finish(result).await.expect("a commit");
        true
    }

    async fn commit_in_work(&self, operation: Operation, message: Message) -> bool {
        let mut tx = self.sqlite().begin(operation).await.expect("a transaction");
        tx.emit(message).await.expect("a write");
        drop(sqlx::query("COMMIT").execute(&mut *tx).await);
        true
    }

    async fn add_marker(&self, event: &str) -> bool {
        let mut tx = self.sqlite().pool().begin().await.expect("a transaction");
        self.sqlite().inbox().once(&mut tx, "ledger", event).await.expect("a write");
        self.sqlite().commit(tx).await.expect("a commit");
        true
    }
}
