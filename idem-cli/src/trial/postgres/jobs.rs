//! The hooks of a scratch schema for the cases about jobs.

use futures_util::future::BoxFuture;
use idem_conformance::{async_trait, jobs::JobHarness, outbox::OutboxHarness};
use idem_core::{
    Operation,
    outbox::{Message, MessageId},
};
use idem_postgres::PostgresStore;

use super::Trial;

#[async_trait]
impl OutboxHarness for Trial {
    type Store = PostgresStore;

    fn outbox_store(&self) -> PostgresStore {
        self.store.clone()
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        let mut tx = self.store.pool().begin().await.expect("a transaction");
        let ids = self.store.outbox().add_all(&mut tx, messages).await.expect("a write");
        if commits {
            self.store.commit(tx).await.expect("a commit");
        }
        ids
    }
}

#[async_trait]
impl JobHarness for Trial {
    /// Postgres cannot refuse a `COMMIT` of the work.
    fn may_lack(&self, ability: &str) -> bool {
        ability == "commit_in_work"
    }

    async fn add_slowly(&self, message: Message, meanwhile: BoxFuture<'_, ()>) -> bool {
        let mut tx = self.store.pool().begin().await.expect("a transaction");
        self.store.outbox().add(&mut tx, message).await.expect("a write");
        meanwhile.await;
        self.store.commit(tx).await.expect("a commit");
        true
    }

    async fn finish_job(&self, operation: Operation, messages: Vec<Message>, result: u32) -> bool {
        let mut tx = self.store.begin(operation).await.expect("a transaction");
        tx.emit_all(messages).await.expect("a write");
        tx.finish(result).await.expect("a commit");
        true
    }

    async fn add_marker(&self, event: &str) -> bool {
        let mut tx = self.store.pool().begin().await.expect("a transaction");
        self.store.inbox().once(&mut tx, "ledger", event).await.expect("a write");
        self.store.commit(tx).await.expect("a commit");
        true
    }
}
