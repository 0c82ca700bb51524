//! Which rows a sweep deletes, and which locked rows it skips.

use std::time::Duration;

use idem_core::{KeyStore, admin::Admin};

use super::{
    open,
    rig::{LEASE, RETENTION, Rig, answer, id, patient, pool_to},
};

#[tokio::test]
pub(super) async fn a_sweep_skips_a_row_that_is_being_claimed_again() {
    let rig = Rig::new().await;
    let claim = rig.take(&id("k")).await;
    rig.store.complete(&claim, &answer(), RETENTION).await.unwrap();
    rig.elapse(RETENTION + LEASE).await;
    let mut reclaim = rig.direct.begin().await.unwrap();
    let sql = "UPDATE idempotency_key SET status = 'in_progress', ended_at = NULL, response_code = NULL,
        response_headers = NULL, response_body = NULL, expires_at = clock_timestamp() + interval '1 hour'";
    sqlx::query(sql).execute(&mut *reclaim).await.unwrap();
    // The sweep neither waits for the row nor deletes it.
    let options = rig.database.options().options([("lock_timeout", "100ms")]);
    assert_eq!(open(pool_to(options, 1), patient()).await.sweep(100).await.ok(), Some(0));
    reclaim.commit().await.unwrap();
    assert_eq!(rig.store.sweep(100).await.ok(), Some(0));
    assert!(rig.record(&id("k")).await.is_some());
}

#[tokio::test]
pub(super) async fn a_batch_is_bounded_with_any_query_plan() {
    let rig = Rig::new().await;
    let plans = [
        vec![],
        vec!["enable_hashjoin", "enable_mergejoin", "enable_material"],
        vec!["enable_nestloop", "enable_mergejoin"],
        vec!["enable_nestloop", "enable_hashjoin"],
        vec!["enable_seqscan", "enable_bitmapscan"],
        vec![
            "enable_indexscan",
            "enable_bitmapscan",
            "enable_hashjoin",
            "enable_mergejoin",
            "enable_material",
        ],
    ];
    for (number, off) in plans.into_iter().enumerate() {
        for key in 0..10 {
            let claim = rig.take(&id(&format!("k-{number}-{key}"))).await;
            rig.store.complete(&claim, &answer(), RETENTION).await.unwrap();
        }
        rig.elapse(RETENTION + LEASE).await;
        let options = rig.database.options().options(off.iter().map(|name| (*name, "off")));
        let store = open(pool_to(options, 1), patient()).await;
        assert_eq!(store.sweep(3).await.ok(), Some(3), "without {off:?}");
        rig.until("SELECT count(*) FROM idempotency_key", 7).await;
        assert_eq!(store.sweep(100).await.ok(), Some(7), "without {off:?}");
    }
}

#[tokio::test]
pub(super) async fn a_sweep_keeps_only_the_tombstones_of_dead_letters() {
    let rig = Rig::new().await;
    for key in ["dead", "waiting", "content"] {
        rig.store.drop_answers(Duration::ZERO, 100).await.unwrap();
        rig.store.complete(&rig.take(&id(key)).await, &answer(), RETENTION).await.unwrap();
    }
    let messages = "INSERT INTO idempotency_key_outbox
        (id, seq, operation, topic, content_type, headers, payload, created_at, due_at, dead_at)
        SELECT operation, 1, operation, 't', 't', '', '', now(), now(), CASE WHEN key <> 'waiting' THEN now() END
        FROM idempotency_key";
    sqlx::query(messages).execute(&rig.direct).await.unwrap();
    rig.elapse(RETENTION + LEASE).await;
    // The kept one is the oldest, and takes no place in a batch.
    for swept in [1, 1, 0] {
        assert_eq!(rig.store.sweep(1).await.ok(), Some(swept));
    }
    assert!(rig.record(&id("dead")).await.is_some());
}
