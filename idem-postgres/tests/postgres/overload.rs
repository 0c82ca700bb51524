//! More requests at the same time than a slow server can record.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use idem_core::{BoxError, Effect, Engine, Operation, Policy, engine::Answer};

use idem_postgres::{PostgresStore, Settings};

use crate::rig::{Rig, answer, id, pool, print};

async fn slow(each: &str) -> Rig {
    let rig = Rig::new().await;
    let slow = format!(
        "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.2); RETURN NULL; END';
         CREATE TRIGGER slow AFTER INSERT OR UPDATE ON idempotency_key FOR EACH {each} EXECUTE FUNCTION slow()"
    );
    rig.sql(slow).await;
    rig
}

/// Sends charges with different keys to a server that needs 200 ms for each of these. Returns how many were served.
async fn charge_at_once(requests: usize, each: &str, settings: Settings, wait: Duration) -> usize {
    let rig = slow(each).await;
    let store = PostgresStore::with(pool(&rig.database, 32), settings).await.expect("a store");
    let (engine, charges) = (Engine::new(store), Arc::new(AtomicUsize::new(0)));
    let policy = Policy::default();
    let ran = join_all((0..requests).map(|number| {
        let charges = Arc::clone(&charges);
        let work = async move |mut op: Operation| {
            op.at_most_once().await?;
            charges.fetch_add(1, Ordering::SeqCst);
            Ok::<_, BoxError>(op.complete(answer()).await?)
        };
        engine.prepare(id(&format!("charge-{number}")), print(1), &policy).wait(wait).run(work)
    }))
    .await;
    let served = ran.iter().filter(|ran| matches!(ran, Ok(Answer::Executed(_)))).count();
    assert_eq!(engine.drain(Policy::MAX_EXECUTION).await, 0, "runs go on without their callers");
    let paid = charges.load(Ordering::SeqCst);
    let recorded = rig.count("SELECT count(*) FROM idempotency_key WHERE status = 'completed'").await;
    // A claim whose answer was late may still be there. It charged nothing, so the client may try again.
    let marked =
        rig.count("SELECT count(*) FROM idempotency_key WHERE status = 'in_progress' AND repeat_until = '-infinity'").await;
    assert_eq!((usize::try_from(recorded).ok(), marked), (Some(paid), 0), "every charge has its answer");
    served
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_overloaded_server_records_every_charge_and_refuses_the_others() {
    // As `idem-http` does with its defaults.
    for requests in [1500, 3000] {
        let served = charge_at_once(requests, "ROW", Settings::new(), Duration::from_secs(10)).await;
        println!("{served} of {requests} charges were served");
        assert!(served > 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_disk_delays_a_rush_and_refuses_no_charge() {
    let patient = Settings::new().call_timeout(Duration::from_mins(5)).expect("a timeout");
    assert_eq!(charge_at_once(1500, "STATEMENT", patient, Duration::from_mins(10)).await, 1500);
}

/// The README's handler, with the pool of `connect`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: tests/verification/run overload"]
async fn an_overloaded_server_commits_an_order_for_every_charge() {
    let rig = slow("ROW").await;
    rig.sql("CREATE TABLE orders (item text)").await;
    let store = PostgresStore::connect(&rig.database.url()).await.expect("a store");
    let (engine, charges) = (Engine::new(store.clone()), Arc::new(AtomicUsize::new(0)));
    let policy = Policy::default();
    join_all((0..1500).map(|number| {
        let (store, charges) = (store.clone(), Arc::clone(&charges));
        let work = move |mut op: Operation| async move {
            let keyed = Effect::keyed(Duration::from_hours(6));
            op.effect("charge", keyed, async |_| Ok(charges.fetch_add(1, Ordering::SeqCst))).await?;
            let mut tx = store.begin(op).await?;
            sqlx::query("INSERT INTO orders VALUES ('book')").execute(&mut *tx).await?;
            Ok::<_, BoxError>(tx.complete(answer()).await?)
        };
        engine
            .prepare(id(&format!("charge-{number}")), print(1), &policy)
            .wait(Duration::from_secs(10))
            .run(work)
    }))
    .await;
    assert_eq!(engine.drain(Policy::MAX_EXECUTION).await, 0, "runs go on without their callers");
    let orders = rig.count("SELECT count(*) FROM orders").await;
    println!("{orders} of 1500 orders were served");
    assert_eq!(usize::try_from(orders), Ok(charges.load(Ordering::SeqCst).max(1)));
}
