//! The synchronous standby stops under load, while claims do not wait for it.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use idem_core::{
    Effect, Engine, Error, Job, JobError, KeyStore as _, Operation, Policy, error::ErrorKind, worker::Worker,
};
use idem_postgres::PostgresStore;
use idem_test_helpers::rounds;
use idem_test_support::Postgres;
use tokio::{runtime::Runtime, time::sleep};

use super::{in_the_end, name_standby, pause, settings, shop, standbys::Standby};
use crate::rig::{Rig, answer, id, pool_to};

const EFFECTS: [(&str, Effect); 3] = [
    ("keyed", Effect::keyed(Duration::from_hours(6))),
    ("once", Effect::at_most_once()),
    ("again", Effect::repeatable()),
];

/// The numbers of orders.
type Orders = Arc<Mutex<Vec<usize>>>;

fn jobs(engine: &Engine, settle_within: Duration, charged: &Orders) -> [Job<usize, ()>; 3] {
    EFFECTS.map(|(name, effect)| {
        let charged = Arc::clone(charged);
        let work = async move |mut op: Operation, order: usize| {
            let charge = async |_| {
                charged.lock().unwrap().push(order);
                Ok(())
            };
            Ok(op.effect("charge", effect, charge).await?)
        };
        Job::new(engine, name, work).policy(Policy::default().settle_within(settle_within))
    })
}

/// Runs a job, and notes its order if the caller reads that nothing was done.
async fn order(job: Job<usize, ()>, order: usize, refused: Orders) {
    if let Err(JobError::Retry(error)) = job.run(order, order).await
        && let Some(error) = error.downcast_ref::<Error>()
        && matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::EffectNotDone)
    {
        refused.lock().unwrap().push(order);
    }
}

async fn finish_with_a_worker(rig: &Rig, charged: &Orders) {
    rig.until("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'", 0).await;
    let jobs = jobs(&Engine::new(rig.store.clone()), Duration::from_mins(10), charged);
    let worker = jobs.iter().fold(Worker::new(&rig.store), Worker::job);
    for _ in 0..20 {
        rig.elapse(Duration::from_mins(10)).await;
        worker.pass().await.unwrap();
    }
    let open = sqlx::query_scalar(
        "SELECT concat_ws(' ', scope, token, recovery_point, convert_from(recovery_data, 'UTF8'))
         FROM idempotency_key WHERE status = 'in_progress'",
    );
    let open: Vec<String> = open.fetch_all(&rig.direct).await.unwrap();
    assert!(open.is_empty(), "nothing is in doubt or blocked: {open:#?}");
}

/// With `IDEM_ROUNDS=all`, the standby is away for a minute.
async fn stop_the_standby(is_killed: bool) {
    // Otherwise the server would disconnect the stopped standby, which does not connect again.
    let server = Postgres::builder().setting("wal_sender_timeout", "0").start().await;
    let rig = shop(&server).await;
    let standby = Standby::of(&server, &rig).await;
    // The service has its own runtime, whose end stands for a kill.
    let service = Runtime::new().unwrap();
    let options = rig.database.options();
    let store = service.spawn(async { PostgresStore::with(pool_to(options, 8), settings(1000)).await });
    let store = store.await.unwrap().unwrap();
    assert!(!store.takes_unsynced_claims(), "a new process starts synced");
    let confirmed = async || {
        let store = store.clone();
        let confirm = async move {
            while store.key_status(&id("k")).await.is_err() || !store.takes_unsynced_claims() {
                pause().await;
            }
        };
        in_the_end(service.spawn(confirm)).await.unwrap();
    };
    rig.store.complete(&rig.take(&id("k")).await, &answer(), Policy::RETENTION).await.unwrap();
    confirmed().await;

    standby.freeze();
    let (charged, refused) = (Orders::default(), Orders::default());
    let engine = Engine::new(store.clone());
    let jobs = jobs(&engine, Duration::from_secs(2), &charged);
    for (number, job) in (0..rounds(150, 3000)).zip(jobs.iter().cycle()) {
        service.spawn(order(job.clone(), number, Arc::clone(&refused)));
        sleep(Duration::from_millis(20)).await;
    }
    in_the_end(async {
        while store.takes_unsynced_claims() {
            pause().await;
        }
    })
    .await;
    assert!(charged.lock().unwrap().is_empty(), "no call follows an unconfirmed claim");
    if is_killed {
        service.shutdown_background();
        standby.signal("CONT");
    } else {
        standby.signal("CONT");
        confirmed().await;
        assert_eq!(engine.drain(Duration::from_mins(2)).await, 0);
        service.shutdown_background();
    }

    finish_with_a_worker(&rig, &charged).await;
    name_standby(&rig, "").await;
    let (mut charged, refused) = (charged.lock().unwrap().clone(), refused.lock().unwrap().clone());
    assert!(!charged.is_empty(), "the first orders have their claims");
    assert!(refused.iter().all(|order| !charged.contains(order)), "{refused:?} {charged:?}");
    charged.sort_unstable();
    assert!(charged.is_sorted_by(|a, b| a < b), "{charged:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_outlives_the_outage_leaves_no_doubt_and_no_charge_after_a_refusal() {
    stop_the_standby(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_that_is_killed_in_the_outage_leaves_no_doubt_and_no_charge_after_a_refusal() {
    stop_the_standby(true).await;
}
