//! Postgres crashes between an unsynced claim and the first effect, and really loses the claim. Its owner lives on.

use std::{
    assert_matches,
    process::Command,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures_util::future::join_all;
use idem::{
    BoxError, Effect, Engine, Job, JobError, JobName, KeyStatus, Operation, Policy, PostgresStore,
    outbox::Relay,
    redis_cache::{Hints, NegativeCache},
    worker::Worker,
};
use idem_test_support::{Database, Pooler, Postgres, Redis, elapse_all, patient};
use serde::{Deserialize, Serialize};
use sqlx::PgPool;
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{sleep, timeout},
};

const KEYED: Effect = Effect::keyed(Duration::from_hours(6));

/// No renewal is due in a test, which would take the claims to the disk.
const PAY: JobName<First> =
    JobName::new("pay").policy(|| Policy::default().lease(Duration::from_mins(3))).concurrency(FIRSTS.len());

/// What the job does first.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum First {
    Keyed,
    AtMostOnce,
    Repeatable,
    List,
    Whole,
    Step,
    Result,
}

const FIRSTS: [First; 7] = [
    First::Keyed,
    First::AtMostOnce,
    First::Repeatable,
    First::List,
    First::Whole,
    First::Step,
    First::Result,
];

#[derive(Clone, Copy, PartialEq)]
enum Way {
    Direct,
    Pooler,
    Redis,
}

/// What the runs of the job share with the test.
#[derive(Clone)]
struct State {
    store: PostgresStore,
    calls: Arc<Mutex<Vec<First>>>,
    /// The number of runs that have begun. The first of each kind waits for `go_on`.
    begun: watch::Sender<usize>,
    go_on: watch::Sender<bool>,
}

async fn pay(mut op: Operation, state: State, first: First) -> Result<(), BoxError> {
    let mut is_held = false;
    state.begun.send_modify(|begun| {
        *begun += 1;
        is_held = *begun <= FIRSTS.len();
    });
    if is_held {
        state.go_on.subscribe().wait_for(|go_on| *go_on).await?;
    }
    let note = || state.calls.lock().unwrap().push(first);
    let call = async |_| {
        note();
        Ok(())
    };
    match first {
        First::Keyed => op.effect("pay", KEYED, call).await?,
        First::AtMostOnce => op.effect("pay", Effect::at_most_once(), call).await?,
        First::Repeatable => op.effect("pay", Effect::repeatable(), call).await?,
        First::List => drop(op.effects([("pay", ())], Effect::repeatable(), 1, |(), key| call(key)).await?),
        First::Whole => op.at_most_once().await.map(|()| note())?,
        First::Step => {
            state.store.step(&mut op, "pay", async |_| Ok::<_, BoxError>(())).await?;
            note();
        }
        First::Result => {}
    }
    Ok(())
}

struct Shop {
    engine: Engine,
    job: Job<First, ()>,
    state: State,
    database: Database,
    _pooler: Option<Pooler>,
    _redis: Option<Redis>,
    server: Postgres,
}

impl Shop {
    async fn open(way: Way) -> Self {
        let server = Postgres::builder().setting("autovacuum", "off").setting("bgwriter_lru_maxpages", "0");
        let server = server.start().await;
        let database = server.database().await;
        let pooler = if way == Way::Pooler { Some(Pooler::to(&database).await) } else { None };
        let options = pooler.as_ref().map_or_else(|| database.options(), Pooler::options);
        let pool = PostgresStore::pool_options().connect_lazy_with(options);
        let store = PostgresStore::with(pool, patient()).await.unwrap();
        store.migrate().await.unwrap();
        let redis = if way == Way::Redis { Some(Redis::own().await) } else { None };
        let engine = match &redis {
            Some(redis) => Engine::new(NegativeCache::new(store.clone(), Hints::open(&redis.url()).unwrap())),
            None => Engine::new(store.clone()),
        };
        // The first claim of a process is synced.
        Job::new(&engine, "first", async |_, (): ()| Ok(())).run("k", ()).await.unwrap();
        let state = State {
            store,
            calls: Arc::default(),
            begun: watch::Sender::new(0),
            go_on: watch::Sender::new(false),
        };
        let job = PAY.job(&engine, state.clone(), pay);
        Self { engine, job, state, database, _pooler: pooler, _redis: redis, server }
    }

    async fn direct(&self) -> PgPool {
        self.database.pool(1).await
    }

    async fn records(&self) -> i64 {
        let count = sqlx::query_scalar("SELECT count(*) FROM idempotency_key WHERE key <> 'k'");
        count.fetch_one(&self.direct().await).await.unwrap()
    }

    /// Lets `start` claim a key of each kind, and loses those claims.
    async fn lose_claims<T>(&self, start: impl FnOnce() -> T) -> T {
        let direct = self.direct().await;
        sqlx::raw_sql("CHECKPOINT").execute(&direct).await.unwrap();
        // Only a commit that waits then reaches the log.
        let writer = sqlx::query_scalar("SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'");
        let writer: i32 = writer.fetch_one(&direct).await.unwrap();
        assert!(Command::new("sh").args(["-c", &format!("kill -STOP {writer}")]).status().unwrap().success());
        let started = start();
        self.state.begun.subscribe().wait_for(|begun| *begun == FIRSTS.len()).await.unwrap();
        assert_eq!(self.records().await, 7);
        self.server.kill().await;
        self.server.start().await;
        assert_eq!(self.records().await, 0, "the claims are lost");
        started
    }

    async fn lose_owners(&self) -> Vec<JoinHandle<Result<(), JobError>>> {
        let own = |first| {
            let job = self.job.clone();
            tokio::spawn(async move { job.run(first, first).await })
        };
        self.lose_claims(|| FIRSTS.map(own).into()).await
    }

    /// Lets the owners of the lost claims go on. None of them may call, or get a result.
    async fn end(&self, owners: Vec<JoinHandle<Result<(), JobError>>>) {
        let before = self.calls();
        self.state.go_on.send_replace(true);
        for (first, ended) in FIRSTS.into_iter().zip(join_all(owners).await) {
            assert_matches!(ended, Ok(Err(JobError::Retry(_))), "{first:?}: {ended:?}");
        }
        assert_eq!(self.calls(), before);
    }

    /// Repeats each job until it has a result or is cancelled. Returns the number of results.
    async fn retry(&self) -> usize {
        let retry = async |first| loop {
            match self.job.run(first, first).await {
                Ok(()) => return 1,
                Err(JobError::Cancelled) => return 0,
                Err(JobError::Retry(_)) => sleep(Duration::from_millis(50)).await,
                Err(error) => panic!("{first:?}: {error}"),
            }
        };
        timeout(Duration::from_mins(2), join_all(FIRSTS.map(retry))).await.unwrap().into_iter().sum()
    }

    /// Waits until the store has noticed the restart.
    async fn reconnect(&self) {
        let id = self.job.id("none").unwrap();
        while self.engine.status(&id).await.is_err() {
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// The number of calls of each kind.
    fn calls(&self) -> [usize; 7] {
        let calls = self.state.calls.lock().unwrap();
        FIRSTS.map(|first| calls.iter().filter(|call| **call == first).count())
    }
}

const EACH_ONCE: [usize; 7] = [1, 1, 1, 1, 1, 1, 0];

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_makes_the_only_call_while_the_first_owner_still_runs() {
    for way in [Way::Direct, Way::Pooler] {
        let shop = Shop::open(way).await;
        let owners = shop.lose_owners().await;
        assert_eq!(shop.retry().await, 7);
        shop.end(owners).await;
        assert_eq!(shop.calls(), EACH_ONCE);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_owner_and_the_worker_call_nothing_and_a_later_retry_does() {
    for way in [Way::Direct, Way::Pooler, Way::Redis] {
        let shop = Shop::open(way).await;
        let owners = shop.lose_owners().await;
        shop.reconnect().await;
        shop.end(owners).await;
        elapse_all(&shop.direct().await, "idempotency_key", Duration::from_hours(1)).await;
        Worker::new(&shop.state.store).job(&shop.job).pass().await.unwrap();
        assert_eq!((shop.calls(), shop.records().await), ([0; 7], 0));
        assert_eq!((shop.retry().await, shop.calls()), (7, EACH_ONCE));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_holds_against_the_first_owner() {
    for way in [Way::Direct, Way::Redis] {
        let shop = Shop::open(way).await;
        let owners = shop.lose_owners().await;
        shop.reconnect().await;
        for first in FIRSTS {
            assert_eq!(shop.job.cancel(first).await.unwrap(), KeyStatus::Cancelled);
        }
        shop.end(owners).await;
        assert_eq!((shop.retry().await, shop.calls()), (0, [0; 7]));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_keeps_the_job_and_runs_it_again() {
    let shop = Shop::open(Way::Direct).await;
    let store = &shop.state.store;
    let mut tx = store.pool().begin().await.unwrap();
    for first in FIRSTS {
        store.outbox().add(&mut tx, PAY.message(first, first).unwrap()).await.unwrap();
    }
    store.commit(tx).await.unwrap();
    let relay = || Relay::without_publisher(store.clone()).job(&shop.job);
    let first = relay();
    let pass = shop.lose_claims(|| tokio::spawn(async move { first.pass().await })).await;
    shop.reconnect().await;
    shop.state.go_on.send_replace(true);
    drop(pass.await.unwrap());
    assert_eq!(shop.calls(), [0; 7]);
    elapse_all(&shop.direct().await, "idempotency_key", Duration::from_hours(1)).await;
    relay().pass().await.unwrap();
    assert_eq!((shop.calls(), shop.records().await), (EACH_ONCE, 7));
}
