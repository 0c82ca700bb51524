//! Publishes to Kafka with rdkafka, and consumes from it with a job.

use std::{fmt, sync::Mutex, time::Duration};

use async_trait::async_trait;
use idem::{
    BoxError, Job, JobError,
    error::Invalid,
    outbox::{Outgoing, Publisher},
};
use rdkafka::{
    ClientConfig, Message as _,
    consumer::{Consumer as _, StreamConsumer},
    error::{KafkaError, RDKafkaErrorCode},
    message::{BorrowedMessage, Header, Headers as _, OwnedHeaders},
    producer::{FutureProducer, FutureRecord, Producer as _},
};
use serde::{Serialize, de::DeserializeOwned};

/// The header that has the id, as with Debezium's outbox router.
pub const ID: &str = "id";
/// The pause after a failure doubles up to this time, which lets the worker reconcile the job's call in between.
const LONGEST_PAUSE: Duration = Duration::from_mins(2);

/// Publishes to the topic of each message, with its order key as the record's key.
///
/// A message counts as published once all replicas in sync have it. Create the topics first.
pub struct Kafka {
    config: ClientConfig,
    producer: Mutex<FutureProducer>,
}

impl Kafka {
    /// `config` has your brokers and credentials. The settings that the relay needs replace yours.
    pub fn new(mut config: ClientConfig) -> Result<Self, KafkaError> {
        config
            .set("enable.idempotence", "true")
            .set("acks", "all")
            // Java clients give a key the same partition.
            .set("partitioner", "murmur2_random")
            // Below the 10 s of `Relay::within`, or a record that the relay has given up could arrive much later.
            .set("message.timeout.ms", "8000")
            .set("allow.auto.create.topics", "false");
        Ok(Self { producer: Mutex::new(config.create()?), config })
    }

    /// After a fatal error, an idempotent producer refuses every record, so a new one takes its place.
    fn producer(&self) -> Result<FutureProducer, KafkaError> {
        let mut producer = self.producer.lock().unwrap();
        if let Some((code, _)) = producer.client().fatal_error() {
            tracing::warn!(%code, "the Kafka producer is replaced after a fatal error");
            *producer = self.config.create()?;
        }
        Ok(producer.clone())
    }
}

#[async_trait]
impl Publisher for Kafka {
    async fn publish(&self, message: &Outgoing) -> Result<(), BoxError> {
        if message.headers().iter().any(|(name, _)| name == ID || name == "content-type") {
            return Err(Invalid::new("header name", "neither `id` nor `content-type`").into());
        }
        let id = message.id().to_string();
        let own = [(ID, id.as_bytes()), ("content-type", message.content_type().as_bytes())];
        let lines = own.into_iter().chain(message.headers().iter().map(|(name, value)| (&**name, &**value)));
        let headers = lines
            .fold(OwnedHeaders::new(), |all, (key, value)| all.insert(Header { key, value: Some(value) }));
        let mut record = FutureRecord::to(message.topic()).payload(&**message.payload()).headers(headers);
        record.key = message.order_key();
        let Err((error, _)) = self.producer()?.send(record, Duration::ZERO).await else { return Ok(()) };
        Err(match error.rdkafka_error_code() {
            Some(RDKafkaErrorCode::MessageSizeTooLarge) => {
                Invalid::new("message", "within message.max.bytes").seen(message.payload().len()).into()
            }
            Some(RDKafkaErrorCode::InvalidTopic) => Invalid::new("topic", "a name that Kafka allows").into(),
            _ => error.into(),
        })
    }
}

impl fmt::Debug for Kafka {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kafka").finish_non_exhaustive()
    }
}

/// Runs the job for each record, in the order of its partition, until something fails. Call it again then.
///
/// The key is the header `id`, and the input is the payload's JSON. `set_aside` gets a record that a retry cannot
/// help, perhaps more than once. It returns `Ok` only **after it has stored the record**, which is then skipped.
/// If it returns an error, so does this function, and the next call begins with that record.
pub async fn consume<I, O>(
    mut config: ClientConfig,
    (group, topic): (&str, &str),
    job: &Job<I, O>,
    set_aside: impl AsyncFn(&BorrowedMessage<'_>, JobError) -> Result<(), BoxError>,
) -> Result<(), BoxError>
where
    I: Serialize + DeserializeOwned + Send + 'static,
    O: Serialize + DeserializeOwned + 'static,
{
    // By default the offset of a record is stored before the record is handled.
    config
        .set("group.id", group)
        .set("enable.auto.offset.store", "false")
        .set("auto.offset.reset", "earliest");
    let consumer: StreamConsumer = config.create()?;
    consumer.subscribe(&[topic])?;
    loop {
        let record = consumer.recv().await?;
        let id = record.headers().and_then(|headers| headers.iter().find(|header| header.key == ID)?.value);
        let id = id.and_then(|id| str::from_utf8(id).ok());
        if let Err(error) = run(job, id, record.payload().unwrap_or_default()).await {
            set_aside(&record, error).await?;
        }
        consumer.store_offset_from_message(&record)?;
    }
}

/// Retries with the record in hand, so that no later one passes it.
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
