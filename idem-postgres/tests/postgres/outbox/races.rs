//! Late commits, several relays, and a relay that continues after its lease.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use idem_core::outbox::Relay;

use super::{Broker, message, publishing};
use crate::{races::together, rig::Rig};

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn messages_that_are_committed_out_of_order_all_arrive() {
    const WRITERS: usize = 16;
    const ROUNDS: usize = 10;
    let rig = Rig::new().await;
    let (broker, done) = (Broker::new(), Arc::new(AtomicBool::new(false)));
    let (relay, stop) = (rig.relay(&broker), Arc::clone(&done));
    let relaying = tokio::spawn(async move {
        let mut passes = 0;
        while !stop.load(Ordering::Relaxed) {
            relay.pass().await.unwrap();
            passes += 1;
        }
        relay.pass().await.unwrap();
        passes
    });
    let mut expected = Vec::new();
    for round in 0..ROUNDS {
        let mut open = Vec::new();
        for _ in 0..WRITERS {
            let mut tx = rig.begin().await;
            for _ in 0..3 {
                expected.push(rig.store.outbox().add(&mut tx, message("x")).await.unwrap());
            }
            open.push(tx);
        }
        // In one round the last numbers are committed first, in the next one every second number.
        if round % 2 == 0 {
            open.reverse();
        } else {
            open.rotate_left(WRITERS / 3);
        }
        for tx in open {
            tx.commit().await.unwrap();
        }
    }
    done.store(true, Ordering::Relaxed);
    let passes = relaying.await.unwrap();
    let counts = broker.counts();
    let missing = expected.iter().filter(|id| !counts.contains_key(id)).count();
    println!(
        "added {}, arrived {}, missing {missing}, twice {}, passes {passes}",
        expected.len(),
        counts.len(),
        counts.values().filter(|times| **times > 1).count()
    );
    assert_eq!((missing, counts.len()), (0, WRITERS * ROUNDS * 3));
}

#[tokio::test]
async fn a_commit_between_claim_and_mark_is_not_marked() {
    let rig = Rig::new().await;
    let broker = Broker::closed();
    let mut late = rig.begin().await;
    let lower = rig.store.outbox().add(&mut late, message("lower")).await.unwrap();
    let higher = rig.add(vec![message("higher")]).await;
    let first = publishing(rig.relay(&broker), &broker).await;
    late.commit().await.unwrap();
    assert_eq!(rig.published().await, 0);
    broker.open();
    assert_eq!(first.await.unwrap().published, 2, "the second batch has the late message");
    assert_eq!(broker.ids(), [higher[0], lower]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn four_relays_share_the_work() {
    const MESSAGES: usize = 10_000;
    const RELAYS: usize = 4;
    let rig = Rig::new().await;
    for _ in 0..MESSAGES / 1000 {
        rig.add(vec![message("x"); 1000]).await;
    }
    let broker = Broker::new();
    let stores = rig.others(RELAYS, 2).await;
    let relays = together(RELAYS, |number| {
        let relay = Relay::new(stores[number].clone(), broker.clone());
        async move { relay.pass().await.unwrap().published }
    });
    let mut shares = relays.await;
    shares.sort_unstable();
    let counts = broker.counts();
    println!("{MESSAGES} messages, {RELAYS} relays, published by each {shares:?}");
    assert_eq!((counts.len(), broker.ids().len()), (MESSAGES, MESSAGES), "each message is published once");
    assert!(shares[0] > 0, "the first relay published nothing: {shares:?}");
    assert_eq!(rig.published().await, 10_000);
}
