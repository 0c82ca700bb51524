//! One topic whose messages go to many receivers. `tests/engine/scheduler` checks on a paused clock how long a
//! sound receiver waits.

use std::time::Duration;

use async_trait::async_trait;
use idem::{
    BoxError,
    conformance::{Harness as _, PostgresHarness, SqliteHarness},
    outbox::{BatchRequest, Cursor, Message, MessageId, OutboxStore as _, Outgoing, Publisher, Relay},
    worker::Worker,
};
use idem_test_support::rounds;
use tokio::{sync::mpsc, time::timeout};

const HOUR: Duration = Duration::from_hours(1);

/// Fails each message for the dead receiver, and tells the id of each message for a sound one.
#[derive(Debug)]
struct Webhooks(mpsc::UnboundedSender<MessageId>);

#[async_trait]
impl Publisher for Webhooks {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        if message.payload() == "dead" {
            return Err("connection refused".into());
        }
        Ok(self.0.send(message.id())?)
    }
}

macro_rules! a_sound_receiver_does_not_wait {
    ($name:ident, $kind:ident, $harness:expr) => {
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            let (harness, dead) = ($harness.await.unwrap(), rounds(2000, 10_000));
            let store = harness.$kind();
            let add = async |to: &'static str, count| {
                let mut tx = store.pool().begin().await.unwrap();
                let ids = store
                    .outbox()
                    .add_all(&mut tx, vec![Message::new("webhooks", "text/plain", to).unwrap(); count])
                    .await
                    .unwrap();
                tx.commit().await.unwrap();
                ids
            };
            let (tell, mut told) = mpsc::unbounded_channel();
            let relay = Relay::new(store.clone(), Webhooks(tell));
            add("dead", 3).await;
            relay.pass().await.unwrap();
            harness.elapse(HOUR).await;
            let new = add("sound", 1).await;
            let mut request = BatchRequest::new(9, HOUR);
            request.paused_topics = vec!["webhooks".to_owned()];
            request.first_tries = vec!["webhooks".to_owned()];
            let mut cursor = Cursor::default();
            let mut claimed = Vec::new();
            while let Some(batch) = store.claim_messages(&request, &mut cursor).await.unwrap() {
                claimed.extend(batch.iter().map(|it| it.message().id()));
            }
            assert_eq!(claimed, new, "a paused topic yields only the message that has not failed");

            add("dead", dead).await;
            let worker = Worker::new(&store).with(relay).spawn();
            for _ in 0..rounds(3, 30) {
                let added = add("sound", 1).await;
                assert_eq!(added, [timeout(HOUR / 6, told.recv()).await.unwrap().unwrap()]);
            }
            worker.stop(Duration::from_mins(1)).await;
        }
    };
}

a_sound_receiver_does_not_wait!(
    on_postgres,
    postgres,
    PostgresHarness::connect(&idem_test_support::postgres().url())
);
a_sound_receiver_does_not_wait!(on_sqlite, sqlite, SqliteHarness::new());
