//! The publisher and the consumer for Kafka.

use std::{sync::Mutex, time::Duration};

use idem::{
    JobError,
    outbox::{Message, Relay},
    worker::Worker,
};
use rdkafka::{
    ClientConfig, Message as _,
    message::{BorrowedMessage, Header, Headers as _, OwnedHeaders},
    mocking::MockCluster,
    producer::{FutureProducer, FutureRecord},
    types::{RDKafkaApiKey, RDKafkaRespErr},
};
use stacks::brokers::kafka;
use tokio::time::{sleep, timeout};

use super::{FOREIGN, HANGS_AFTER, PUBLISHED, Shop};
use crate::world::in_time;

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
