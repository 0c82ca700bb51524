//! The publisher and the consumer for RabbitMQ.

use std::{net::TcpListener, sync::Arc, time::Duration};

use idem::{Job, outbox::Message};
use lapin::{
    BasicProperties, Channel, Connection, ExchangeKind,
    options::{BasicGetOptions, ExchangeDeclareOptions, QueueDeclareOptions},
    types::{AMQPValue, FieldTable},
};
use stacks::brokers::rabbitmq;
use tokio::{
    sync::Notify,
    time::{sleep, timeout},
};

use super::{FOREIGN, HANGS_AFTER, MESSAGES, Shop, rabbit::Rabbit};
use crate::world::in_time;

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
    // The relay and the broker's dead-lettering both deliver at least once, and the second promises no order.
    let mut aside = std::collections::BTreeMap::new();
    let collect = async {
        shop.reach("parcels WHERE number = 7", 1).await;
        while aside.len() < 4 {
            match channel.basic_get("aside".into(), BasicGetOptions { no_ack: true }).await.unwrap() {
                Some(it) => {
                    drop(aside.insert(String::from_utf8_lossy(&it.delivery.data).into_owned(), it.delivery))
                }
                None => sleep(Duration::from_millis(20)).await,
            }
        }
    };
    tokio::select! {
        ended = rabbitmq::consume(&url, "ordered", &shop.job) => panic!("the channel is closed: {ended:?}"),
        ended = timeout(HANGS_AFTER, collect) => ended.unwrap(),
    }
    assert_eq!(shop.parcels().await, [0, 2, 5, 7]);
    assert_eq!(Vec::from_iter(aside.keys()), ["1", "3", "6", "four"]);
    let properties = &aside["1"].properties;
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
