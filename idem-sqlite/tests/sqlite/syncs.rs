//! Which commits wait for the disk.

use std::{assert_matches, time::Duration};

use idem_core::{
    Effect, Engine, Job, KeyStore as _, Operation, StoredResponse,
    engine::Answer,
    store::{ClaimOutcome, Origin},
};
use idem_sqlite::SqliteStore;
use tokio::task::JoinSet;

use crate::rig::{HOUR, Rig, request, run};

/// Notes each write of a record with the setting of its commit.
pub(crate) const WATCH: &str = "
CREATE TABLE commits (key TEXT, checkpoint INT, status TEXT, is_synced INT);
CREATE TRIGGER added AFTER INSERT ON idempotency_key BEGIN
  INSERT INTO commits SELECT new.key, new.checkpoint, new.status, synchronous = 2 FROM pragma_synchronous; END;
CREATE TRIGGER changed AFTER UPDATE ON idempotency_key BEGIN
  INSERT INTO commits SELECT new.key, new.checkpoint, new.status, synchronous = 2 FROM pragma_synchronous; END";

async fn charge(store: SqliteStore, key: String) {
    let work = {
        let store = store.clone();
        async move |mut op: Operation| {
            op.effect("keyed", Effect::keyed(HOUR), async |_| Ok(())).await?;
            op.effect("once", Effect::at_most_once(), async |_| Ok(())).await?;
            op.effect("last", Effect::keyed(HOUR), async |_| Ok(())).await?;
            Ok(store.begin(op).await?.complete(StoredResponse::new(201, "done")?).await?)
        }
    };
    assert_matches!(run(store, &key, work).await, Ok(Answer::Executed(_)));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_keyed_result_waits_for_no_disk() {
    let rig = Rig::new().await;
    rig.sql(WATCH).await;
    charge(rig.store.clone(), "alone".to_owned()).await;
    let commits = sqlx::query_scalar("SELECT is_synced FROM commits ORDER BY rowid");
    let commits: Vec<bool> = commits.fetch_all(rig.store.pool()).await.unwrap();
    assert_eq!(commits, [true, true, false, true, true, true, false, true]);

    // Calls that arrive while a group without a sync begins must not join it.
    let client = |client: u32| {
        let store = rig.store.clone();
        async move {
            for number in 0..100 {
                charge(store.clone(), format!("{client} {number}")).await;
            }
        }
    };
    (0..3).map(client).collect::<JoinSet<()>>().join_all().await;
    assert_eq!(rig.count("commits").await, 301 * 8);
    let is_result = "status = 'in_progress' AND checkpoint IN (2, 6)";
    assert_eq!(rig.count(&format!("commits WHERE NOT is_synced AND NOT ({is_result})")).await, 0);
}

#[tokio::test]
async fn a_deferred_result_keeps_its_commit_and_waits_for_the_disk() {
    let rig = Rig::new().await;
    rig.sql(WATCH).await;
    let store = rig.store.clone();
    let work = async move |mut op: Operation| {
        op.effect("keyed", Effect::keyed(HOUR).defer_result(), async |_| Ok(())).await?;
        Ok(store.begin(op).await?.complete(StoredResponse::new(201, "done")?).await?)
    };
    assert_matches!(run(rig.store.clone(), "k", work).await, Ok(Answer::Executed(_)));
    assert_eq!((rig.count("commits").await, rig.count("commits WHERE is_synced").await), (4, 4));
}

async fn take_commits(rig: &Rig) -> Vec<bool> {
    let commits = sqlx::query_scalar("SELECT is_synced FROM commits ORDER BY rowid");
    let commits = commits.fetch_all(rig.store.pool()).await.unwrap();
    rig.sql("DELETE FROM commits").await;
    commits
}

#[tokio::test]
async fn a_new_claim_of_a_job_waits_for_no_disk_and_its_first_call_does() {
    let rig = Rig::new().await;
    rig.sql(WATCH).await;
    let engine = Engine::new(rig.store.clone());
    let commits_of = async |name: &'static str, effect: Effect, key: &str| {
        let work =
            async move |mut op: Operation, (): ()| Ok(op.effect("call", effect, async |_| Ok(())).await?);
        Job::new(&engine, name, work).run(key, ()).await.unwrap();
        take_commits(&rig).await
    };
    assert_eq!(commits_of("keyed", Effect::keyed(HOUR), "a").await, [false, true, false, true]);
    assert_eq!(commits_of("again", Effect::repeatable(), "a").await, [false, true, true, true]);
    assert_eq!(commits_of("again", Effect::repeatable(), "b").await, [true, true, true]);
}

#[tokio::test]
async fn a_takeover_and_a_replaced_record_wait_for_the_disk_in_spite_of_the_hint() {
    let rig = Rig::new().await;
    rig.sql(WATCH).await;
    let claim = async || {
        let mut request = request("k");
        request.needs_sync = false;
        let Ok(ClaimOutcome::Claimed(claim)) = rig.store.claim(&request).await else { panic!("it is free") };
        claim
    };
    rig.store.renew(&claim().await, Duration::ZERO).await.unwrap();
    rig.store.release(&claim().await, Duration::ZERO).await.unwrap();
    assert_eq!(claim().await.origin(), Origin::Expired);
    assert_eq!(take_commits(&rig).await, [false, true, true, true, true]);
}
