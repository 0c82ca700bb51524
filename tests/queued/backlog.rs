//! A relay beside a large backlog that it cannot take. What it does not read depends on time, so
//! `tests/engine/scheduler` checks that on a paused clock.

use std::time::Duration;

use idem::{
    outbox::{Message, OutboxStore, Relay},
    worker::Worker,
};

use super::{
    fill_outbox,
    shop::{Shop, patient, until},
};
use crate::bank::Receiver;

/// So many messages are read again only after a minute.
const BACKLOG: i64 = 120_000;

/// The receiver refuses the topic `invalid` for good, and the backlog has its order key.
async fn behind_a_dead_letter() -> (Shop, Relay, Receiver) {
    let (shop, receiver) = (Shop::open().await, Receiver::default());
    let relay = patient(Relay::new(shop.store.clone(), receiver.clone()).job(&shop.payout));
    shop.emit(Message::json("invalid", "").unwrap().ordered_by("held").unwrap()).await;
    assert_eq!(relay.pass().await.unwrap().dead, 1);
    fill_outbox(&shop.store, BACKLOG).await;
    shop.elapse(Duration::from_hours(1)).await;
    (shop, relay.every(Duration::from_millis(10)), receiver)
}

/// Each event and each job needs a poll of its own.
async fn keep_busy(shop: &Shop, receiver: &Receiver, rounds: std::ops::Range<i64>) {
    for round in rounds {
        let topic = format!("healthy.{round}");
        shop.emit(Message::json(&topic, "").unwrap().ordered_by("healthy").unwrap()).await;
        shop.queue(&topic, round).await;
        until(async || receiver.topics().contains(&topic) && shop.booked().await.contains(&round)).await;
    }
}

/// Like a transaction that has added its message before the backlog, and commits now.
async fn commit_late(shop: &Shop, message: Message) {
    let mut tx = shop.store.pool().begin().await.unwrap();
    let id = shop.store.outbox().add(&mut tx, message).await.unwrap();
    let earlier = "UPDATE idempotency_key_outbox SET due_at = (SELECT min(due_at) FROM idempotency_key_outbox WHERE topic = 'invalid')
        WHERE CAST(id AS text) = $1";
    sqlx::query(earlier).bind(id.to_string()).execute(&mut *tx).await.unwrap();
    tx.commit().await.unwrap();
}

#[tokio::test]
async fn polls_find_new_messages_beside_the_backlog_and_a_pass_finds_late_commits() {
    let (shop, relay, receiver) = behind_a_dead_letter().await;
    let worker = Worker::new(&shop.store).with(relay.clone()).spawn();
    keep_busy(&shop, &receiver, 0..5).await;
    commit_late(&shop, Message::json("late", "").unwrap()).await;
    commit_late(&shop, shop.payout.message("late", 99).unwrap()).await;
    keep_busy(&shop, &receiver, 5..10).await;
    worker.stop(Duration::from_mins(1)).await;

    relay.pass().await.unwrap();
    assert!(receiver.topics().contains(&"late".to_owned()));
    assert!(shop.booked().await.contains(&99));
}

#[tokio::test]
async fn a_relay_finds_the_followers_of_a_retried_letter() {
    let (shop, relay, receiver) = behind_a_dead_letter().await;
    let worker = Worker::new(&shop.store).with(relay).spawn();
    keep_busy(&shop, &receiver, 0..5).await;
    sqlx::query("UPDATE idempotency_key_outbox SET topic = 'mended' WHERE topic = 'invalid'")
        .execute(shop.store.pool())
        .await
        .unwrap();
    let letters = OutboxStore::dead_letters(&shop.store, 1).await.unwrap();
    OutboxStore::retry_dead_letters(&shop.store, &[letters[0].id]).await.unwrap();
    until(async || receiver.topics().iter().filter(|topic| *topic == "held").count() > 300).await;
    worker.stop(Duration::from_mins(1)).await;
    let first = receiver.topics().into_iter().find(|topic| topic == "mended" || topic == "held");
    assert_eq!(first.unwrap(), "mended");
}

#[tokio::test]
async fn the_followers_of_a_discarded_letter_hold_up_no_other_message() {
    let (shop, relay, receiver) = behind_a_dead_letter().await;
    let worker = Worker::new(&shop.store).with(relay.batch(5)).spawn();
    keep_busy(&shop, &receiver, 0..5).await;
    let letters = OutboxStore::dead_letters(&shop.store, 1).await.unwrap();
    OutboxStore::discard_dead_letters(&shop.store, &[letters[0].id]).await.unwrap();
    for _ in 0..10 {
        shop.emit(Message::json("held", "").unwrap().ordered_by("held").unwrap()).await;
    }
    keep_busy(&shop, &receiver, 5..7).await;
    worker.stop(Duration::from_mins(1)).await;
    assert_eq!(shop.booked().await, [0, 1, 2, 3, 4, 5, 6]);
}
