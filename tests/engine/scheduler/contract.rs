//! The outbox in memory keeps the contract of the stores that it stands for.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use idem::{
    Operation,
    admin::{Admin, Search},
    conformance::{Harness, jobs::JobHarness, outbox::OutboxHarness, search::SearchHarness},
    outbox::{Message, MessageId, OutboxStore as _},
};
use idem_test_helpers::outbox::MemoryOutbox;
use idem_test_kit::name_of;
use tokio::time::sleep;

use crate::fixture::{Fixture, HOUR, MILLISECOND, SECOND};

#[async_trait]
impl Harness for Fixture {
    async fn start() -> Self {
        Self::new()
    }

    fn store(&self) -> Arc<dyn Admin> {
        self.search_store()
    }

    async fn second(&self) -> Arc<dyn Admin> {
        self.store()
    }

    fn job_store(&self) -> Option<Arc<dyn Search>> {
        Some(self.search_store())
    }

    async fn elapse(&self, by: Duration) {
        self.age(by);
    }
}

#[async_trait]
impl OutboxHarness for Fixture {
    type Store = MemoryOutbox;

    fn outbox_store(&self) -> MemoryOutbox {
        self.outbox.clone()
    }

    async fn add(&self, messages: Vec<Message>, commits: bool) -> Vec<MessageId> {
        let add = |message: Message| if commits { self.outbox.add(message) } else { message.random_id() };
        messages.into_iter().map(|message| add(message).unwrap()).collect()
    }
}

impl SearchHarness for Fixture {
    fn search_store(&self) -> Arc<dyn Search> {
        Arc::new(self.outbox.clone())
    }
}

#[async_trait]
impl JobHarness for Fixture {
    /// It has no inbox, no statements, no encoded records, and nothing to copy.
    fn may_lack(&self, ability: &str) -> bool {
        matches!(
            ability,
            "add_marker" | "commit_in_work" | "damage_record" | "export_rows" | "failing_events"
        )
    }

    async fn add_slowly(&self, message: Message, meanwhile: BoxFuture<'_, ()>) -> bool {
        let began = self.outbox.time();
        meanwhile.await;
        self.outbox.add_late(message, self.outbox.time().duration_since(began).unwrap()).unwrap();
        true
    }

    async fn finish_job(&self, operation: Operation, messages: Vec<Message>, result: u32) -> bool {
        self.outbox.finish(operation, messages, result).await.unwrap();
        true
    }
}

idem::conformance::outbox!(Fixture);
idem::conformance::jobs!(Fixture);
idem::conformance::search!(Fixture);

#[tokio::test(start_paused = true)]
async fn a_delayed_job_neither_counts_nor_runs_before_its_time() {
    let fixture = Fixture::new();
    let outbox = &fixture.outbox;
    let job = fixture.job("renewal", SECOND);
    let id = outbox.add(name_of(&job).message_at(0, 0, outbox.time() + HOUR).unwrap()).unwrap();
    let relay = fixture.relay().job(&job);
    sleep(3599 * SECOND).await;
    assert_eq!(relay.pass().await.unwrap().claimed, 0);
    assert_eq!(outbox.outbox_depth().await.unwrap().waiting, 0);
    outbox.emit_again(&[id]).await.unwrap();
    assert_eq!((relay.pass().await.unwrap().given_back, outbox.tries(id)), (1, Some(0)));
    sleep(2 * SECOND).await;
    assert_eq!(relay.pass().await.unwrap().published, 1);
}

#[tokio::test(start_paused = true)]
async fn a_committed_job_starts_without_a_poll_and_is_in_progress_until_it_ends() {
    let fixture = Fixture::new();
    let job = fixture.job("mail", SECOND);
    let _worker = fixture.spawn(fixture.relay().job(&job).every(HOUR));
    sleep(SECOND).await;
    fixture.queue(&job, 1);
    for (wait, is_in_progress) in [(MILLISECOND, true), (SECOND, false)] {
        sleep(wait).await;
        assert_eq!(fixture.outbox.is_in_progress(&job.id(0).unwrap()).await.unwrap(), is_in_progress);
    }
}
