//! A stream for one test, with a publisher and a consumer.

use std::time::Duration;

use async_nats::jetstream::{
    self, Context,
    consumer::{AckPolicy, PullConsumer, pull},
    stream::{Config, Stream},
};
use bytes::Bytes;
use futures_util::StreamExt as _;
use idem_core::outbox::{MessageId, Outgoing, Publisher as _};
use idem_nats::JetStream;
use idem_test_support::Nats;
use tokio::time::timeout;
use uuid::Uuid;

use crate::{
    inbox::{LEDGER, deliver},
    rig::Rig as Ledger,
};

/// A test that waits for longer than this has failed. Nothing is measured by it.
const SOON: Duration = Duration::from_secs(30);

pub(crate) type Taken = jetstream::Message;

pub(crate) struct Rig {
    pub(crate) context: Context,
    pub(crate) publisher: JetStream,
    /// The name of the stream, and the prefix of its subjects.
    pub(crate) name: String,
    pub(crate) stream: Stream,
    consumer: PullConsumer,
}

impl Rig {
    pub(crate) async fn new(nats: &Nats) -> Self {
        let client = async_nats::connect(nats.url()).await.expect("the server accepts clients");
        let context = jetstream::new(client);
        let name = format!("t{}", Uuid::new_v4().simple());
        let config = Config { name: name.clone(), subjects: vec![format!("{name}.>")], ..Config::default() };
        let stream = context.create_stream(config).await.expect("a stream");
        let durable = pull::Config {
            durable_name: Some("ledger".to_owned()),
            ack_policy: AckPolicy::Explicit,
            ..pull::Config::default()
        };
        let consumer = stream.create_consumer(durable).await.expect("a consumer");
        let publisher = JetStream::new(context.clone()).prefix(&name).expect("a subject");
        Self { context, publisher, name, stream, consumer }
    }

    /// Sets how long the publisher waits for an acknowledgement.
    pub(crate) fn impatient(mut self, ack_within: Duration) -> Self {
        let mut context = self.context.clone();
        context.set_timeout(ack_within);
        self.publisher = JetStream::new(context).prefix(&self.name).expect("a subject");
        self
    }

    /// The number of messages that the stream stores.
    pub(crate) async fn kept(&self) -> u64 {
        self.stream.get_info().await.expect("it answers").state.messages
    }

    /// Publishes a message until it is acknowledged, as a relay does. Returns the number of tries.
    pub(crate) async fn publish(&self, message: &Outgoing) -> usize {
        let tries = async {
            let mut tries = 1;
            while self.publisher.publish(message).await.is_err() {
                tries += 1;
                tokio::task::yield_now().await;
            }
            tries
        };
        timeout(SOON, tries).await.expect("it is acknowledged")
    }

    /// Receives this many messages, and acknowledges none of them.
    pub(crate) async fn take(&self, count: usize) -> Vec<Taken> {
        let mut taken = Vec::new();
        let all = async {
            while taken.len() < count {
                let left = count - taken.len();
                let mut batch = self.consumer.fetch().max_messages(left).messages().await.expect("a batch");
                while let Some(message) = batch.next().await {
                    taken.push(message.expect("a message"));
                }
            }
        };
        timeout(SOON, all).await.expect("they arrive");
        taken
    }
}

/// A message with these headers.
pub(crate) fn outgoing(
    topic: &str,
    content_type: &str,
    payload: impl Into<Bytes>,
    headers: &[(&str, &'static [u8])],
) -> Outgoing {
    let message = Outgoing::new(MessageId::from(Uuid::new_v4()), topic, content_type, payload);
    headers.iter().fold(message, |message, (name, value)| message.header(*name, *value))
}

pub(crate) fn message(topic: &str) -> Outgoing {
    outgoing(topic, "application/json", "{}", &[])
}

/// The id that the message carries.
pub(crate) fn id_of(message: &Taken) -> String {
    let headers = message.headers.as_ref().expect("headers");
    headers.get("Nats-Msg-Id").expect("an id").to_string()
}

/// Marks the message in this ledger and then acknowledges it. Returns whether this was its first delivery.
pub(crate) async fn consume(ledger: &Ledger, message: &Taken) -> bool {
    let first = deliver(&ledger.store, LEDGER, &id_of(message)).await.expect("an answer");
    message.double_ack().await.expect("the broker gets the acknowledgement");
    first
}

/// Counts the effects of all events.
pub(crate) async fn effects(ledger: &Ledger) -> i64 {
    ledger.count("SELECT count(*) FROM effect").await
}
