//! Consumers whose connection breaks around the commit. They do not acknowledge, and the broker delivers again.

use idem_core::error::ErrorKind;
use idem_test_support::{Fault, contains};

use super::{EFFECTS, LEDGER, act, deliver, kind};
use crate::faults::Wire;

/// If the consumer dies between its commit and its acknowledgement, a message that was published once is
/// delivered twice, and the consumer's effect happens once.
#[tokio::test]
async fn a_cut_between_commit_and_acknowledgement_has_one_effect() {
    let wire = Wire::new().await;
    wire.rig.sql(EFFECTS).await;
    for (event, fault, was_committed) in
        [("paid-1", Fault::LoseReply, true), ("paid-2", Fault::LoseRequest, false)]
    {
        // The consumer does not learn the outcome of its commit.
        let mut tx = wire.store.pool().begin().await.unwrap();
        assert_eq!(wire.store.inbox().once(&mut tx, LEDGER, event).await.ok(), Some(true));
        act(&mut tx, LEDGER, event).await;
        let strike = wire.proxy.next(|sql| sql == "COMMIT", fault);
        tx.commit().await.expect_err("the commit gets no answer");
        strike.struck().await;
        assert_eq!(deliver(&wire.store, LEDGER, event).await.ok(), Some(!was_committed), "{fault:?}");
        assert_eq!(wire.rig.effects(event).await, 1, "{fault:?}");
    }
}

#[tokio::test]
async fn a_read_whose_answer_is_lost_did_nothing() {
    let wire = Wire::new().await;
    wire.rig.sql(EFFECTS).await;
    for fault in [Fault::LoseRequest, Fault::LoseReply] {
        let event = format!("paid-{fault:?}");
        let mut tx = wire.store.pool().begin().await.unwrap();
        let strike = wire.proxy.next(contains("idempotency_key_inbox"), fault);
        let lost = wire.store.inbox().once(&mut tx, LEDGER, &event).await;
        strike.struck().await;
        assert_eq!(kind(&lost), Some(ErrorKind::Unavailable), "no commit was sent: {lost:?}");
        drop(tx);
        assert_eq!(deliver(&wire.store, LEDGER, &event).await.ok(), Some(true), "{fault:?}");
    }
}
