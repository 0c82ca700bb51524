//! The harnesses of the outbox, jobs, the inbox and the search. The tests of Citus include this file too.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use idem_conformance::{
    async_trait, inbox::InboxHarness, jobs::JobHarness, outbox::OutboxHarness, search::SearchHarness,
};
use idem_core::{
    Error, KeyId, Operation,
    admin::Search,
    outbox::{Message, MessageId},
};
use idem_postgres::PostgresStore;

use super::Host;

#[async_trait]
impl OutboxHarness for Host {
    type Store = PostgresStore;

    fn outbox_store(&self) -> PostgresStore {
        self.postgres().clone()
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        let mut tx = self.postgres().pool().begin().await.unwrap();
        let ids = self.postgres().outbox().add_all(&mut tx, messages).await.unwrap();
        if commits {
            self.postgres().commit(tx).await.unwrap();
        }
        ids
    }
}

#[async_trait]
impl InboxHarness for Host {
    async fn deliver(&self, consumer: &str, events: &[&str], commits: bool) -> Result<Vec<bool>, Error> {
        let mut tx = self.postgres().pool().begin().await.unwrap();
        let new = self.postgres().inbox().once_each(&mut tx, consumer, events).await;
        if commits {
            self.postgres().commit(tx).await.unwrap();
        }
        new
    }
}

impl SearchHarness for Host {
    fn search_store(&self) -> Arc<dyn Search> {
        Arc::new(self.postgres().clone())
    }
}

#[async_trait]
impl JobHarness for Host {
    /// Postgres cannot refuse a `COMMIT` of the work.
    fn may_lack(&self, ability: &str) -> bool {
        ability == "commit_in_work"
    }

    async fn add_slowly(&self, message: Message, meanwhile: BoxFuture<'_, ()>) -> bool {
        let mut tx = self.postgres().pool().begin().await.unwrap();
        self.postgres().outbox().add(&mut tx, message).await.unwrap();
        meanwhile.await;
        self.postgres().commit(tx).await.unwrap();
        true
    }

    async fn finish_job(&self, operation: Operation, messages: Vec<Message>, result: u32) -> bool {
        let mut tx = self.postgres().begin(operation).await.unwrap();
        tx.emit_all(messages).await.unwrap();
        tx.finish(result).await.unwrap();
        true
    }

    async fn add_marker(&self, event: &str) -> bool {
        self.deliver("ledger", &[event], true).await.unwrap();
        true
    }
}

pub(super) async fn corrupt_record(store: &PostgresStore, id: &KeyId) -> bool {
    // Behind a pooler, a statement has to be unnamed and in a transaction.
    let mut tx = store.pool().begin().await.unwrap();
    let allow = "ALTER TABLE idempotency_key DROP CONSTRAINT IF EXISTS idempotency_key_version_check";
    sqlx::raw_sql(allow).execute(&mut *tx).await.unwrap();
    let damage = sqlx::query("UPDATE idempotency_key SET version = -1 WHERE scope = $1 AND key = $2");
    let damage = damage.bind(id.scope().as_str()).bind(id.key().as_str());
    damage.persistent(false).execute(&mut *tx).await.unwrap();
    tx.commit().await.unwrap();
    true
}
