//! The outbox in memory keeps the contract of the stores that it stands for.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use idem::{
    admin::Admin,
    conformance::{Harness, outbox::OutboxHarness},
    error::StoreError,
    outbox::{BatchRequest, Cursor, Message, MessageId, OutboxStore as _},
};
use idem_test_helpers::{Hook, Hooked, outbox::MemoryOutbox};
use tokio::time::sleep;

use crate::fixture::{Fixture, HOUR, MILLISECOND, SECOND};

#[async_trait]
impl Hook for Fixture {
    fn store(&self) -> &dyn Admin {
        &self.keys
    }

    async fn sweep(&self, limit: u32) -> Result<u64, StoreError> {
        Ok(self.keys.sweep(limit).await? + self.outbox.sweep(limit))
    }
}

#[async_trait]
impl Harness for Fixture {
    async fn start() -> Self {
        Self::new()
    }

    fn store(&self) -> Arc<dyn Admin> {
        Arc::new(Hooked(self.clone()))
    }

    async fn second(&self) -> Arc<dyn Admin> {
        Harness::store(self)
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

idem::conformance::outbox!(Fixture);

#[tokio::test(start_paused = true)]
async fn a_delayed_job_neither_counts_nor_runs_before_its_time() {
    let fixture = Fixture::new();
    let outbox = &fixture.outbox;
    let job = fixture.job("renewal", SECOND);
    let id = outbox.add(job.message_at(0, 0, outbox.time() + HOUR).unwrap()).unwrap();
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

#[tokio::test(start_paused = true)]
async fn a_claim_takes_only_its_topics_and_a_discard_spares_only_published_messages() {
    let outbox = Fixture::new().outbox;
    let ids =
        ["other", "wanted", "wanted"].map(|topic| outbox.add(Message::json(topic, "").unwrap()).unwrap());
    let mut request = BatchRequest::new(9, HOUR);
    request.only_topics = Some(vec!["wanted".to_owned()]);
    let claimed = outbox.claim_messages(&request, &mut Cursor::default()).await.unwrap().unwrap();
    assert_eq!(claimed.iter().map(|it| it.message().id()).collect::<Vec<_>>(), ids[1..]);
    outbox.mark_published(request.token, &ids[2..], HOUR).await.unwrap();
    assert_eq!(outbox.discard_messages(&ids).await.unwrap(), 2);
    assert_eq!(ids.map(|id| outbox.tries(id)), [None, None, Some(1)]);
}
