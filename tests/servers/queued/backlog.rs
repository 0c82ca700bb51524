//! A relay beside a large backlog that it cannot take. What it does not read depends on time, so
//! `tests/engine/scheduler` checks that on a paused clock.

use std::time::Duration;

use idem::{
    outbox::{Message, OutboxStore, Relay},
    worker::Worker,
};
use idem_test_kit::name_of;
use idem_test_kit::{Dialect, Execute as _, TestStore, on_both};

use crate::{
    fakes::Receiver,
    shop::{Shop, patient, until},
};

on_both! {
    polls_find_new_messages_beside_the_backlog_and_a_pass_finds_late_commits
    a_relay_finds_the_followers_of_a_retried_letter
    the_followers_of_a_discarded_letter_hold_up_no_other_message
}

/// So many messages are read again only after a minute.
const BACKLOG: i64 = 120_000;

/// The statement that adds `$1` messages with the order key `held`.
fn fill_outbox(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Sqlite => {
            "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < $1)
            INSERT INTO idempotency_key_outbox (id, topic, order_key, content_type, headers, payload, created_at, due_at)
            SELECT printf('00000000-0000-4000-8000-%012d', n), 'held', 'held', 'a/b', x'01', x'', now, now
            FROM numbers, (SELECT max(due_at) + 1 AS now FROM idempotency_key_outbox)"
        }
        Dialect::Postgres => {
            "INSERT INTO idempotency_key_outbox (id, seq, topic, order_key, content_type, headers, payload, created_at, due_at)
            SELECT gen_random_uuid(), 5e15 + n, 'held', 'held', 'a/b', '\\x01', '', now(), now() FROM generate_series(1, $1) n"
        }
    }
}

/// The receiver refuses the topic `invalid` for good, and the backlog has its order key.
async fn behind_a_dead_letter<S: TestStore>() -> (Shop<S>, Relay, Receiver) {
    let (shop, receiver) = (Shop::<S>::open().await, Receiver::default());
    let relay = patient(Relay::new(shop.store.clone(), receiver.clone()).job(&shop.payout));
    shop.emit(Message::json("invalid", "").unwrap().ordered_by("held").unwrap()).await;
    assert_eq!(relay.pass().await.unwrap().dead, 1);
    shop.store.execute_with(fill_outbox(S::DIALECT), BACKLOG).await;
    shop.elapse(Duration::from_hours(1)).await;
    (shop, relay.every(Duration::from_millis(10)), receiver)
}

/// Each event and each job needs a poll of its own.
async fn keep_busy(shop: &Shop<impl TestStore>, receiver: &Receiver, rounds: std::ops::Range<i64>) {
    for round in rounds {
        let topic = format!("healthy.{round}");
        shop.emit(Message::json(&topic, "").unwrap().ordered_by("healthy").unwrap()).await;
        shop.queue(&topic, round).await;
        until(async || receiver.topics().contains(&topic) && shop.booked().await.contains(&round)).await;
    }
}

/// Like a transaction that has added its message before the backlog, and commits now.
async fn commit_late(shop: &Shop<impl TestStore>, message: Message) {
    let mut tx = shop.store.pool().begin().await.unwrap();
    let id = shop.store.add(&mut tx, message).await;
    let earlier = "UPDATE idempotency_key_outbox SET due_at = (SELECT min(due_at) FROM idempotency_key_outbox WHERE topic = 'invalid')
        WHERE CAST(id AS text) = $1";
    tx.execute_with(earlier, id.to_string()).await.unwrap();
    tx.commit().await.unwrap();
}

async fn polls_find_new_messages_beside_the_backlog_and_a_pass_finds_late_commits<S: TestStore>() {
    let (shop, relay, receiver) = behind_a_dead_letter::<S>().await;
    let worker = Worker::new(&shop.store).with(relay.clone()).spawn();
    keep_busy(&shop, &receiver, 0..5).await;
    commit_late(&shop, Message::json("late", "").unwrap()).await;
    commit_late(&shop, name_of(&shop.payout).message("late", 99).unwrap()).await;
    keep_busy(&shop, &receiver, 5..10).await;
    worker.stop(Duration::from_mins(1)).await;

    relay.pass().await.unwrap();
    assert!(receiver.topics().contains(&"late".to_owned()));
    assert!(shop.booked().await.contains(&99));
}

async fn a_relay_finds_the_followers_of_a_retried_letter<S: TestStore>() {
    let (shop, relay, receiver) = behind_a_dead_letter::<S>().await;
    let worker = Worker::new(&shop.store).with(relay).spawn();
    keep_busy(&shop, &receiver, 0..5).await;
    shop.store.execute("UPDATE idempotency_key_outbox SET topic = 'mended' WHERE topic = 'invalid'").await;
    let letters = OutboxStore::dead_letters(&shop.store, 1).await.unwrap();
    OutboxStore::retry_dead_letters(&shop.store, &[letters[0].id]).await.unwrap();
    until(async || receiver.topics().iter().filter(|topic| *topic == "held").count() > 300).await;
    worker.stop(Duration::from_mins(1)).await;
    let first = receiver.topics().into_iter().find(|topic| topic == "mended" || topic == "held");
    assert_eq!(first.unwrap(), "mended");
}

async fn the_followers_of_a_discarded_letter_hold_up_no_other_message<S: TestStore>() {
    let (shop, relay, receiver) = behind_a_dead_letter::<S>().await;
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
