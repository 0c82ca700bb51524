//! Messages with the same order key.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    sync::atomic::{AtomicUsize, Ordering},
};

use idem_core::outbox::Relay;

use super::{Broker, HOUR, message, ordered, publishing, text};
use crate::{races::together, rig::Rig};

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_order_of_a_key_is_kept_by_several_relays_that_fail_at_random() {
    const KEYS: usize = 12;
    const EACH: usize = 15;
    const RELAYS: usize = 4;
    let rig = Rig::new().await;
    let all = (0..KEYS * EACH).map(|n| ordered(&format!("key {}", n % KEYS), &n.to_string()));
    rig.add(all.collect()).await;
    let (dice, calls) = (RandomState::new(), AtomicUsize::new(0));
    let broker = Broker::that(move |_| {
        let call = calls.fetch_add(1, Ordering::Relaxed);
        if dice.hash_one(call).is_multiple_of(3) { Err("bad luck".into()) } else { Ok(()) }
    });
    let stores = rig.others(RELAYS, 1).await;
    let (mut rounds, mut failed) = (0, 0);
    while rig.published().await < i64::try_from(KEYS * EACH).unwrap() {
        rounds += 1;
        assert!(rounds < 500, "the messages are never all published");
        // Only the pauses end here, and no lease. So each message is acknowledged once, and the log shows the order.
        rig.sql("UPDATE idempotency_key_outbox SET due_at = created_at WHERE token IS NULL AND published_at IS NULL")
            .await;
        let relays = together(RELAYS, |number| {
            let relay = Relay::new(stores[number].clone(), broker.clone()).batch(7).max_tries(1000);
            async move { relay.pass().await.unwrap().failed }
        });
        failed += relays.await.into_iter().sum::<u64>();
    }
    let mut by_key: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for message in broker.log() {
        by_key
            .entry(message.order_key().unwrap().to_owned())
            .or_default()
            .push(text(&message).parse().unwrap());
    }
    println!("{KEYS} keys of {EACH}, {RELAYS} relays, {failed} failures in {rounds} rounds");
    assert!(failed > 0);
    assert!(by_key.values().all(|seen| seen.len() == EACH && seen.is_sorted()), "{by_key:?}");
}

#[tokio::test]
async fn the_order_of_a_key_is_kept_if_the_clock_of_the_server_goes_back() {
    let rig = Rig::new().await;
    rig.add(vec![ordered("k", "1"), ordered("k", "2")]).await;
    // The server before the failover was ahead by a minute.
    rig.sql("UPDATE idempotency_key_outbox SET seq = seq + 60000000").await;
    rig.add(vec![ordered("k", "3"), ordered("k", "4"), message("beside")]).await;
    let broker = Broker::new();
    assert_eq!(rig.relay(&broker).concurrency(1).pass().await.unwrap().published, 5);
    let of_key: Vec<_> = broker.log().into_iter().filter(|it| it.order_key().is_some()).collect();
    assert_eq!(of_key.iter().map(text).collect::<Vec<_>>(), ["1", "2", "3", "4"]);
}

#[tokio::test]
async fn messages_with_the_same_number_do_not_stop_their_key() {
    let rig = Rig::new().await;
    rig.add((0..9).map(|n| ordered("k", &n.to_string())).collect()).await;
    // Transactions that run at the same time may give the same number.
    rig.sql("UPDATE idempotency_key_outbox SET seq = 7").await;
    assert_eq!(rig.relay(&Broker::new()).batch(1).pass().await.unwrap().published, 9);
}

#[tokio::test]
async fn one_relay_at_a_time_has_a_key() {
    let rig = Rig::new().await;
    rig.add(vec![ordered("k", "1")]).await;
    let slow = Broker::closed();
    let first = publishing(rig.relay(&slow), &slow).await;
    rig.add(vec![ordered("k", "2"), message("beside")]).await;
    let broker = Broker::new();
    assert_eq!(rig.relay(&broker).pass().await.unwrap().published, 1);
    assert_eq!(broker.log().iter().map(text).collect::<Vec<_>>(), ["beside"]);
    slow.open();
    first.await.unwrap();
    assert_eq!(slow.log().iter().map(text).collect::<Vec<_>>(), ["1", "2"]);
}

#[tokio::test]
async fn a_failure_stops_its_key_and_returns_the_rest_untried() {
    let rig = Rig::new().await;
    let broker =
        Broker::that(|it| if text(it) == "2" && it.tries() == 0 { Err("once".into()) } else { Ok(()) });
    rig.add(vec![ordered("k", "1"), ordered("k", "2"), ordered("k", "3"), message("beside")]).await;
    let relay = rig.relay(&broker);
    let report = relay.pass().await.unwrap();
    assert_eq!((report.published, report.failed, report.given_back), (2, 1, 1));
    rig.elapse(HOUR).await;
    relay.pass().await.unwrap();
    let of_key: Vec<_> = broker.log().into_iter().filter(|it| it.order_key().is_some()).collect();
    assert_eq!(of_key.iter().map(text).collect::<Vec<_>>(), ["1", "2", "3"]);
    assert_eq!(of_key[2].tries(), 0, "a released message was not tried");
}
