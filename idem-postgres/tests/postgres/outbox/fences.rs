//! Relays that lost their lease to another relay, and operators who act while a relay is publishing.

use std::time::Duration;

use idem_core::outbox::OutboxStore as _;

use super::{Broker, HOUR, message, ordered, publishing, text};
use crate::rig::Rig;

const ALL: &str = "SELECT count(*) FROM idempotency_key_outbox";

#[tokio::test]
async fn a_replaced_relay_records_no_failure_and_returns_no_message() {
    let rig = Rig::new().await;
    rig.add(vec![ordered("k", "1"), ordered("k", "2")]).await;
    let slow = Broker::that(|_| Err("refused".into())).shut();
    let paused = publishing(rig.relay(&slow), &slow).await;
    rig.elapse(HOUR).await;
    let broker = Broker::closed();
    let other = publishing(rig.relay(&broker), &broker).await;
    slow.open();
    let report = paused.await.unwrap();
    assert_eq!((report.failed, report.given_back, report.lost), (0, 0, 1));
    let untouched = "SELECT count(*) FROM idempotency_key_outbox
        WHERE tries = 2 AND error IS NULL AND token IS NOT NULL AND due_at > clock_timestamp()";
    assert_eq!(rig.count(untouched).await, 2);
    broker.open();
    assert_eq!(other.await.unwrap().published, 2);
    assert_eq!(broker.log().iter().map(text).collect::<Vec<_>>(), ["1", "2"]);
}

#[tokio::test]
async fn a_replaced_relay_neither_marks_nor_deletes() {
    for (keep, kept) in [(Duration::from_hours(1), 1), (Duration::ZERO, 0)] {
        let rig = Rig::new().await;
        let ids = rig.add(vec![message("x")]).await;
        let slow = Broker::closed();
        let paused = publishing(rig.relay(&slow).keep(keep), &slow).await;
        rig.elapse(HOUR).await;
        // The other relay has claimed the message when the first one continues.
        let broker = Broker::closed();
        let other = publishing(rig.relay(&broker).keep(keep), &broker).await;
        slow.open();
        let report = paused.await.unwrap();
        assert_eq!((report.published, report.lost), (0, 1));
        assert_eq!((rig.published().await, rig.count(ALL).await), (0, 1), "only the other relay may mark it");
        broker.open();
        assert_eq!(other.await.unwrap().published, 1);
        assert_eq!((rig.published().await, rig.count(ALL).await), (kept, kept));
        assert_eq!((slow.ids(), broker.ids()), (ids.clone(), ids));
    }
}

#[tokio::test]
async fn a_message_that_is_being_published_goes_to_no_other_relay() {
    let rig = Rig::new().await;
    let ids = rig.add(vec![message("x")]).await;
    let broker = Broker::closed();
    let pass = publishing(rig.relay(&broker), &broker).await;
    assert_eq!(rig.store.emit_again(&ids[..1]).await.unwrap(), 1);
    let other = Broker::new();
    assert_eq!(rig.relay(&other).pass().await.unwrap().claimed, 0);
    broker.open();
    assert_eq!(pass.await.unwrap().published, 1);
}

#[tokio::test]
async fn a_dead_letter_that_is_sent_again_has_all_its_attempts() {
    let rig = Rig::new().await;
    let broker = Broker::that(|it| if text(it) == "poison" { Err("refused".into()) } else { Ok(()) });
    let ids = rig.add(vec![message("poison"), message("beside")]).await;
    let relay = rig.relay(&broker).max_tries(2);
    relay.pass().await.unwrap();
    for dead in [1, 0] {
        rig.elapse(HOUR).await;
        rig.add(vec![message("beside")]).await;
        let report = relay.pass().await.unwrap();
        assert_eq!((report.failed, report.dead), (1, dead));
        assert_eq!(rig.store.emit_again(&ids[..1]).await.unwrap(), 1);
    }
}

#[tokio::test]
async fn the_pauses_double_and_end_at_a_quarter_of_an_hour() {
    let rig = Rig::new().await;
    rig.add(vec![message("poison")]).await;
    let relay = rig.relay(&Broker::that(|_| Err("refused".into()))).max_tries(1000);
    for (tries, seconds) in [(0, 1), (1, 2), (2, 4), (9, 512), (10, 900), (500, 900)] {
        // The message has failed this often. It is due now.
        let failed = format!(
            "UPDATE idempotency_key_outbox SET tries = {tries}, due_at = clock_timestamp(), created_at = clock_timestamp()"
        );
        rig.sql(failed).await;
        assert_eq!(relay.pass().await.unwrap().failed, 1);
        let within = format!(
            "DO $$ BEGIN ASSERT (SELECT due_at BETWEEN created_at + {seconds} * interval '1 second'
                AND clock_timestamp() + {seconds} * interval '1 second' FROM idempotency_key_outbox); END $$"
        );
        rig.sql(within).await;
    }
}
