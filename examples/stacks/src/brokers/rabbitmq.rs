//! Publishes to RabbitMQ with lapin, and consumes from it with a job.

use std::{fmt, sync::Mutex, time::Duration};

use async_trait::async_trait;
use futures_util::StreamExt as _;
use idem::{
    BoxError, Job, JobError,
    error::Invalid,
    outbox::{Outgoing, Publisher},
};
use lapin::{
    BasicProperties, Channel, Confirmation, Connection, ConnectionProperties, Consumer,
    options::{BasicAckOptions, BasicPublishOptions, BasicRejectOptions},
    types::{AMQPValue, FieldTable},
};
use serde::{Serialize, de::DeserializeOwned};

/// The header that has the order key.
pub const ORDER_KEY: &str = "order-key";
const PERSISTENT: u8 = 2;
/// All headers have to fit into one frame, of 128 KiB by default. The broker closes the connection otherwise.
const MAX_HEADERS: usize = 64 << 10;
/// The pause after a failure doubles up to this time, which lets the worker reconcile the job's call in between.
const LONGEST_PAUSE: Duration = Duration::from_mins(2);
/// lapin waits without a limit for a broker that accepts a connection and then says nothing.
const SUBSCRIBE_WITHIN: Duration = Duration::from_secs(10);

/// Publishes to one exchange, with the topic as the routing key and the id as `message_id`.
///
/// A message counts as published once the broker has confirmed it and has routed it to a queue. Declare the
/// exchange and its queues first, and make them durable.
pub struct RabbitMq {
    url: String,
    exchange: String,
    connection: tokio::sync::Mutex<Option<Connection>>,
    /// Each channel has one message in flight, because a returned message does not name its confirmation.
    idle: Mutex<Vec<Channel>>,
}

impl RabbitMq {
    /// Connects with the first message, and again after each failure of the connection.
    pub fn new(url: impl Into<String>, exchange: impl Into<String>) -> Self {
        Self { url: url.into(), exchange: exchange.into(), connection: None.into(), idle: Mutex::default() }
    }

    async fn channel(&self) -> Result<Channel, BoxError> {
        while let Some(channel) = self.idle.lock().unwrap().pop() {
            if channel.status().connected() {
                return Ok(channel);
            }
        }
        let mut kept = self.connection.lock().await;
        // A connection that fails or hangs here is dropped.
        let connection = match kept.take().filter(|connection| connection.status().connected()) {
            Some(connection) => connection,
            None => Connection::connect(&self.url, ConnectionProperties::default()).await?,
        };
        let channel = connection.create_channel().await?;
        channel.confirm_select(Default::default()).await?;
        *kept = Some(connection);
        Ok(channel)
    }
}

#[async_trait]
impl Publisher for RabbitMq {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        let properties = BasicProperties::default()
            .with_message_id(message.id().to_string().into())
            .with_content_type(message.content_type().into())
            .with_delivery_mode(PERSISTENT)
            .with_headers(headers(message)?);
        // Without `mandatory`, the broker confirms a message that no queue takes.
        let options = BasicPublishOptions { mandatory: true, ..BasicPublishOptions::default() };
        let (channel, exchange, topic) = (self.channel().await?, self.exchange.as_str(), message.topic());
        let sent =
            channel.basic_publish(exchange.into(), topic.into(), options, message.payload(), properties);
        let confirmation = sent.await?.await?;
        self.idle.lock().unwrap().push(channel);
        match confirmation {
            Confirmation::Ack(None) => Ok(()),
            Confirmation::Ack(Some(_)) => Err("no queue is bound to the topic".into()),
            Confirmation::Nack(_) | Confirmation::NotRequested => {
                Err("the broker has refused the message".into())
            }
        }
    }
}

/// A message that would not arrive as it is becomes a dead letter.
fn headers(message: &Outgoing) -> Result<FieldTable, Invalid> {
    let order_key = message.order_key().map(|key| (ORDER_KEY, key.as_bytes()));
    let (mut table, mut size) = (FieldTable::default(), 0);
    for (name, value) in message.headers().iter().map(|(name, value)| (&**name, &**value)).chain(order_key) {
        size += name.len() + value.len() + 6;
        if table.contains_key(name) || size > MAX_HEADERS {
            return Err(Invalid::new(
                "headers",
                "at most 64 KiB, with each name once and without `order-key`",
            ));
        }
        table.insert(name.into(), AMQPValue::LongString(value.into()));
    }
    Ok(table)
}

/// Hides the URL, which has a password.
impl fmt::Debug for RabbitMq {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RabbitMq").field("exchange", &self.exchange).finish_non_exhaustive()
    }
}

/// Runs the job for each message, in the order of the queue, until the connection fails. Call it again then.
///
/// The key is `message_id`, and the input is the payload's JSON. **Give the queue a dead-letter exchange with a
/// queue of its own.** A message that a retry cannot help is rejected, and the broker drops it otherwise.
/// Give a quorum queue `x-delivery-limit: -1`, or it gives up a message after 20 redeliveries.
///
/// Several consumers of one queue keep the order only if the queue has `x-single-active-consumer`.
pub async fn consume<I, O>(url: &str, queue: &str, job: &Job<I, O>) -> Result<(), BoxError>
where
    I: Serialize + DeserializeOwned + Send + 'static,
    O: Serialize + DeserializeOwned + 'static,
{
    let (_connection, mut deliveries) = tokio::time::timeout(SUBSCRIBE_WITHIN, subscribe(url, queue))
        .await
        .map_err(|_| format!("the broker has not accepted the consumer within {SUBSCRIBE_WITHIN:?}"))??;
    while let Some(delivery) = deliveries.next().await.transpose()? {
        let id = delivery.properties.message_id().as_ref().map(|id| id.as_str());
        match run(job, id, &delivery.data).await {
            Ok(()) => delivery.ack(BasicAckOptions::default()).await?,
            Err(error) => {
                tracing::error!(queue, %error, "a message goes to the dead-letter exchange");
                delivery.reject(BasicRejectOptions { requeue: false }).await?
            }
        };
    }
    Err("the broker has cancelled the consumer".into())
}

async fn subscribe(url: &str, queue: &str) -> lapin::Result<(Connection, Consumer)> {
    let connection = Connection::connect(url, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    // A prefetched message would use up its `consumer_timeout` and its redeliveries without being tried.
    // The price is one round trip to the broker for each message.
    channel.basic_qos(1, Default::default()).await?;
    let deliveries =
        channel.basic_consume(queue.into(), "".into(), Default::default(), FieldTable::default()).await?;
    Ok((connection, deliveries))
}

/// Retries with the message in hand. A requeue would let later messages pass, and a closed channel would
/// count towards the delivery limit of a quorum queue.
async fn run<I, O>(job: &Job<I, O>, id: Option<&str>, payload: &[u8]) -> Result<(), JobError>
where
    I: Serialize + DeserializeOwned + Send + 'static,
    O: Serialize + DeserializeOwned + 'static,
{
    let invalid = |why: &str| JobError::Invalid(why.into());
    let id = id.ok_or_else(|| invalid("the message has no id, so a repeat could not be recognised"))?;
    let mut pause = Duration::from_secs(1);
    loop {
        // The error of serde would quote the payload.
        let input =
            serde_json::from_slice(payload).map_err(|_| invalid("the payload is not the job's input"))?;
        match job.run(id, input).await {
            Err(error @ JobError::Retry(_)) => tracing::warn!(%error, "a message is tried again"),
            ended => return ended.map(drop),
        }
        #[expect(clippy::disallowed_methods, reason = "a consumer pauses in real time")]
        tokio::time::sleep(pause).await;
        pause = LONGEST_PAUSE.min(2 * pause);
    }
}
