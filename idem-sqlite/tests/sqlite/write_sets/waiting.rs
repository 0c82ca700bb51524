//! A write set that waits for the write lock, and one that holds it for long.
//!
//! A `Member` is a write set that is ready for its commit, together with its run.

use std::{
    assert_matches,
    sync::{Mutex, mpsc},
    time::Duration,
};

use idem_core::{
    BoxError, Effect, Engine, KeyStore as _, Operation, Policy, admin::Admin as _, engine::Answer,
    error::ErrorKind, store::ClaimOutcome,
};
use idem_sqlite::{Settings, SqliteStore};
use sqlx::{ConnectOptions as _, sqlite::SqliteConnectOptions};
use tokio::{
    sync::{mpsc::unbounded_channel, oneshot},
    time::timeout,
};

use super::{Member, SOUND, assert_whole};
use crate::rig::{ORDER, Rig, answer, claim, complete, id, is_replayed, request};

/// Only ends a test that hangs.
const LIMIT: Duration = Duration::from_mins(1);
/// It also limits the first claim, so a shorter one could fail on a busy machine.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::test]
async fn without_an_effect_a_busy_file_is_a_rollback() {
    let rig = Rig::new().await;
    let Member { running, writes, .. } = Member::new(&rig.another(LOCK_TIMEOUT).await, SOUND).await;
    let long = rig.store.pool().begin_with("BEGIN IMMEDIATE").await.unwrap();
    let refused = writes.complete(answer()).await;
    long.rollback().await.unwrap();
    assert_eq!(running.end(refused).await, Err(ErrorKind::RolledBack));
    assert_whole(&rig, 0).await;
}

#[tokio::test]
async fn an_effect_is_booked_after_a_lock_that_outlasts_its_caller() {
    let rig = Rig::new().await;
    let store = rig.another(LOCK_TIMEOUT).await;
    let engine = Engine::new(store.clone());
    let (hand_over, lock) = oneshot::channel();
    let work = async move |mut op: Operation| {
        op.effect("refund", Effect::at_most_once(), async |_| Ok(())).await?;
        drop(hand_over.send(store.pool().begin_with("BEGIN IMMEDIATE").await?));
        Ok::<_, BoxError>(store.write_set(op).execute(ORDER).complete(answer()).await?)
    };
    let policy = Policy::default().settle_within(2 * LOCK_TIMEOUT);
    let ran = engine.run(id("k"), request("k").fingerprints, &policy, work).await;
    assert!(!matches!(ran, Ok(Answer::Executed(_))));
    lock.await.unwrap().rollback().await.unwrap();
    assert_eq!(engine.drain(LIMIT).await, 0);
    assert!(is_replayed(&rig.store, "k").await);
    assert_eq!(rig.count("orders").await, 1);
}

#[tokio::test]
async fn a_slow_statement_stops_no_replay_and_uses_up_no_lease() {
    let rig = Rig::new().await;
    complete(&rig.store, "done").await;
    let (enter, mut entered) = unbounded_channel();
    let (gate, opened) = mpsc::channel::<()>();
    let opened = Mutex::new(opened);
    let options: SqliteConnectOptions = rig.harness.url().parse().unwrap();
    // SQLite calls a collation inside its statement, so this one keeps the write lock until `gate` is dropped.
    let options = options.collation("slow", move |one, other| {
        enter.send(()).unwrap();
        opened.lock().unwrap().recv().unwrap_err();
        one.cmp(other)
    });
    let store = SqliteStore::with(options, Settings::new()).await.unwrap();
    let slow = Member::new(&store, "DELETE FROM orders WHERE item = 'none' COLLATE slow").await;
    let key = slow.key.clone();
    let record = async |key: &str| rig.store.find(&id(key)).await.unwrap().unwrap();
    rig.sql("UPDATE idempotency_key SET lease_until = (unixepoch() + 4) * 1000000").await;
    let first_end = record(&key).await.lease_until;

    let meanwhile = async {
        entered.recv().await.unwrap();
        timeout(LIMIT, async { while record(&key).await.lease_until == first_end {} }).await.unwrap();
        assert!(timeout(LIMIT, is_replayed(&store, "done")).await.unwrap());
        assert_eq!(rig.count("orders").await, 0);
        drop(gate);
    };
    let (_owner, end, ()) = tokio::join!(biased; claim(&store, "new"), slow.complete(), meanwhile);
    assert_eq!(end, Ok(()));
    let ended_at = record(&key).await.state.ended_at().unwrap();
    assert!(record("new").await.claimed_at >= ended_at, "a lease of the group begins after the statement");
}

/// The renewal in the group and the duplicate beside it both need the one connection to the file of leases.
#[tokio::test]
async fn a_group_goes_on_while_a_duplicate_waits_for_it() {
    let rig = Rig::new().await;
    complete(&rig.store, "done").await;
    let (enter, mut entered) = unbounded_channel();
    let options: SqliteConnectOptions = rig.harness.url().parse().unwrap();
    let leases = SqliteConnectOptions::new().filename(rig.file("-leases"));
    let options = options.collation("noted", move |one, other| {
        enter.send(()).unwrap();
        one.cmp(other)
    });
    let store = SqliteStore::with(options, Settings::new().lock_timeout(LIMIT).unwrap()).await.unwrap();
    let member = Member::new(&store, "DELETE FROM orders WHERE item = 'none' COLLATE noted").await;
    let owner = claim(&store, "running").await;
    let mut leases = leases.create_if_missing(true).connect().await.unwrap();
    sqlx::raw_sql("BEGIN EXCLUSIVE").execute(&mut leases).await.unwrap();

    let meanwhile = async {
        entered.recv().await.unwrap();
        // The replay is served just before the duplicate.
        let unlock = async {
            assert!(is_replayed(&store, "done").await);
            sqlx::raw_sql("ROLLBACK").execute(&mut leases).await.unwrap();
        };
        let duplicate = request("running");
        tokio::join!(biased; unlock, store.claim(&duplicate)).1
    };
    let all = async { tokio::join!(biased; member.complete(), store.renew(&owner, LIMIT), meanwhile) };
    let (end, renewed, duplicate) = timeout(LIMIT, Box::pin(all)).await.expect("the store is frozen");
    assert_eq!(end, Ok(()));
    renewed.unwrap();
    assert_matches!(duplicate, Ok(ClaimOutcome::InProgress { .. }));
}
