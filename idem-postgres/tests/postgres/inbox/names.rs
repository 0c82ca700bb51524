//! Unusual ids and names.

use idem_core::error::ErrorKind;

use super::{LEDGER, deliver};
use crate::{rig::Rig, table::noise};

#[tokio::test]
async fn values_that_the_table_cannot_hold_are_refused_without_a_statement() {
    let rig = Rig::ledger().await;
    let long = "x".repeat(256);
    // Each é has two bytes.
    let wide = "é".repeat(128);
    for (name, seen) in [("", 0), ("a\0b", 3), ("\0", 1), (&long, 256), (&wide, 256)] {
        let mut tx = rig.begin().await;
        for (field, consumer, event) in [("consumer", name, "paid-1"), ("event", LEDGER, name)] {
            let refused = rig.store.inbox().once(&mut tx, consumer, event).await.expect_err("it is refused");
            let said = format!("{field} must be 1 to 255 bytes without NUL; seen={seen}");
            assert_eq!((refused.kind(), refused.to_string()), (ErrorKind::Invalid, said));
        }
        assert_eq!(rig.once(&mut tx, "paid-1").await.ok(), Some(true), "the transaction goes on");
        tx.rollback().await.unwrap();
    }
}

#[tokio::test]
async fn the_longest_names_that_do_not_compress_fit_the_index() {
    let rig = Rig::ledger().await;
    let mut noise = noise();
    for _ in 0..20 {
        let (consumer, event) = (noise(255), noise(255));
        assert_eq!(deliver(&rig.store, &consumer, &event).await.ok(), Some(true));
        assert_eq!(deliver(&rig.store, &consumer, &event).await.ok(), Some(false));
    }
}

#[tokio::test]
async fn the_table_refuses_impossible_rows() {
    let rig = Rig::ledger().await;
    assert_eq!(rig.deliver("paid-1").await.ok(), Some(true));
    let rows = [
        "consumer = ''",
        "event = ''",
        "consumer = repeat('c', 256)",
        "event = repeat('é', 128)",
        "received_at = '-infinity'",
        "expires_at = 'infinity'",
    ];
    rig.refuses("idempotency_key_inbox", &rows).await;
}
