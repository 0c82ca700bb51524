//! The harnesses of the outbox, the inbox and the search. The tests of Citus include this file too.

use std::sync::Arc;

use idem_conformance::{async_trait, inbox::InboxHarness, outbox::OutboxHarness, search::SearchHarness};
use idem_core::{Error, admin::Search};
use idem_postgres::{Message, MessageId, PostgresStore};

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
