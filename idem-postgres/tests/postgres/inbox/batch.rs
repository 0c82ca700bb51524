//! Several deliveries in one statement.

use idem_core::{Error, error::ErrorKind};
use idem_postgres::PostgresStore;

use super::LEDGER;
use crate::{races::together, rig::Rig};

/// Marks a batch in its own transaction.
async fn take(store: &PostgresStore, events: &[&str]) -> Result<Vec<bool>, Error> {
    let mut tx = store.pool().begin().await.expect("a transaction");
    let first = store.inbox().once_each(&mut tx, LEDGER, events).await?;
    tx.commit().await.expect("it commits");
    Ok(first)
}

#[tokio::test]
async fn a_batch_is_answered_event_by_event_in_the_order_that_was_asked() {
    let rig = Rig::ledger().await;
    assert_eq!(rig.deliver("c").await.ok(), Some(true));
    assert_eq!(rig.deliver("a").await.ok(), Some(true));
    let asked = ["d", "c", "b", "d", "a", "b"];
    assert_eq!(take(&rig.store, &asked).await.unwrap(), [true, false, true, false, false, false]);
    assert_eq!(take(&rig.store, &asked).await.unwrap(), [false; 6]);
    assert_eq!(take(&rig.store, &[]).await.unwrap(), [false; 0]);
    assert_eq!(rig.count("SELECT count(*) FROM idempotency_key_inbox").await, 4);
}

#[tokio::test]
async fn a_batch_with_one_bad_id_marks_nothing() {
    let rig = Rig::ledger().await;
    let refused = take(&rig.store, &["a", "", "b"]).await.expect_err("an empty id");
    assert_eq!(refused.kind(), ErrorKind::Invalid);
    assert_eq!(rig.count("SELECT count(*) FROM idempotency_key_inbox").await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_in_opposite_orders_do_not_deadlock() {
    let rig = Rig::ledger().await;
    for round in 0..20 {
        let names: Vec<_> = (0..200).map(|number| format!("{round}-{number}")).collect();
        let batches = together(4, |batch| {
            let (store, mut names) = (rig.store.clone(), names.clone());
            if batch % 2 == 1 {
                names.reverse();
            }
            async move { take(&store, &names.iter().map(String::as_str).collect::<Vec<_>>()).await }
        });
        let all = batches.await.into_iter().flat_map(|batch| batch.expect("no deadlock"));
        let first = all.filter(|first| *first).count();
        assert_eq!(first, names.len(), "each event has one first delivery");
    }
}

#[tokio::test]
async fn a_batch_is_inserted_in_the_order_of_its_ids() {
    let rig = Rig::ledger().await;
    let names: Vec<_> = (0..500).map(|number| format!("{:03}", (number * 7) % 500)).collect();
    let events: Vec<_> = names.iter().map(String::as_str).collect();
    take(&rig.store, &events).await.unwrap();
    // The order of the rows in the table is the order of their inserts.
    let found: Vec<String> = sqlx::query_scalar("SELECT event FROM idempotency_key_inbox ORDER BY ctid")
        .fetch_all(&rig.direct)
        .await
        .unwrap();
    assert_eq!(found.len(), 500);
    assert!(found.is_sorted());
}
