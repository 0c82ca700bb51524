//! Dropped calls: they may still happen, and they do not delay other calls.

use std::{assert_matches, future::poll_fn, pin::pin, task::Poll, time::Duration};

use futures_util::future::join_all;
use idem_core::{BoxError, Engine, Operation, Policy, admin::Admin, engine::Answer};
use idem_postgres::{PostgresStore, Settings};
use tokio::time::timeout;

use crate::{
    acts::{Act, Scene},
    rig::{Rig, answer, id, print},
};

const PATIENT: Duration = Duration::from_mins(1);

/// A store with its own pool that waits for locks longer than any test takes.
pub(crate) async fn patient(rig: &Rig, connections: u32) -> PostgresStore {
    let settings = Settings::new().lock_timeout(PATIENT).and_then(|it| it.call_timeout(PATIENT));
    PostgresStore::with(rig.database.pool(connections).await, settings.expect("in range"))
        .await
        .expect("a store")
}

#[tokio::test]
async fn dropped_calls_give_their_connections_up_while_their_statements_wait() {
    let rig = Rig::new().await;
    let store = patient(&rig, 2).await;
    for act in Act::ALL.into_iter().filter(|act| *act != Act::New) {
        let key = format!("{act:?}");
        let scene = Scene::of(&rig, act, &key).await;
        let mut holder = rig.store.pool().begin().await.expect("a transaction");
        let hold = "SELECT 1 FROM idempotency_key WHERE key = $1 FOR UPDATE";
        sqlx::query(hold).bind(&key).execute(&mut *holder).await.expect("the row is held");
        for number in 1..=2 {
            tokio::select! {
                biased;
                called = scene.call(&store) => panic!("{act:?}: the row is held: {called:?}"),
                () = rig.blocked(number) => {}
            }
        }
        let third = timeout(Duration::from_secs(10), store.find(&scene.id)).await;
        assert_matches!(third, Ok(Ok(Some(_))), "{act:?}: {third:?}");

        holder.rollback().await.expect("the row is unlocked");
        // The dropped calls finish now, and their sessions end.
        rig.blocked(0).await;
        let sessions = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
            AND query LIKE 'WITH%FOR NO KEY UPDATE%' AND state = 'active' AND pid <> pg_backend_pid()";
        rig.until(sessions, 0).await;
        let record = scene.record(&rig).await.expect("a record");
        assert!(record.version > 1, "{act:?}: the dropped call must still happen");
    }
}

/// Polls `call` each time it is woken, at most `polls` times, and then drops it.
async fn dropped_after<T: Send>(polls: usize, call: impl Future<Output = T> + Send) -> Option<T> {
    let mut call = pin!(call);
    let mut left = polls;
    poll_fn(move |context| {
        left -= 1;
        match call.as_mut().poll(context) {
            Poll::Ready(done) => Poll::Ready(Some(done)),
            Poll::Pending if left == 0 => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

#[tokio::test]
async fn every_call_may_be_dropped_at_any_moment_and_sent_again() {
    let rig = Rig::new().await;
    let named =
        PostgresStore::with(rig.database.pool(2).await, crate::rig::patient()).await.expect("a store");
    let unnamed =
        PostgresStore::with(rig.database.pool(2).await, crate::rig::patient()).await.expect("a store");
    unnamed.without_names();
    let mut dropped = 0;
    for (name, store) in [("named", named), ("unnamed", unnamed)] {
        for act in Act::ALL {
            for polls in 1.. {
                assert!(polls < 1000, "{act:?} never ends");
                let scene = Scene::of(&rig, act, &format!("{name}-{act:?}-{polls}")).await;
                let ended = dropped_after(polls, scene.call(&store)).await;
                if let Some(ended) = ended {
                    ended.unwrap_or_else(|error| panic!("{act:?} in {polls}: {error:?}"));
                    break;
                }
                dropped += 1;
                let settled = timeout(Duration::from_secs(10), scene.settle(&store, None)).await;
                assert!(settled.is_ok(), "{act:?} after {polls}: the pool is stuck");
            }
        }
    }
    assert!(dropped > 0, "no call had to wait");
    let open = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()
        AND state LIKE 'idle in transaction%'";
    rig.until(open, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_connection_is_enough_for_all_callers() {
    const KEYS: usize = 20;
    let rig = Rig::new().await;
    let pool = rig.database.pool(1).await;
    let engine =
        Engine::new(PostgresStore::with(pool.clone(), crate::rig::patient()).await.expect("a store"));
    let callers = (0..KEYS * 3).map(|caller| {
        let (engine, pool) = (engine.clone(), pool.clone());
        let at_most_once = caller % 2 == 1;
        async move {
            let key = id(&format!("key-{}", caller % KEYS));
            loop {
                let pool = pool.clone();
                // The work needs the pool's only connection too.
                let work = async move |mut op: Operation| {
                    if at_most_once {
                        op.at_most_once().await?;
                    }
                    sqlx::query("SELECT 1").execute(&pool).await?;
                    Ok::<_, BoxError>(op.complete(answer()).await?)
                };
                match engine.run(key.clone(), print(1), &Policy::default(), work).await {
                    Ok(Answer::Executed(sent) | Answer::Replayed(sent)) => return assert_eq!(sent, answer()),
                    Ok(Answer::InProgress { .. }) => tokio::task::yield_now().await,
                    other => panic!("{other:?}"),
                }
            }
        }
    });
    timeout(Duration::from_mins(1), join_all(callers)).await.expect("every caller is answered");
}
