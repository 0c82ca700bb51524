//! The publishers and consumers, with a real RabbitMQ and with librdkafka's mock of a Kafka cluster.

use std::{
    collections::HashMap,
    fs,
    net::TcpListener,
    os::unix::process::CommandExt as _,
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
    time::Duration,
};

use idem::{
    Engine, Job, JobError, Operation, Policy, PostgresStore,
    outbox::{Message, Publisher, Relay},
    worker::Worker,
};
use idem_test_support::{Database, Proxy, postgres};
use lapin::{
    BasicProperties, Channel, Connection, ExchangeKind,
    options::{BasicGetOptions, ExchangeDeclareOptions, QueueDeclareOptions},
    types::{AMQPValue, FieldTable},
};
use rdkafka::{
    ClientConfig, Message as _,
    message::{BorrowedMessage, Header, Headers as _, OwnedHeaders},
    mocking::MockCluster,
    producer::{FutureProducer, FutureRecord},
    types::{RDKafkaApiKey, RDKafkaRespErr},
};
use stacks::brokers::{kafka, rabbitmq};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};

use crate::world::in_time;

const HANGS_AFTER: Duration = Duration::from_mins(10);
const PUBLISHED: &str = "idempotency_key_outbox WHERE published_at IS NOT NULL";
const MESSAGES: i64 = 5000;
/// The ids and payloads of another producer: no id, no JSON, a repeat, and a repeated id with another input.
const FOREIGN: [(Option<&str>, &str); 6] = [
    (None, "3"),
    (Some("a"), "four"),
    (Some("b"), "5"),
    (Some("b"), "5"),
    (Some("b"), "6"),
    (Some("c"), "7"),
];

struct Shop {
    store: PostgresStore,
    engine: Engine,
    job: Job<i64, ()>,
    /// Between the job and the database.
    proxy: Proxy,
    _database: Database,
}

impl Shop {
    async fn new() -> Self {
        let database = postgres().database().await;
        let store = PostgresStore::connect(&database.url()).await.unwrap();
        store.migrate().await.unwrap();
        let parcels = "CREATE TABLE parcels (place serial, number bigint)";
        sqlx09::query(parcels).execute(store.pool()).await.unwrap();
        let proxy = Proxy::to(postgres().addr()).await;
        let rows = PostgresStore::connect(&proxy.url(&database)).await.unwrap();
        let engine = Engine::new(rows.clone());
        let runs = Arc::new(Mutex::new(HashMap::new()));
        let job = Job::new(&engine, "parcel", async move |op: Operation, number: i64| {
            let mut tx = rows.begin(op).await?;
            sqlx09::query("INSERT INTO parcels (number) VALUES ($1)").bind(number).execute(&mut *tx).await?;
            let run = *runs.lock().unwrap().entry(number).and_modify(|run| *run += 1).or_insert(1);
            if number % 1000 == 0 && run <= 2 {
                return Err("every thousandth parcel fails twice".into());
            }
            Ok(tx.finish(()).await?)
        });
        Self { store, engine, job, proxy, _database: database }
    }

    async fn add(&self, messages: impl IntoIterator<Item = Message> + Send) {
        let mut tx = self.store.pool().begin().await.unwrap();
        self.store.outbox().add_all(&mut tx, messages).await.unwrap();
        tx.commit().await.unwrap();
    }

    async fn count(&self, rows: &str) -> i64 {
        let sql = sqlx09::AssertSqlSafe(format!("SELECT count(*) FROM {rows}"));
        sqlx09::query_scalar(sql).fetch_one(self.store.pool()).await.unwrap()
    }

    /// Fails on a stall, and not on a slow machine.
    async fn reach(&self, rows: &str, count: i64) {
        let mut seen = 0;
        while seen < count {
            let more = async {
                loop {
                    sleep(Duration::from_millis(20)).await;
                    let now = self.count(rows).await;
                    if now > seen {
                        return now;
                    }
                }
            };
            let more = timeout(HANGS_AFTER, more).await;
            seen = more.unwrap_or_else(|_| panic!("stalled at {seen} of {count}: {rows}"));
        }
    }

    /// Returns how many were published, and how many became dead letters.
    async fn try_one(&self, publisher: impl Publisher, message: Message) -> (u64, u64) {
        self.add([message]).await;
        let report = Relay::new(self.store.clone(), publisher).pass().await.unwrap();
        sqlx09::query("DELETE FROM idempotency_key_outbox").execute(self.store.pool()).await.unwrap();
        (report.published, report.dead)
    }

    /// Publishes 0, whose job fails twice, then 1, whose key is cancelled, and 2. Returns the id of 1.
    async fn publish_and_cancel(&self, publisher: impl Publisher) -> String {
        let message = |n: i64| Message::json("ordered", &n)?.header("note", "ä")?.ordered_by("key");
        self.add((0..3).map(|n| message(n).unwrap())).await;
        let id = sqlx09::query_scalar("SELECT id::text FROM idempotency_key_outbox WHERE payload = '1'");
        let id: String = id.fetch_one(self.store.pool()).await.unwrap();
        let status = self.engine.cancel(&self.job.id(&id).unwrap(), &Policy::default()).await.unwrap();
        assert_eq!(status, idem::KeyStatus::Cancelled);
        let relay = Relay::new(self.store.clone(), publisher).every(Duration::from_millis(100));
        let worker = Worker::new(&self.store).with(relay).spawn();
        timeout(HANGS_AFTER, self.reach(PUBLISHED, 3)).await.unwrap();
        worker.stop(Duration::from_secs(5)).await;
        id
    }

    async fn parcels(&self) -> Vec<i64> {
        let numbers = sqlx09::query_scalar("SELECT number FROM parcels ORDER BY place");
        numbers.fetch_all(self.store.pool()).await.unwrap()
    }

    /// The broker fails twice while it gets messages. Each must have one effect, in the order of its key.
    async fn ship(&self, publisher: impl Publisher, consume: impl AsyncFn(), mut fail: impl AsyncFnMut()) {
        let message = |n: i64| Message::json("ordered", &n)?.ordered_by(format!("key {}", n % 50));
        self.add((0..MESSAGES).map(|n| message(n).unwrap())).await;
        let relay = Relay::new(self.store.clone(), publisher).every(Duration::from_millis(100));
        let worker = Worker::new(&self.store).with(relay).spawn();
        let consuming = async {
            loop {
                consume().await;
                sleep(Duration::from_millis(200)).await;
            }
        };
        let failing = async {
            for part in [1, 2] {
                self.reach(PUBLISHED, MESSAGES * part / 4).await;
                timeout(HANGS_AFTER, fail()).await.unwrap();
            }
            self.reach(PUBLISHED, MESSAGES).await;
            self.reach("parcels", MESSAGES).await;
        };
        tokio::select! { () = consuming => {}, () = failing => {} }
        worker.stop(Duration::from_secs(5)).await;
        let whole = "parcels p JOIN idempotency_key_outbox m ON m.payload = p.number::text::bytea
            JOIN idempotency_key k ON k.key = m.id::text";
        let early = "(SELECT number < lag(number) OVER (PARTITION BY number % 50 ORDER BY place) AS is_late FROM parcels) p WHERE is_late";
        let counts = [
            self.count("parcels").await,
            self.count(whole).await,
            self.count("(SELECT DISTINCT number FROM parcels) p").await,
        ];
        assert_eq!((counts, self.count(early).await), ([MESSAGES; 3], 0));
    }
}

/// A server with its data in a new folder, on free ports of the loopback interface.
struct Rabbit {
    processes: Option<Child>,
    folder: PathBuf,
    ports: [u16; 3],
}

impl Rabbit {
    async fn start() -> Self {
        let ports = [(); 3]
            .map(|()| TcpListener::bind("127.0.0.1:0").unwrap())
            .map(|it| it.local_addr().unwrap().port());
        let folder = std::env::temp_dir().join(format!("idem-rabbitmq-{}", ports[0]));
        fs::create_dir(&folder).unwrap();
        let mut rabbit = Self { processes: None, folder, ports };
        rabbit.restart().await;
        rabbit
    }

    fn url(&self) -> String {
        format!("amqp://guest:guest@127.0.0.1:{}/%2f", self.ports[0])
    }

    fn kill(&mut self) {
        if let Some(mut processes) = self.processes.take() {
            Command::new("sh").args(["-c", &format!("kill -KILL -{}", processes.id())]).status().unwrap();
            processes.wait().unwrap();
        }
    }

    async fn restart(&mut self) {
        self.kill();
        let [amqp, distribution, epmd] = self.ports.map(|port| port.to_string());
        let mut server = Command::new("sh");
        // Its own epmd, in the same group of processes, so that none is left.
        server.args(["-c", "epmd & exec rabbitmq-server"]).process_group(0);
        let root = std::env::var("IDEM_TEST_RABBITMQ").expect("run `tests/verification/run stacks`");
        server.env("PATH", format!("{root}/lib/rabbitmq/sbin:{root}/bin:/usr/bin:/bin"));
        server.env("HOME", &self.folder).envs([
            ("RABBITMQ_MNESIA_BASE", self.folder.join("data")),
            ("RABBITMQ_LOG_BASE", self.folder.join("log")),
            ("RABBITMQ_ENABLED_PLUGINS_FILE", self.folder.join("plugins")),
        ]);
        server.envs([
            ("RABBITMQ_NODENAME", "idem@localhost"),
            ("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1"),
            ("RABBITMQ_NODE_PORT", &amqp),
            ("RABBITMQ_DIST_PORT", &distribution),
            (
                "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
                "-kernel inet_dist_use_interface {127,0,0,1} -start_epmd false",
            ),
            // One minute in place of 30, so that a test can exceed it.
            ("RABBITMQ_SERVER_START_ARGS", "-rabbit consumer_timeout 60000 channel_tick_interval 1000"),
            ("ERL_EPMD_ADDRESS", "127.0.0.1"),
            ("ERL_EPMD_PORT", &epmd),
        ]);
        let processes = self.processes.insert(server.stdout(Stdio::null()).spawn().unwrap());
        let url = format!("amqp://guest:guest@127.0.0.1:{amqp}/%2f");
        let connect = || timeout(Duration::from_secs(10), Connection::connect(&url, Default::default()));
        let began = Instant::now();
        while !matches!(connect().await, Ok(Ok(_))) {
            assert!(began.elapsed() < HANGS_AFTER, "RabbitMQ does not answer");
            assert_eq!(processes.try_wait().unwrap(), None, "RabbitMQ has ended");
            sleep(Duration::from_millis(200)).await;
        }
    }
}

impl Drop for Rabbit {
    fn drop(&mut self) {
        self.kill();
        drop(fs::remove_dir_all(&self.folder));
    }
}

/// Declares the exchange `shop`, with a queue for each topic. Dead letters go to `aside`.
/// `ordered` is the quorum queue of the README, and `limited` keeps the default delivery limit.
async fn declare(connection: &Connection) -> Channel {
    let channel = connection.create_channel().await.unwrap();
    let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
    channel
        .exchange_declare("shop".into(), ExchangeKind::Direct, durable, FieldTable::default())
        .await
        .unwrap();
    let (mut limited, mut full) = (FieldTable::default(), FieldTable::default());
    for (name, value) in [
        ("x-queue-type", "quorum"),
        ("x-dead-letter-exchange", "shop"),
        ("x-dead-letter-routing-key", "aside"),
        ("x-dead-letter-strategy", "at-least-once"),
        ("x-overflow", "reject-publish"),
    ] {
        limited.insert(name.into(), AMQPValue::LongString(value.into()));
    }
    let mut ordered = limited.clone();
    ordered.insert("x-delivery-limit".into(), AMQPValue::LongInt(-1));
    full.insert("x-max-length".into(), AMQPValue::LongInt(0));
    full.insert("x-overflow".into(), AMQPValue::LongString("reject-publish".into()));
    let aside = FieldTable::default();
    for (name, arguments) in [("ordered", ordered), ("limited", limited), ("aside", aside), ("full", full)] {
        let durable = QueueDeclareOptions { durable: true, ..Default::default() };
        channel.queue_declare(name.into(), durable, arguments).await.unwrap();
        channel
            .queue_bind(name.into(), "shop".into(), name.into(), Default::default(), FieldTable::default())
            .await
            .unwrap();
    }
    channel
}

#[tokio::test(flavor = "multi_thread")]
async fn rabbitmq_keeps_what_is_not_done_as_a_dead_letter() {
    let (shop, rabbit) = (Shop::new().await, Rabbit::start().await);
    let url = rabbit.url();
    let connection = Connection::connect(&url, Default::default()).await.unwrap();
    let channel = declare(&connection).await;
    let cancelled = shop.publish_and_cancel(rabbitmq::RabbitMq::new(&url, "shop")).await;
    for (id, payload) in FOREIGN {
        let none = BasicProperties::default();
        let properties = id.into_iter().fold(none, |it, id| it.with_message_id(id.into()));
        let (options, payload) = (Default::default(), payload.as_bytes());
        channel.basic_publish("shop".into(), "ordered".into(), options, payload, properties).await.unwrap();
    }
    let mut aside = Vec::new();
    let collect = async {
        shop.reach("parcels WHERE number = 7", 1).await;
        while aside.len() < 4 {
            match channel.basic_get("aside".into(), BasicGetOptions { no_ack: true }).await.unwrap() {
                Some(message) => aside.push(message.delivery),
                None => sleep(Duration::from_millis(20)).await,
            }
        }
    };
    tokio::select! {
        ended = rabbitmq::consume(&url, "ordered", &shop.job) => panic!("the channel is closed: {ended:?}"),
        ended = timeout(HANGS_AFTER, collect) => ended.unwrap(),
    }
    assert_eq!(shop.parcels().await, [0, 2, 5, 7]);
    let payloads: Vec<_> = aside.iter().map(|it| String::from_utf8_lossy(&it.data)).collect();
    assert_eq!(payloads, ["1", "3", "four", "6"]);
    let properties = &aside[0].properties;
    assert_eq!(properties.message_id().as_ref().unwrap().as_str(), cancelled);
    for (name, value) in [(rabbitmq::ORDER_KEY, "key"), ("note", "ä")] {
        assert_eq!(properties.headers().as_ref().unwrap().inner()[name], AMQPValue::LongString(value.into()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_has_one_effect_through_a_rabbitmq_that_is_killed_twice() {
    let (shop, mut rabbit) = (Shop::new().await, Rabbit::start().await);
    let url = rabbit.url();
    let connection = Connection::connect(&url, Default::default()).await.unwrap();
    declare(&connection).await;
    let (publisher, message) =
        (|exchange| rabbitmq::RabbitMq::new(&url, exchange), |topic| Message::json(topic, &0).unwrap());
    for (exchange, topic) in [("shop", "unbound"), ("shop", "full"), ("missing", "ordered")] {
        assert_eq!(shop.try_one(publisher(exchange), message(topic)).await, (0, 0), "{exchange} {topic}");
    }
    let twice = message("ordered").header("a", "1").unwrap().header("a", "2").unwrap();
    assert_eq!(shop.try_one(publisher("shop"), twice).await, (0, 1));

    let consume = async || drop(rabbitmq::consume(&url, "ordered", &shop.job).await);
    let fail = async || {
        let left = shop.count("idempotency_key_outbox WHERE published_at IS NULL").await;
        assert!(left > 0, "the kill comes too late");
        rabbit.restart().await;
    };
    shop.ship(publisher("shop"), consume, fail).await;
}

/// Publishes the payloads in their order, each with itself as its id.
async fn fill(channel: &Channel, queue: &str, payloads: impl Iterator<Item = String>) {
    for payload in payloads {
        let properties = BasicProperties::default().with_message_id(payload.as_str().into());
        let (options, payload) = (Default::default(), payload.as_bytes());
        channel.basic_publish("shop".into(), queue.into(), options, payload, properties).await.unwrap();
    }
}

/// Waits for a dead letter, and returns its payload.
async fn dead_letter(channel: &Channel) -> Vec<u8> {
    loop {
        match channel.basic_get("aside".into(), BasicGetOptions { no_ack: true }).await.unwrap() {
            Some(message) => return message.delivery.data,
            None => sleep(Duration::from_millis(20)).await,
        }
    }
}

async fn inspect(channel: &Channel, queue: &str) -> lapin::Queue {
    let passive = QueueDeclareOptions { passive: true, ..Default::default() };
    channel.queue_declare(queue.into(), passive, FieldTable::default()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_queue_loses_nothing_while_the_database_is_down_for_two_minutes() {
    const REFUSED: i64 = 100;
    let (shop, rabbit) = (Shop::new().await, Rabbit::start().await);
    let url = rabbit.url();
    let connection = Connection::connect(&url, Default::default()).await.unwrap();
    let channel = declare(&connection).await;
    assert_eq!(shop.job.cancel(REFUSED.to_string()).await.unwrap(), idem::KeyStatus::Cancelled);
    fill(&channel, "limited", (0..MESSAGES).map(|n| n.to_string())).await;
    let mut ends = 0;
    let consuming = async {
        loop {
            println!("{:?}", rabbitmq::consume(&url, "limited", &shop.job).await);
            ends += 1;
            sleep(Duration::from_millis(200)).await;
        }
    };
    let failing = async {
        shop.reach("parcels", MESSAGES / 4).await;
        shop.proxy.refuse(true);
        shop.proxy.cut_all();
        sleep(Duration::from_mins(2)).await;
        shop.proxy.refuse(false);
        shop.reach("parcels", MESSAGES - 1).await;
        shop.reach(&format!("parcels WHERE number = {}", MESSAGES - 1), 1).await;
        let letter = timeout(HANGS_AFTER, dead_letter(&channel)).await.unwrap();
        assert_eq!(letter, REFUSED.to_string().as_bytes());
    };
    tokio::select! { () = consuming => {}, () = failing => {} }
    assert!(ends > 0, "the outage has not exceeded the broker's `consumer_timeout`");
    assert_eq!(shop.parcels().await, Vec::from_iter((0..MESSAGES).filter(|n| *n != REFUSED)));
    assert_eq!(inspect(&channel, "aside").await.message_count(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_keeps_dying_uses_up_the_deliveries_of_only_one_message() {
    let rabbit = Rabbit::start().await;
    let url = rabbit.url();
    let connection = Connection::connect(&url, Default::default()).await.unwrap();
    let channel = declare(&connection).await;
    for (queue, first) in [("ordered", 0), ("limited", 1)] {
        let shop = Shop::new().await;
        fill(&channel, queue, (0..150).map(|n| n.to_string())).await;
        // The default limit allows 20 redeliveries.
        for life in 0..21 {
            let began = Arc::new(Notify::new());
            let begin = Arc::clone(&began);
            let job = Job::<i64, ()>::new(&shop.engine, &format!("life {life}"), async move |_, _| {
                begin.notify_one();
                Err("it is refused".into())
            });
            tokio::select! {
                ended = rabbitmq::consume(&url, queue, &job) => panic!("it has stopped: {ended:?}"),
                ended = timeout(HANGS_AFTER, began.notified()) => ended.unwrap(),
            }
            let gone = async {
                while inspect(&channel, queue).await.consumer_count() > 0 {
                    sleep(Duration::from_millis(20)).await;
                }
            };
            timeout(HANGS_AFTER, gone).await.unwrap();
        }
        tokio::select! {
            ended = rabbitmq::consume(&url, queue, &shop.job) => panic!("it has stopped: {ended:?}"),
            ended = timeout(HANGS_AFTER, shop.reach("parcels WHERE number = 149", 1)) => ended.unwrap(),
        }
        assert_eq!(shop.parcels().await, Vec::from_iter(first..150), "{queue}");
    }
    assert_eq!(timeout(HANGS_AFTER, dead_letter(&channel)).await.unwrap(), b"0");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_gives_up_on_a_rabbitmq_that_never_greets() {
    let (shop, silent) = (Shop::new().await, TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("amqp://{}", silent.local_addr().unwrap());
    let error = in_time(rabbitmq::consume(&url, "ordered", &shop.job)).await.unwrap_err();
    assert_eq!(error.to_string(), "the broker has not accepted the consumer within 10s");
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_publishes_again_after_a_fatal_error() {
    let (shop, cluster) = (Shop::new().await, MockCluster::new(1).unwrap());
    cluster.create_topic("ordered", 1, 1).unwrap();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap_servers());
    let relay = Relay::new(shop.store.clone(), kafka::Kafka::new(config).unwrap());
    let message = |n: i64| Message::json("ordered", &n).unwrap();
    let fatal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER;
    cluster.request_errors(RDKafkaApiKey::Produce, &[fatal]);
    shop.add([message(0)]).await;
    assert_eq!(relay.pass().await.unwrap().published, 0);

    shop.add((1..40).map(message)).await;
    let worker = Worker::new(&shop.store).with(relay.every(Duration::from_millis(100))).spawn();
    in_time(shop.reach(PUBLISHED, 40)).await;
    worker.stop(Duration::from_secs(5)).await;
}

const GROUP: (&str, &str) = ("shipping", "ordered");

/// The group soon notices that a consumer has gone.
fn quick(config: &ClientConfig) -> ClientConfig {
    config.clone().set("session.timeout.ms", "6000").set("heartbeat.interval.ms", "500").clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_skips_what_is_not_done_only_after_it_is_set_aside() {
    let (shop, cluster) = (Shop::new().await, MockCluster::new(1).unwrap());
    cluster.create_topic("ordered", 1, 1).unwrap();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap_servers());
    let cancelled = shop.publish_and_cancel(kafka::Kafka::new(config.clone()).unwrap()).await;
    let producer: FutureProducer = config.create().unwrap();
    for (value, payload) in FOREIGN {
        let mut record = FutureRecord::<str, _>::to("ordered").payload(payload);
        record.headers = value.map(|_| OwnedHeaders::new().insert(Header { key: kafka::ID, value }));
        producer.send(record, Duration::ZERO).await.unwrap();
    }

    let stop = async |_: &BorrowedMessage<'_>, error: JobError| Err(error.into());
    let stopped = timeout(HANGS_AFTER, kafka::consume(quick(&config), GROUP, &shop.job, stop)).await;
    let error = stopped.unwrap().unwrap_err();
    assert!(matches!(error.downcast_ref(), Some(JobError::Cancelled)), "{error}");
    assert_eq!(shop.parcels().await, [0]);

    // The next consumer gets the cancelled record again.
    let aside = Mutex::new(Vec::new());
    let keep = async |record: &BorrowedMessage<'_>, _: JobError| {
        aside.lock().unwrap().push(record.detach());
        Ok(())
    };
    tokio::select! {
        ended = kafka::consume(quick(&config), GROUP, &shop.job, keep) => panic!("it has stopped: {ended:?}"),
        ended = timeout(HANGS_AFTER, shop.reach("parcels WHERE number = 7", 1)) => ended.unwrap(),
    }
    assert_eq!(shop.parcels().await, [0, 2, 5, 7]);
    let aside = aside.into_inner().unwrap();
    let payloads: Vec<_> = aside.iter().map(|it| String::from_utf8_lossy(it.payload().unwrap())).collect();
    assert_eq!(payloads, ["1", "3", "four", "6"]);
    assert_eq!(aside[0].key().unwrap(), b"key");
    for (name, value) in [(kafka::ID, cancelled.as_str()), ("note", "ä")] {
        let header = aside[0].headers().unwrap().iter().find(|it| it.key == name).unwrap();
        assert_eq!(header.value.unwrap(), value.as_bytes());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_message_has_one_effect_through_a_mock_of_kafka_that_fails_twice() {
    let (shop, cluster) = (Shop::new().await, MockCluster::new(3).unwrap());
    cluster.create_topic("ordered", 4, 3).unwrap();
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", cluster.bootstrap_servers());
    let publisher = || kafka::Kafka::new(config.clone()).unwrap();
    cluster.topic_error("missing", RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART).unwrap();
    assert_eq!(shop.try_one(publisher(), Message::json("missing", &0).unwrap()).await, (0, 0));
    cluster.request_errors(
        RDKafkaApiKey::Produce,
        &[RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED],
    );
    assert_eq!(shop.try_one(publisher(), Message::json("ordered", &0).unwrap()).await, (0, 0));
    let large = Message::new("ordered", "text/plain", vec![0; 1 << 20]).unwrap();
    assert_eq!(shop.try_one(publisher(), large).await, (0, 1));

    let set_aside = async |_: &BorrowedMessage<'_>, error: JobError| panic!("{error}");
    let consume = async || drop(kafka::consume(quick(&config), GROUP, &shop.job, set_aside).await);
    let fail = async || {
        cluster.broker_down(-1).unwrap();
        // Longer than the producer waits for a record.
        sleep(Duration::from_secs(9)).await;
        cluster.broker_up(-1).unwrap();
    };
    shop.ship(publisher(), consume, fail).await;
}
