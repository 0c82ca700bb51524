//! Messages that are published or delivered again, since an acknowledgement was lost.

use std::collections::BTreeSet;

use idem_core::outbox::Publisher as _;
use idem_test_support::nats;

use super::rig::{Rig, consume, effects, id_of, message};
use crate::rig::Rig as Ledger;

#[tokio::test]
async fn a_duplicate_inside_the_window_is_dropped_by_the_broker_and_counts_as_published() {
    let rig = Rig::new(nats()).await;
    let (one, other) = (message("order.charged"), message("order.charged"));
    for message in [&one, &one, &other, &one] {
        rig.publisher.publish(message).await.expect("it is acknowledged");
    }
    assert_eq!(rig.kept().await, 2);
    let ids: Vec<_> = rig.take(2).await.iter().map(id_of).collect();
    assert_eq!(ids, [one.id().to_string(), other.id().to_string()]);
}

#[tokio::test]
async fn a_duplicate_that_no_window_caught_has_one_effect() {
    // Each stream has its own duplicate window, so both streams store the messages.
    let (rig, other) = (Rig::new(nats()).await, Rig::new(nats()).await);
    let ledger = Ledger::ledger().await;
    let sent: Vec<_> = (0..10).map(|_| message("order.charged")).collect();
    for message in &sent {
        rig.publisher.publish(message).await.expect("it is acknowledged");
        other.publisher.publish(message).await.expect("it is acknowledged");
    }
    let mut taken = rig.take(10).await;
    taken.extend(other.take(10).await);
    let ids: BTreeSet<_> = taken.iter().map(id_of).collect();
    assert_eq!(ids, sent.iter().map(|message| message.id().to_string()).collect(), "the same ids again");
    let mut first = 0;
    for message in &taken {
        first += usize::from(consume(&ledger, message).await);
    }
    assert_eq!((taken.len(), first, effects(&ledger).await), (20, 10, 10));
}

#[tokio::test]
async fn a_delivery_that_was_not_acknowledged_comes_again_and_has_no_second_effect() {
    let rig = Rig::new(nats()).await;
    let ledger = Ledger::ledger().await;
    rig.publisher.publish(&message("order.charged")).await.expect("it is acknowledged");
    let taken = rig.take(1).await;
    let delivery = taken.first().unwrap();
    // The consumer commits, and dies before it acknowledges the delivery.
    let mut tx = ledger.store.pool().begin().await.unwrap();
    assert_eq!(ledger.store.inbox().once(&mut tx, "ledger", &id_of(delivery)).await.ok(), Some(true));
    tx.commit().await.unwrap();
    delivery.ack_with(async_nats::jetstream::AckKind::Nak(None)).await.unwrap();
    let again = rig.take(1).await;
    assert_eq!(again.first().map(id_of), Some(id_of(delivery)));
    assert_eq!(again.first().unwrap().info().unwrap().delivered, 2);
    assert!(!consume(&ledger, again.first().unwrap()).await);
}

#[tokio::test]
async fn a_message_that_a_purged_stream_ignores_is_counted() {
    let recorder = metrics_exporter_prometheus::PrometheusBuilder::new().build_recorder();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let (rig, message) = (Rig::new(nats()).await, message("order.charged"));
    rig.publish(&message).await;
    rig.stream.purge().await.unwrap();
    rig.publish(&message).await;
    let counted = recorder.handle().render().contains("idem_outbox_duplicates_total 1");
    assert_eq!(counted, rig.kept().await == 0);
}
