//! The harness of a faulty store, and the defects of its tables and transactions.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use idem_conformance::{
    Harness, async_trait, inbox::InboxHarness, jobs::JobHarness, outbox::OutboxHarness, search::SearchHarness,
};
use idem_core::{
    Error, KeyId, Operation, StoredResponse,
    admin::{Admin, Search},
    outbox::{Message, MessageId},
};

use super::{defects::Defect, store::FaultyStore};
use crate::suite::Sqlite;

const EXPIRE: &str = "; CREATE TRIGGER expire AFTER UPDATE ON idempotency_key_outbox
    BEGIN DELETE FROM idempotency_key_outbox WHERE expires_at < unixepoch() * 1000000; END";

tokio::task_local! {
    /// The defect of the store that is started next.
    pub(super) static DEFECT: Defect;
}

pub(super) struct Faulty {
    sqlite: Sqlite,
    store: FaultyStore,
    may_skip: bool,
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the other defects leave the tables alone")]
fn setup(defect: Defect) -> String {
    let trigger = |write, set, condition| {
        format!(
            "CREATE TRIGGER defect AFTER {write} ON idempotency_key_outbox
             BEGIN UPDATE idempotency_key_outbox SET {set} WHERE seq = new.seq AND {condition}; END"
        )
    };
    match defect {
        Defect::Added(set) => trigger("INSERT", set, "true"),
        Defect::Changed(set, condition) => trigger("UPDATE", set, condition),
        Defect::KeepsItsExpiry => {
            trigger("UPDATE", "expires_at = old.expires_at", "expires_at ISNULL") + EXPIRE
        }
        Defect::Record(set) => ["INSERT", "UPDATE"]
            .map(|write| {
                format!(
                    "CREATE TRIGGER defect_{write} AFTER {write} ON idempotency_key
                     BEGIN UPDATE idempotency_key SET {set} WHERE id = new.id; END;"
                )
            })
            .concat(),
        Defect::Inbox(key) => format!("CREATE UNIQUE INDEX defect ON idempotency_key_inbox ({key})"),
        Defect::Sql(sql) => sql.to_owned(),
        _ => String::new(),
    }
}

impl Faulty {
    pub(super) async fn with(defect: Defect, may_skip: bool) -> Self {
        let sqlite = Sqlite::start().await;
        sqlite.rig.sql(&setup(defect)).await;
        Self { store: FaultyStore::new(sqlite.outbox_store(), defect), sqlite, may_skip }
    }

    fn has_hooks(&self) -> bool {
        !matches!(self.store.defect, Defect::Minimal)
    }

    fn ignores_rollback(&self) -> bool {
        matches!(self.store.defect, Defect::IgnoresRollback)
    }
}

#[async_trait]
impl Harness for Faulty {
    /// Allows skips, so that each defect has to show with the default of `may_lack`.
    async fn start() -> Self {
        Self::with(DEFECT.get(), true).await
    }

    fn store(&self) -> Arc<dyn Admin> {
        self.search_store()
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.sqlite.second().await
    }

    fn job_store(&self) -> Option<Arc<dyn Search>> {
        Some(self.search_store())
    }

    async fn elapse(&self, by: Duration) {
        self.sqlite.elapse(by).await;
    }
}

impl SearchHarness for Faulty {
    fn search_store(&self) -> Arc<dyn Search> {
        Arc::new(self.store.clone())
    }
}

#[async_trait]
impl InboxHarness for Faulty {
    async fn deliver(&self, consumer: &str, events: &[&str], commits: bool) -> Result<Vec<bool>, Error> {
        match self.sqlite.deliver(consumer, events, commits || self.ignores_rollback()).await {
            Err(_) if matches!(self.store.defect, Defect::TakesAnyName) => Ok(vec![true; events.len()]),
            delivered => delivered,
        }
    }
}

#[async_trait]
impl OutboxHarness for Faulty {
    type Store = FaultyStore;

    fn outbox_store(&self) -> FaultyStore {
        self.store.clone()
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        self.sqlite.add(messages, commits || self.ignores_rollback()).await
    }
}

#[async_trait]
impl JobHarness for Faulty {
    fn may_lack(&self, _: &str) -> bool {
        self.may_skip
    }

    /// Plays a database with several writers: the message appears late, and has the lowest number.
    async fn add_slowly(&self, message: Message, meanwhile: BoxFuture<'_, ()>) -> bool {
        const RENUMBER: &str = "UPDATE idempotency_key_outbox SET seq = 0 WHERE seq = (SELECT max(seq) FROM idempotency_key_outbox)";
        if !self.has_hooks() {
            return false;
        }
        self.store.memory().is_transaction_open = true;
        meanwhile.await;
        self.store.memory().is_transaction_open = false;
        self.add(vec![message], true).await;
        self.sqlite.rig.sql(RENUMBER).await;
        true
    }

    async fn finish_job(&self, operation: Operation, mut messages: Vec<Message>, result: u32) -> bool {
        if !self.has_hooks() {
            return false;
        }
        if matches!(self.store.defect, Defect::EmitsInPlain) {
            self.add(std::mem::take(&mut messages), true).await;
        }
        let status = if matches!(self.store.defect, Defect::FinishesWith201) { 201 } else { 200 };
        let mut tx = self.store.inner.begin(operation).await.unwrap();
        tx.emit_all(messages).await.unwrap();
        tx.complete(StoredResponse::json(status, &result).unwrap()).await.map(|_| true).unwrap()
    }

    async fn commit_in_work(&self, operation: Operation, message: Message) -> bool {
        if matches!(self.store.defect, Defect::WorkCommits) {
            self.add(vec![message.clone()], true).await;
        }
        self.has_hooks() && self.sqlite.rig.harness.commit_in_work(operation, message).await
    }

    async fn add_marker(&self, event: &str) -> bool {
        self.has_hooks() && self.sqlite.rig.harness.add_marker(event).await
    }

    async fn damage_record(&self, id: &KeyId) -> bool {
        self.has_hooks() && self.sqlite.rig.harness.damage_record(id).await
    }
}
