//! What a relay holds while it publishes, what wakes it up, and which messages it keeps.

use std::time::Duration;

use idem_core::{
    admin::Admin as _,
    outbox::{MemoryPublisher, OutboxStore as _, Relay},
    worker::Worker,
};
use idem_postgres::PostgresStore;
use tokio::time::timeout;

use super::{Broker, HOUR, message, publishing};
use crate::rig::{Rig, patient, pool};

const SOON: Duration = Duration::from_secs(30);

#[tokio::test]
async fn no_transaction_is_open_while_it_publishes() {
    let rig = Rig::new().await;
    rig.add(vec![message("x")]).await;
    let broker = Broker::closed();
    let pass = publishing(rig.relay(&broker), &broker).await;
    let open =
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()
        AND (xact_start IS NOT NULL OR backend_xmin IS NOT NULL)";
    assert_eq!(rig.count(open).await, 0);
    let locks = "SELECT count(*) FROM pg_locks WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
        AND pid <> pg_backend_pid()";
    assert_eq!(rig.count(locks).await, 0);
    broker.open();
    assert_eq!(pass.await.unwrap().published, 1);
}

#[tokio::test]
async fn a_lost_listener_delays_and_loses_nothing() {
    let rig = Rig::new().await;
    let (publisher, mut received) = MemoryPublisher::bounded(10);
    let relay = Relay::new(rig.store.clone(), publisher).listening().every(Duration::from_millis(20));
    let running = Worker::new(&rig.store).with(relay).spawn();
    let listeners =
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'";
    timeout(SOON, async { while rig.count(listeners).await == 0 {} }).await.expect("the relay listens");
    rig.sql(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
         WHERE datname = current_database() AND query LIKE 'LISTEN%'",
    )
    .await;
    let ids = rig.add(vec![message("x")]).await;
    let message = timeout(SOON, received.recv()).await.expect("it polls").expect("a message");
    assert_eq!(message.id(), ids[0]);
    running.stop(Duration::ZERO).await;
}

#[tokio::test]
async fn a_notification_ends_the_pause() {
    let rig = Rig::new().await;
    let (publisher, mut received) = MemoryPublisher::bounded(10);
    let relay = Relay::new(rig.store.clone(), publisher).listening().every(Duration::from_hours(1));
    let running = Worker::new(&rig.store).with(relay).spawn();
    let listeners =
        "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND query LIKE 'LISTEN%'
         AND state = 'idle'";
    timeout(SOON, async { while rig.count(listeners).await == 0 {} }).await.expect("the relay listens");
    rig.add(vec![message("x")]).await;
    rig.sql("NOTIFY idempotency_key_outbox").await;
    timeout(SOON, received.recv()).await.expect("it was woken").expect("a message");
    running.stop(Duration::ZERO).await;
}

#[tokio::test]
async fn a_listener_does_not_take_the_only_connection() {
    let rig = Rig::new().await;
    let (publisher, mut received) = MemoryPublisher::bounded(10);
    let store = PostgresStore::with(pool(&rig.database, 1), patient()).await.expect("a store");
    let relay = Relay::new(store, publisher).listening().every(Duration::from_millis(500));
    let running = Worker::new(&rig.store).with(relay).spawn();
    for _ in 0..2 {
        rig.add(vec![message("x")]).await;
        timeout(SOON, received.recv()).await.expect("it is published").expect("a message");
    }
    running.stop(Duration::ZERO).await;
}

#[tokio::test]
async fn only_what_is_published_and_old_enough_is_swept() {
    let rig = Rig::new().await;
    let broker = Broker::that(|it| match &it.payload()[..] {
        b"poison" => Err("refused".into()),
        _ => Ok(()),
    });
    rig.add(vec![message("a"), message("b"), message("poison")]).await;
    let relay = rig.relay(&broker).max_tries(1).keep(Duration::from_mins(90));
    relay.pass().await.unwrap();
    rig.elapse(HOUR).await;
    rig.add(vec![message("waits")]).await;
    assert_eq!(rig.store.sweep(100).await.unwrap(), 0, "the retention of 90 minutes is not over");
    rig.elapse(HOUR).await;
    assert_eq!(rig.store.sweep(1).await.unwrap(), 1);
    assert_eq!(rig.store.sweep(100).await.unwrap(), 1);
    let depth = rig.store.outbox_depth().await.unwrap();
    assert_eq!((depth.waiting, depth.dead), (1, 1));

    let relay = relay.keep(Duration::ZERO);
    assert_eq!(relay.pass().await.unwrap().published, 1);
    assert_eq!(rig.count("SELECT count(*) FROM idempotency_key_outbox").await, 1, "the dead letter is kept");
}

#[tokio::test]
async fn the_depth_and_the_age_of_the_oldest_are_reported() {
    let rig = Rig::new().await;
    let depth = rig.store.outbox_depth().await.unwrap();
    assert_eq!((depth.waiting, depth.dead, depth.oldest), (0, 0, Duration::ZERO));
    rig.add(vec![message("old")]).await;
    rig.elapse(HOUR).await;
    rig.add(vec![message("new"), message("new")]).await;
    let depth = rig.store.outbox_depth().await.unwrap();
    assert_eq!(depth.waiting, 3);
    assert!((3600..4000).contains(&depth.oldest.as_secs()), "{depth:?}");
    rig.relay(&Broker::new()).pass().await.unwrap();
    let depth = rig.store.outbox_depth().await.unwrap();
    assert_eq!((depth.waiting, depth.oldest), (0, Duration::ZERO));
}
