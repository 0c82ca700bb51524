//! Brokers that refuse messages, and marks that are lost.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use idem_core::{
    error::{Invalid, StoreErrorKind},
    outbox::{Message, OutboxStore as _, Outgoing, Relay},
};
use idem_test_support::{Fault, contains};

use super::{Broker, HOUR, message, ordered, text};
use crate::{faults::Wire, rig::Rig};

/// If the relay dies after the broker's acknowledgement and before it marks the message as published, the
/// message is published twice. Its id is the same, so the consumer's effect happens once.
#[tokio::test]
async fn a_crash_between_acknowledgement_and_mark_publishes_again_with_the_same_id() {
    for fault in [Fault::LoseRequest, Fault::LoseReply] {
        let Wire { rig, proxy, store } = Wire::new().await;
        let ids = rig.add(vec![message("a")]).await;
        let broker = Broker::new();
        let strike = proxy.next(contains("SET published_at = t.now"), fault);
        let error = Relay::new(store, broker.clone()).pass().await.expect_err("the mark is lost");
        strike.struck().await;
        assert_eq!((error.kind(), broker.ids()), (StoreErrorKind::Unknown, ids.clone()));

        let relay = rig.relay(&broker);
        assert_eq!(relay.pass().await.unwrap().claimed, 0, "the message is still claimed, or marked");
        rig.elapse(HOUR).await;
        relay.pass().await.unwrap();
        let times = if fault == Fault::LoseRequest { 2 } else { 1 };
        assert_eq!(broker.ids(), vec![ids[0]; times], "{fault:?}");
        assert_eq!(rig.published().await, 1, "{fault:?}");
    }
}

#[tokio::test]
async fn rolled_back_messages_are_never_published() {
    let rig = Rig::new().await;
    let broker = Broker::new();
    let mut tx = rig.store.pool().begin().await.unwrap();
    rig.store.outbox().add(&mut tx, message("undone")).await.unwrap();
    rig.relay(&broker).pass().await.unwrap();
    tx.rollback().await.unwrap();
    rig.relay(&broker).pass().await.unwrap();
    assert_eq!((broker.ids(), rig.store.outbox_depth().await.unwrap().waiting), (vec![], 0));
}

#[tokio::test]
async fn a_message_that_always_fails_becomes_a_dead_letter_and_blocks_no_other_key() {
    let rig = Rig::new().await;
    let cured = Arc::new(AtomicBool::new(false));
    let is_well = Arc::clone(&cured);
    let broker = Broker::that(move |it| match text(it).as_str() {
        "poison" if !is_well.load(Ordering::Relaxed) => Err(format!("refused at {}", it.tries()).into()),
        "panic" => panic!("a broken client"),
        _ => Ok(()),
    });
    let mut all: Vec<Message> = (0..100).map(|n| message(&n.to_string())).collect();
    all.insert(0, message("poison"));
    all.insert(50, message("panic"));
    let ids = rig.add(all).await;
    // Stretches the first backoff, which a slow machine would outlast.
    rig.sql(
        "CREATE FUNCTION stretch() RETURNS trigger LANGUAGE plpgsql AS
           'BEGIN NEW.due_at := NEW.due_at + interval ''10 min''; RETURN NEW; END';
         CREATE TRIGGER stretch BEFORE UPDATE OF error ON idempotency_key_outbox FOR EACH ROW
           WHEN (NEW.error IS NOT NULL AND NEW.due_at > statement_timestamp() + interval '400 ms')
           EXECUTE FUNCTION stretch()",
    )
    .await;
    let relay = rig.relay(&broker).max_tries(3).batch(10);
    let report = relay.pass().await.unwrap();
    assert_eq!((report.published, report.failed, report.dead), (100, 2, 0));
    // A message is not tried again at once, and not before it is due.
    assert_eq!(relay.pass().await.unwrap().claimed, 0);
    for _ in 0..2 {
        rig.elapse(HOUR).await;
        rig.add(vec![message("beside")]).await;
        relay.pass().await.unwrap();
    }
    rig.elapse(HOUR).await;
    assert_eq!(relay.pass().await.unwrap().claimed, 0, "dead");

    let mut dead = rig.store.dead_letters(10).await.unwrap();
    dead.sort_by_key(|it| it.error.clone());
    let errors: Vec<_> = dead.iter().map(|it| (it.id, it.tries, it.error.as_str())).collect();
    assert_eq!(errors, [(ids[0], 3, "refused at 2"), (ids[50], 3, "the publisher panicked")]);
    assert_eq!(dead[0].topic, "test");

    cured.store(true, Ordering::Relaxed);
    assert_eq!(rig.store.emit_again(&ids[..1]).await.unwrap(), 1);
    assert_eq!(relay.pass().await.unwrap().published, 1);
    assert_eq!(broker.ids().last(), Some(&ids[0]));
    assert_eq!(rig.store.retry_dead_letters(&ids[..1]).await.unwrap(), 0, "it is no dead letter any more");
    assert_eq!(rig.store.emit_again(&ids[..1]).await.unwrap(), 1, "a published message can be emitted again");
    assert_eq!(relay.pass().await.unwrap().published, 1);
    assert_eq!(broker.counts()[&ids[0]], 2);
    assert_eq!(rig.store.emit_again(&[uuid::Uuid::nil().into()]).await.unwrap(), 0);
}

#[tokio::test]
async fn a_dead_letter_stops_its_own_key_unless_it_is_skipped() {
    let rig = Rig::new().await;
    let broker = Broker::that(|it| if text(it) == "poison" { Err("refused".into()) } else { Ok(()) });
    rig.add(vec![ordered("k", "poison"), ordered("k", "behind"), ordered("l", "beside")]).await;
    let relay = rig.relay(&broker).max_tries(1);
    let report = relay.pass().await.unwrap();
    assert_eq!((report.published, report.dead, report.given_back), (1, 1, 1));
    rig.elapse(HOUR).await;
    assert_eq!(relay.pass().await.unwrap().claimed, 0);
    assert_eq!(relay.skip_dead_letters().pass().await.unwrap().published, 1);
    assert_eq!(broker.log().iter().map(text).collect::<Vec<_>>(), ["beside", "behind"]);
}

#[tokio::test]
async fn a_broker_that_is_down_for_a_night_makes_no_dead_letter() {
    let rig = Rig::new().await;
    let is_up = Arc::new(AtomicBool::new(false));
    let up = Arc::clone(&is_up);
    let broker = Broker::that(move |_| if up.load(Ordering::Relaxed) { Ok(()) } else { Err("away".into()) });
    let ids = rig.add((0..300).map(|n| ordered(&(n % 7).to_string(), &n.to_string())).collect()).await;
    for _ in 0..20 {
        // Each process that starts has a relay of its own.
        for relay in [rig.relay(&broker), rig.relay(&broker)].map(|relay| relay.max_tries(1)) {
            rig.elapse(HOUR).await;
            let report = relay.pass().await.unwrap();
            assert_eq!((report.published, report.dead), (0, 0));
            assert!(report.claimed <= 100, "it tries a few: {report:?}");
        }
    }
    is_up.store(true, Ordering::Relaxed);
    rig.elapse(HOUR).await;
    assert_eq!(rig.relay(&broker).pass().await.unwrap().published, 300);
    let of_key = |key| {
        let log = broker.log();
        let of_key = log.iter().filter(|it| it.order_key() == Some(key));
        of_key.map(Outgoing::id).collect::<Vec<_>>()
    };
    assert_eq!(of_key("3"), ids.iter().skip(3).step_by(7).copied().collect::<Vec<_>>(), "in order");
}

#[tokio::test]
async fn a_message_that_can_never_be_published_is_a_dead_letter_at_once() {
    let rig = Rig::new().await;
    let broker = Broker::that(|it| match text(it).as_str() {
        "large" => Err(Invalid::new("message", "smaller").into()),
        _ => Ok(()),
    });
    let ids = rig.add(vec![ordered("k", "large"), ordered("k", "behind"), message("beside")]).await;
    let relay = rig.relay(&broker);
    assert_eq!(relay.pass().await.unwrap().dead, 1);
    assert_eq!(rig.store.discard_dead_letters(&ids).await.unwrap(), 1, "only the dead letter");
    rig.elapse(HOUR).await;
    relay.pass().await.unwrap();
    assert_eq!(broker.log().iter().map(text).collect::<Vec<_>>(), ["beside", "behind"]);
}

#[tokio::test]
async fn a_message_arrives_byte_for_byte() {
    let rig = Rig::new().await;
    let broker = Broker::new();
    let bytes: Vec<u8> = (0..=255).collect();
    let message = Message::new("bytes", "application/x-own; q=1", bytes.clone())
        .and_then(|it| it.header("b", vec![0, 255]))
        .and_then(|it| it.header("a", ""))
        .and_then(|it| it.header("b", "again"))
        .unwrap();
    let empty = Message::new("empty", "text/plain", "").unwrap();
    rig.add(vec![message, empty]).await;
    rig.relay(&broker).concurrency(1).pass().await.unwrap();
    let log = broker.log();
    let headers: Vec<_> = log[0].headers().iter().map(|(name, value)| (name.as_str(), &value[..])).collect();
    assert_eq!(headers, [("b", &[0, 255][..]), ("a", b""), ("b", b"again")]);
    assert_eq!((log[0].topic(), log[0].content_type()), ("bytes", "application/x-own; q=1"));
    assert_eq!((&log[0].payload()[..], log[0].tries()), (&bytes[..], 0));
    assert!(log[1].payload().is_empty() && log[1].headers().is_empty());
}

#[tokio::test]
async fn a_row_that_does_not_decode_becomes_a_dead_letter_and_blocks_no_other_key() {
    let rig = Rig::new().await;
    let broker = Broker::new();
    let ids = rig.add(vec![ordered("k", "1"), ordered("k", "2"), ordered("k", "3"), message("beside")]).await;
    // A later release or an operator may write such headers.
    let odd = format!("UPDATE idempotency_key_outbox SET headers = '\\x02' WHERE id = '{}'", ids[1]);
    rig.sql(odd).await;
    let relay = rig.relay(&broker).max_tries(1);
    let report = relay.pass().await.unwrap();
    assert_eq!((report.published, report.dead, report.given_back), (2, 1, 1));
    assert_eq!(broker.log().iter().map(text).collect::<Vec<_>>(), ["1", "beside"]);
    let dead = rig.store.dead_letters(10).await.unwrap();
    assert_eq!((dead[0].id, dead[0].error.as_str()), (ids[1], "its headers do not decode"));
}

#[tokio::test]
async fn a_message_that_always_crashes_its_relay_becomes_a_dead_letter() {
    let rig = Rig::new().await;
    rig.add(vec![message("deadly"), message("beside")]).await;
    // Three relays have claimed this message, and none of them has recorded a result.
    rig.sql(
        "UPDATE idempotency_key_outbox SET tries = 3, token = gen_random_uuid() WHERE payload = 'deadly'",
    )
    .await;
    let broker = Broker::new();
    let report = rig.relay(&broker).max_tries(3).pass().await.unwrap();
    assert_eq!((report.published, report.dead), (1, 1));
    assert_eq!(broker.log().iter().map(text).collect::<Vec<_>>(), ["beside"]);
    let dead = rig.store.dead_letters(10).await.unwrap();
    assert!(dead[0].error.starts_with("claimed 3 times"), "{dead:?}");
}
