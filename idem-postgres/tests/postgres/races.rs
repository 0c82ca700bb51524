//! Many callers with one key, at every isolation level that a database may have by default, and callers that wait for a row.

use std::{assert_matches, sync::Arc};

use idem_core::{
    KeyStore,
    admin::Admin,
    store::{Claim, ClaimOutcome, Origin},
};
use idem_postgres::PostgresStore;
use idem_test_support::postgres;
use tokio::sync::Barrier;

use crate::{
    acts::{Act, Scene},
    cancel,
    rig::{LEASE, RETENTION, Rig, answer, asks, claimed, id, patient, pool},
};

/// Starts this many tasks at the same moment, and returns their results.
pub(crate) async fn together<Fut>(count: usize, task: impl Fn(usize) -> Fut) -> Vec<Fut::Output>
where
    Fut: Future<Output: Send> + Send + 'static,
{
    let barrier = Arc::new(Barrier::new(count));
    let begun: Vec<_> = (0..count)
        .map(|number| {
            let (barrier, task) = (Arc::clone(&barrier), task(number));
            tokio::spawn(async move {
                barrier.wait().await;
                task.await
            })
        })
        .collect();
    let mut ended = Vec::new();
    for task in begun {
        ended.push(task.await.expect("a task does not panic"));
    }
    ended
}

const CALLERS: usize = 50;

/// All callers claim at the same time. One gets the key, and the others learn that the operation is in progress.
async fn one_of_many(store: &PostgresStore) -> Claim {
    let claims = together(CALLERS, |_| {
        let (store, request) = (store.clone(), asks(&id("k")));
        async move { store.claim(&request).await }
    });
    let mut winner = None;
    for outcome in claims.await {
        match outcome {
            Ok(ClaimOutcome::Claimed(claim)) => {
                assert!(winner.replace(claim).is_none(), "two callers got the key");
            }
            Ok(ClaimOutcome::InProgress { .. }) => {}
            other => panic!("{other:?}"),
        }
    }
    winner.expect("one caller gets the key")
}

const LEVELS: [&str; 3] = ["read committed", "repeatable read", "serializable"];

/// A store whose database has this isolation level by default, and its rig.
async fn at(level: &str) -> (PostgresStore, Rig) {
    let rig = Rig::on(postgres(), 12, patient()).await;
    rig.sql(format!("ALTER DATABASE {} SET default_transaction_isolation TO '{level}'", rig.database.name()))
        .await;
    let store =
        PostgresStore::with(pool(&rig.database, 12), patient().accept_read_committed()).await.unwrap();
    let seen: String =
        sqlx::query_scalar("SHOW transaction_isolation").fetch_one(store.pool()).await.unwrap();
    assert_eq!(seen, level);
    (store, rig)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_many_callers_gets_the_key_at_every_isolation_level() {
    for level in LEVELS {
        let (store, rig) = at(level).await;
        let new = one_of_many(&store).await;
        assert_eq!((new.origin(), new.fence().token), (Origin::New, 1));
        rig.elapse(LEASE).await;
        let taken = one_of_many(&store).await;
        assert_eq!((taken.origin(), taken.fence().token), (Origin::TakenOver, 2));
        store.release(&taken, RETENTION).await.unwrap();
        let retried = one_of_many(&store).await;
        assert_eq!((retried.origin(), retried.fence().token), (Origin::Retried, 3));
        store.complete(&retried, &answer(), RETENTION).await.unwrap();
        rig.elapse(RETENTION + LEASE).await;
        let wiped = one_of_many(&store).await;
        assert_eq!((wiped.origin(), wiped.fence().token), (Origin::Expired, 1));
        assert_ne!(wiped.fence().operation, new.fence().operation);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_writes_of_one_owner_race_at_every_isolation_level() {
    for level in LEVELS {
        let (store, rig) = at(level).await;
        for round in 0..10 {
            let claim = rig.take(&id(&format!("k-{round}"))).await;
            let answer = answer();
            let (renewed, ended, again) = tokio::join!(
                store.renew(&claim, LEASE),
                store.complete(&claim, &answer, RETENTION),
                store.complete(&claim, &answer, RETENTION)
            );
            ended.unwrap_or_else(|error| panic!("{level}: {error} {error:?}"));
            again.unwrap_or_else(|error| panic!("{level}: {error} {error:?}"));
            let record = rig.record(&id(&format!("k-{round}"))).await.unwrap();
            assert_eq!(record.version, 2 + u64::from(renewed.is_ok()), "{level}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sweep_never_deletes_a_key_that_is_claimed_again() {
    let rig = Rig::on(postgres(), 8, patient()).await;
    let claim = rig.take(&id("k")).await;
    rig.store.complete(&claim, &answer(), RETENTION).await.unwrap();
    for _ in 0..40 {
        rig.elapse(RETENTION + LEASE).await;
        let race = together(3, |number| {
            let store = rig.store.clone();
            async move {
                if number > 0 {
                    return Err(store.sweep(100).await.unwrap());
                }
                Ok(claimed(store.claim(&asks(&id("k"))).await))
            }
        });
        let record = async || rig.record(&id("k")).await.expect("the owner's record was swept");
        for outcome in race.await {
            match outcome {
                Ok(claim) => {
                    assert_matches!(claim.origin(), Origin::New | Origin::Expired, "{claim:?}");
                    assert_eq!(record().await.fence(), claim.fence());
                    rig.store.complete(&claim, &answer(), RETENTION).await.unwrap();
                }
                Err(swept) => assert!(swept <= 1, "{swept}"),
            }
        }
    }
}

#[tokio::test]
async fn leases_and_retentions_count_from_the_end_of_the_wait() {
    let rig = Rig::new().await;
    let pool = rig.store.pool();
    let store = cancel::patient(&rig, 2).await;
    sqlx::raw_sql("CREATE TABLE let_go (key text, at timestamptz)").execute(pool).await.expect("a table");

    for act in Act::ALL.into_iter().filter(|act| *act != Act::New) {
        let key = format!("{act:?}");
        let scene = Scene::of(&rig, act, &key).await;
        let mut holder = pool.begin().await.expect("a transaction");
        // The row is only locked and not changed, so the server does not compute the statement's values again.
        let hold = "SELECT 1 FROM idempotency_key WHERE key = $1 FOR NO KEY UPDATE";
        sqlx::query(hold).bind(&key).execute(&mut *holder).await.expect("the row is held");
        let let_go = async {
            rig.blocked(1).await;
            let note = "INSERT INTO let_go VALUES ($1, clock_timestamp())";
            sqlx::query(note).bind(&key).execute(pool).await.expect("a note");
            holder.rollback().await.expect("the row is unlocked");
        };
        let (called, ()) = tokio::join!(scene.call(&store), let_go);
        called.unwrap_or_else(|error| panic!("{act:?}: {error:?}"));
        let promised = match act {
            Act::New | Act::TakenOver | Act::Retried | Act::Expired | Act::Reissued => {
                "lease_until >= at + interval '60 seconds'"
            }
            Act::Renew => "lease_until >= at + interval '120 seconds'",
            Act::Checkpoint => "repeat_until >= at + interval '1 hour'",
            // The end is counted from the sending of the statement, and the retention from the end.
            Act::Complete | Act::Release => "ended_at < at AND expires_at >= ended_at + interval '1 hour'",
            Act::Resolve => "ended_at >= at AND expires_at >= at + interval '1 hour'",
        };
        let kept = format!("SELECT {promised} FROM idempotency_key JOIN let_go USING (key) WHERE key = $1");
        let kept: bool = sqlx::query_scalar(sqlx::AssertSqlSafe(kept))
            .bind(&key)
            .fetch_one(pool)
            .await
            .expect("the server compares");
        assert!(kept, "{act:?}: not {promised}");
    }
}
