//! What happens beside a transaction, and after one that ended too early.

use std::{assert_matches, time::Duration};

use idem_core::{
    BoxError, Effect, Engine, KeyStore as _, Operation, Policy,
    admin::Admin as _,
    engine::{Answer, RunError},
    error::{ErrorKind, StoreErrorKind},
    store::ClaimOutcome,
};
use sqlx::{Connection as _, sqlite::SqliteTransactionManager as Manager};
use sqlx_core::transaction::TransactionManager as _;
use tokio::task::JoinSet;

use crate::{
    remote::Remote,
    rig::{HOUR, ORDER, Rig, answer, claim, complete, id, is_replayed, request, run},
};

#[tokio::test]
async fn a_busy_file_still_replays_and_refuses_writes_by_name() {
    let rig = Rig::new().await;
    complete(&rig.store, "done").await;
    let store = rig.another(Duration::from_millis(50)).await;
    let long = rig.store.pool().begin_with("BEGIN IMMEDIATE").await.unwrap();
    assert!(is_replayed(&store, "done").await);
    let error = store.claim(&request("new")).await.unwrap_err();
    assert!(error.kind() == StoreErrorKind::Unavailable && error.to_string().contains("busy"), "{error}");
    long.rollback().await.unwrap();
    complete(&rig.store, "new").await;
}

#[tokio::test]
async fn a_renewal_beside_a_long_transaction_holds_other_processes_off() {
    let rig = Rig::new().await;
    let (store, other) = (rig.another(HOUR).await, Remote::start(&rig).await);
    let owner = claim(&store, "k").await;
    let mut long = rig.store.pool().begin_with("BEGIN IMMEDIATE").await.unwrap();
    store.renew(&owner, 3 * HOUR).await.unwrap();
    // Two hours pass in both files, so the lease in the record is over.
    let leases = sqlx::SqlitePool::connect(&format!("{}-leases", rig.harness.url())).await.unwrap();
    sqlx::query("UPDATE extension SET lease_until = lease_until - 7200000000")
        .execute(&leases)
        .await
        .unwrap();
    sqlx::query("UPDATE idempotency_key SET lease_until = lease_until - 7200000000")
        .execute(&mut *long)
        .await
        .unwrap();
    long.commit().await.unwrap();
    assert_matches!(other.claim(&request("k")).await.unwrap(), ClaimOutcome::InProgress { .. });
    assert_eq!(other.stuck(10).await.unwrap(), []);
    store.renew(&owner, Duration::ZERO).await.unwrap();
    assert_matches!(other.claim(&request("k")).await.unwrap(), ClaimOutcome::Claimed(_), "it was released");
}

#[tokio::test]
async fn a_write_that_waits_keeps_its_lease() {
    let rig = Rig::new().await;
    let (store, mut short) = (rig.another(HOUR).await, request("k"));
    short.lease = Duration::from_secs(3);
    let ClaimOutcome::Claimed(owner) = store.claim(&short).await.unwrap() else { panic!() };
    let end = async || rig.store.find(&id("k")).await.unwrap().unwrap().lease_until;
    let first = end().await;
    let long = rig.store.pool().begin_with("BEGIN IMMEDIATE").await.unwrap();
    let write = tokio::spawn(async move { store.complete(&owner, &answer(), HOUR).await });
    tokio::time::timeout(Duration::from_mins(1), async { while end().await == first {} }).await.unwrap();
    long.rollback().await.unwrap();
    write.await.unwrap().unwrap();
}

#[tokio::test]
async fn a_long_transaction_keeps_its_own_lease() {
    let rig = Rig::new().await;
    let ran = run(rig.store.clone(), "k", async move |op| {
        rig.sql("UPDATE idempotency_key SET lease_until = (unixepoch() + 4) * 1000000").await;
        let end = async || rig.store.find(&id("k")).await.unwrap().unwrap().lease_until;
        let (first, tx) = (end().await, rig.store.begin(op).await?);
        tokio::time::timeout(Duration::from_mins(1), async { while end().await == first {} }).await?;
        Ok(tx.complete(answer()).await?)
    });
    assert_matches!(ran.await, Ok(Answer::Executed(_)));
}

#[tokio::test]
async fn calls_that_wait_share_one_commit_and_a_damaged_row_fails_alone() {
    let rig = Rig::new().await;
    complete(&rig.store, "0").await;
    rig.sql("UPDATE idempotency_key SET response_body = NULL").await;
    let mut calls = JoinSet::new();
    for key in 0..100 {
        let store = rig.store.clone();
        calls.spawn(async move { store.claim(&request(&key.to_string())).await.err().map(|it| it.kind()) });
    }
    assert_eq!(calls.join_all().await.into_iter().flatten().collect::<Vec<_>>(), [StoreErrorKind::Corrupt]);
    assert_eq!(rig.count("idempotency_key_meta WHERE commits = 3").await, 1);
}

#[tokio::test]
async fn nothing_is_committed_after_a_transaction_has_ended_early() {
    let rig = Rig::new().await;
    for end in ["COMMIT", "ROLLBACK", "ROLLBACK; BEGIN", "INSERT OR ROLLBACK INTO orders VALUES (1, '')", ""]
    {
        let (store, key) = (rig.store.clone(), end.len().to_string());
        let ran = run(store.clone(), &key, async move |op| {
            let mut tx = store.begin(op).await?;
            for sql in [ORDER, end, ORDER] {
                drop(sqlx::raw_sql(sql).execute(&mut *tx).await);
            }
            if end.is_empty() {
                std::mem::forget(tx.begin().await?);
            }
            Ok(tx.complete(answer()).await?)
        });
        assert!(!matches!(ran.await, Ok(Answer::Executed(_))), "{end}");
        assert_eq!(
            rig.count("orders").await + rig.count("idempotency_key WHERE status = 'completed'").await,
            0,
            "{end}"
        );
    }
    complete(&rig.store, "later").await;
}

#[tokio::test]
async fn nested_transactions_are_savepoints_on_a_new_and_on_a_used_connection() {
    let rig = Rig::new().await;
    for key in ["first", "second", "third"] {
        let store = rig.store.clone();
        let ran = run(store.clone(), key, async move |op| {
            let mut tx = store.begin(op).await?;
            let mut kept = tx.begin().await?;
            sqlx::raw_sql(ORDER).execute(&mut *kept).await?;
            kept.commit().await?;
            let mut dropped = tx.begin().await?;
            sqlx::raw_sql(ORDER).execute(&mut *dropped).await?;
            drop(dropped);
            if key == "second" {
                // This closes the connection.
                return Err("it fails".into());
            }
            Ok(tx.complete(answer()).await?)
        });
        assert_eq!(matches!(ran.await, Ok(Answer::Executed(_))), key != "second", "{key}");
    }
    assert_eq!(rig.count("orders").await, 2);
}

/// The store never tells sqlx of a commit, and relies on sqlx counting one open transaction all the time.
#[tokio::test]
async fn sqlx_counts_one_transaction_and_a_commit_at_another_depth_is_refused() {
    let rig = Rig::new().await;
    for (key, depth) in [("new", 1), ("used", 1), ("none", 0), ("two", 2), ("again", 1)] {
        let store = rig.store.clone();
        let ran = run(store.clone(), key, async move |op| {
            let mut tx = store.begin(op).await?;
            assert_eq!(Manager::get_transaction_depth(&tx), 1, "{key}");
            sqlx::raw_sql(ORDER).execute(&mut *tx).await?;
            match depth {
                0 => Manager::rollback(&mut tx).await?,
                2 => Manager::begin(&mut tx, None).await?,
                _ => {}
            }
            Ok(tx.complete(answer()).await?)
        });
        assert_eq!(matches!(ran.await, Ok(Answer::Executed(_))), depth == 1, "{key}");
    }
    assert_eq!(rig.count("orders").await, 3);
}

#[tokio::test]
async fn what_is_done_is_booked_after_a_lock_that_outlasts_its_caller() {
    for has_rows in [false, true] {
        let rig = Rig::new().await;
        let store = rig.another(Duration::from_secs(1)).await;
        let (engine, (hand_over, lock)) = (Engine::new(store.clone()), tokio::sync::oneshot::channel());
        let pool = rig.store.pool().clone();
        let work = async move |mut op: Operation| {
            op.effect("refund", Effect::at_most_once(), async |_| Ok(())).await?;
            drop(hand_over.send(pool.begin_with("BEGIN IMMEDIATE").await?));
            if !has_rows {
                return Ok::<_, BoxError>(op.complete(answer()).await?);
            }
            let mut tx = store.begin(op).await?;
            sqlx::query(ORDER).execute(&mut *tx).await?;
            Ok(tx.complete(answer()).await?)
        };
        let policy = Policy::default().settle_within(Duration::from_secs(2));
        let ran = engine.run(id("k"), request("k").fingerprints, &policy, work).await;
        assert!(!matches!(ran, Ok(Answer::Executed(_))));
        lock.await.unwrap().rollback().await.unwrap();
        assert_eq!(engine.drain(Duration::from_mins(1)).await, 0);
        assert!(is_replayed(&rig.store, "k").await, "{has_rows}");
        assert_eq!(rig.count("orders").await, u64::from(has_rows));
    }
}

#[tokio::test]
async fn a_deferred_constraint_that_fails_is_a_rollback() {
    let rig = Rig::new().await;
    rig.sql("CREATE TABLE parcels (id INTEGER REFERENCES orders DEFERRABLE INITIALLY DEFERRED)").await;
    let store = rig.store.clone();
    let ran = run(store.clone(), "k", async move |op| {
        let mut tx = store.begin(op).await?;
        sqlx::query("INSERT INTO parcels VALUES (7)").execute(&mut *tx).await?;
        Ok(tx.complete(answer()).await?)
    });
    let Err(RunError::Work(error)) = ran.await else { panic!("it was committed") };
    assert_eq!(error.downcast_ref().map(idem_core::Error::kind), Some(ErrorKind::RolledBack));
}
