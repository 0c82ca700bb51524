//! A broker that is killed while it receives messages.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use idem_test_support::Nats;
use tokio::sync::Notify;

use super::rig::{Rig, consume, effects, id_of, message};
use crate::rig::Rig as Ledger;

/// Too short for some messages that are under way when the server dies, so that they are published again.
const ACK_WITHIN: Duration = Duration::from_millis(200);
const MESSAGES: usize = 120;
/// The server is killed after each of these numbers of acknowledged messages.
const KILLED_AFTER: [usize; 2] = [30, 80];

/// If the broker is killed, a message may be published twice, and the consumer's effect happens once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_message_arrives_though_the_server_is_killed_and_each_has_one_effect() {
    let server = Nats::own().await;
    let rig = Arc::new(Rig::new(&server).await.impatient(ACK_WITHIN));
    let ledger = Ledger::ledger().await;
    let sent: Vec<_> = (0..MESSAGES).map(|_| message("order.charged")).collect();

    let reached = Arc::new(Notify::new());
    let publishing = {
        let (rig, sent, reached) = (Arc::clone(&rig), sent.clone(), Arc::clone(&reached));
        tokio::spawn(async move {
            let mut tries = 0;
            for (number, message) in sent.iter().enumerate() {
                tries += rig.publish(message).await;
                if KILLED_AFTER.contains(&number) {
                    reached.notify_one();
                }
            }
            tries
        })
    };
    for _ in KILLED_AFTER {
        reached.notified().await;
        server.kill().await;
        server.start().await;
    }
    let tries = publishing.await.unwrap();
    assert!(tries >= MESSAGES, "each message is tried until it is acknowledged");

    let kept = usize::try_from(rig.kept().await).unwrap();
    assert!(kept >= MESSAGES, "acknowledged messages are stored: {kept}");
    let mut deliveries = BTreeMap::new();
    for delivery in rig.take(kept).await {
        consume(&ledger, &delivery).await;
        *deliveries.entry(id_of(&delivery)).or_insert(0) += 1;
    }
    let ids: Vec<_> = deliveries.keys().cloned().collect();
    let mut expected: Vec<_> = sent.iter().map(|message| message.id().to_string()).collect();
    expected.sort();
    assert_eq!(ids, expected, "every message arrives with its own id");
    assert_eq!(usize::try_from(effects(&ledger).await).unwrap(), MESSAGES);
}
