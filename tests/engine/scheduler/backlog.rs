//! A running relay beside a large backlog that it cannot take.

use std::time::Duration;

use idem::{
    Job,
    outbox::{Message, MessageId, OutboxStore as _, Relay},
    worker::RunningWorker,
};
use idem_test_kit::name_of;
use tokio::time::sleep;

use crate::fixture::{Broker, Fixture, HOUR, MILLISECOND, SECOND};

const BACKLOG: usize = 10_000;
/// The default of `Relay::batch`.
const BATCH: usize = 100;
/// A backlog of this size is read again after this time.
const RESCAN: Duration = Duration::from_secs(5);

/// A relay that has its watermarks, beside the followers of a dead letter.
struct Backlog {
    fixture: Fixture,
    broker: Broker,
    job: Job<u32, ()>,
    relay: Relay,
    dead_letter: MessageId,
    _worker: RunningWorker,
}

fn held(payload: &'static str) -> Message {
    Message::new("held", "text/plain", payload).unwrap().ordered_by("held").unwrap()
}

impl Backlog {
    async fn new() -> Self {
        let fixture = Fixture::new();
        let outbox = &fixture.outbox;
        let mut broker = Broker::default();
        let dead_letter = outbox.add(held("invalid")).unwrap();
        assert_eq!(Relay::new(outbox.clone(), broker.clone()).pass().await.unwrap().dead, 1);
        for _ in 0..BACKLOG {
            outbox.add(held("")).unwrap();
        }
        fixture.age(HOUR);
        broker.takes_invalid = true;
        let job = fixture.job("payout", MILLISECOND);
        let relay = Relay::new(outbox.clone(), broker.clone()).job(&job).every(100 * MILLISECOND);
        let worker = fixture.spawn(relay.clone());
        sleep(SECOND).await;
        Self { fixture, broker, job, relay, dead_letter, _worker: worker }
    }

    /// Commits an event and a job that were added `age` ago, and lets the relay poll for a second.
    async fn commit(&self, age: Duration) {
        for message in
            [Message::json("new", "").unwrap(), name_of(&self.job).message(age.as_secs(), 0).unwrap()]
        {
            self.fixture.outbox.add_late(message, age).unwrap();
        }
        sleep(SECOND).await;
    }

    /// Returns how many of those events and of those jobs the relay has found.
    fn found(&self) -> [usize; 2] {
        [self.broker.count("new"), self.fixture.started().len()]
    }
}

#[tokio::test(start_paused = true)]
async fn a_poll_does_not_read_the_backlog_again_and_a_pass_does() {
    let backlog = Backlog::new().await;
    let read_before = backlog.fixture.outbox.rows_read();
    backlog.commit(2 * HOUR).await;
    assert_eq!((backlog.found(), backlog.fixture.outbox.rows_read()), ([0; 2], read_before));
    backlog.relay.pass().await.unwrap();
    assert_eq!(backlog.found(), [1; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_commit_within_five_seconds_is_found_at_once_and_a_later_one_when_the_watermark_expires() {
    let backlog = Backlog::new().await;
    backlog.commit(4 * SECOND).await;
    assert_eq!(backlog.found(), [1; 2]);
    backlog.commit(6 * SECOND).await;
    assert_eq!(backlog.found(), [1; 2]);
    sleep(RESCAN).await;
    assert_eq!(backlog.found(), [2; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_relay_finds_the_followers_of_a_retried_letter_without_reading_from_the_start() {
    let backlog = Backlog::new().await;
    let outbox = &backlog.fixture.outbox;
    outbox.retry_dead_letters(&[backlog.dead_letter]).await.unwrap();
    backlog.commit(2 * HOUR).await;
    assert_eq!((backlog.broker.count("held"), backlog.found()), (BACKLOG + 1, [0; 2]));
}

#[tokio::test(start_paused = true)]
async fn the_followers_of_a_discarded_letter_wait_for_the_watermark_and_hold_up_no_other_message() {
    let backlog = Backlog::new().await;
    let outbox = &backlog.fixture.outbox;
    outbox.discard_dead_letters(&[backlog.dead_letter]).await.unwrap();
    for _ in 0..2 * BATCH {
        outbox.add(held("")).unwrap();
    }
    backlog.commit(2 * HOUR).await;
    backlog.commit(Duration::ZERO).await;
    assert_eq!((backlog.broker.count("held"), backlog.found()), (0, [1; 2]));
    sleep(RESCAN).await;
    assert_eq!((backlog.broker.count("held"), backlog.found()), (BACKLOG + 2 * BATCH, [2; 2]));
}
