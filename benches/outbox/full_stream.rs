//! A healthy topic behind a backlog for a stream that is full.

use std::time::Duration;

use async_nats::jetstream::{
    self,
    stream::{Config, DiscardPolicy, Stream},
};
use idem::{
    PostgresStore,
    nats::JetStream,
    outbox::{Message, Relay},
    worker::Worker,
};
use idem_test_support::nats;
use sqlx::PgPool;
use tokio::time::{Instant, interval};
use uuid::Uuid;

pub(crate) struct Streams {
    store: PostgresStore,
    publisher: JetStream,
    healthy: Stream,
}

impl Streams {
    pub(crate) async fn new(pool: &PgPool) -> Self {
        let context = jetstream::new(async_nats::connect(nats().url()).await.expect("a connection"));
        let prefix = Uuid::new_v4().simple().to_string();
        let stream = |topic: &str, max_messages: i64| {
            let (name, subjects) = (format!("{prefix}{topic}"), vec![format!("{prefix}.{topic}")]);
            context.create_stream(Config {
                name,
                subjects,
                max_messages,
                discard: DiscardPolicy::New,
                ..Config::default()
            })
        };
        stream("full", 1).await.expect("a stream");
        Self {
            healthy: stream("healthy", -1).await.expect("a stream"),
            store: PostgresStore::new(pool.clone()).await.expect("a store"),
            publisher: JetStream::new(context).prefix(&prefix).expect("a prefix"),
        }
    }

    pub(crate) async fn delay(&self, backlog: usize) -> Duration {
        self.healthy.purge().await.expect("an empty stream");
        for (topic, count) in [("full", backlog), ("healthy", 1)] {
            let mut tx = self.store.pool().begin().await.expect("a transaction");
            let messages = vec![Message::json(topic, "").expect("a message"); count];
            self.store.outbox().add_all(&mut tx, messages).await.expect("they are added");
            tx.commit().await.expect("a commit");
        }
        let (begun, mut pause) = (Instant::now(), interval(Duration::from_millis(1)));
        let worker =
            Worker::new(&self.store).with(Relay::new(self.store.clone(), self.publisher.clone())).spawn();
        while self.healthy.get_info().await.expect("an answer").state.messages == 0 {
            pause.tick().await;
        }
        let delay = begun.elapsed();
        worker.stop(Duration::from_secs(10)).await;
        delay
    }
}
