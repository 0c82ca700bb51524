//! A worker on another connection finishes operations that their clients abandoned.

use std::{
    assert_matches,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use idem_core::{
    BoxError, Effect, Engine, Operation, Policy, StoredResponse,
    engine::{Answer, Completed, ProviderKey, RunError},
    store::{State, StoredRequest},
    worker::{Handler, Worker},
};
use idem_postgres::PostgresStore;
use tokio::{sync::Barrier, task::JoinSet};

use crate::rig::{LEASE, Rig, id, print};

/// The key and the body of each call that reached the provider. The reply to the first call is lost.
type Calls = Arc<Mutex<Vec<(String, Vec<u8>)>>>;

/// Every possible byte, since no part of the way may treat the body as text.
fn order() -> Vec<u8> {
    (0..=u8::MAX).collect()
}

async fn charge(mut op: Operation, order: Vec<u8>, calls: Calls) -> Result<Completed, BoxError> {
    let call = async |key: ProviderKey| {
        let mut calls = calls.lock().expect("no panic inside");
        calls.push((key.hex(), order.clone()));
        let lost = || std::io::Error::other("the connection broke");
        if calls.len() == 1 { Err(lost().into()) } else { Ok(calls.len()) }
    };
    let charge = op.effect("charge", Effect::keyed(Duration::from_hours(24)), call).await?;
    Ok(op.complete(StoredResponse::json(201, &charge)?).await?)
}

async fn ask(store: PostgresStore, calls: Calls) -> Result<Answer, RunError<BoxError>> {
    let (engine, asked) = (Engine::new(store), StoredRequest::new("charges", order()).expect("valid"));
    let prepared = engine.prepare(id("k"), print(1), &policy()).store_request(asked);
    prepared.run(move |op| charge(op, order(), calls)).await
}

fn policy() -> Policy {
    Policy::default().lease(LEASE)
}

fn worker(store: &PostgresStore, calls: Calls) -> Worker {
    let work = move |op, order: Bytes| charge(op, order.to_vec(), Arc::clone(&calls));
    Worker::new(store).finish("charges", Handler::new(&Engine::new(store.clone()), policy(), Ok, work))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_workers_and_a_late_client_finishes_with_the_same_key_and_body() {
    for _ in 0..5 {
        let (rig, calls) = (Rig::new().await, Calls::default());
        assert_matches!(ask(rig.store.clone(), Arc::clone(&calls)).await, Err(RunError::Work(_)));
        let record = rig.record(&id("k")).await.expect("there is a record");
        assert_eq!(record.request.map(|asked| asked.data().to_vec()), Some(order()));
        rig.elapse(Worker::GRACE).await;
        let barrier = Arc::new(Barrier::new(3));
        let mut racers = JoinSet::new();
        for _ in 0..2 {
            let (worker, barrier) = (worker(&rig.another(2).await, Arc::clone(&calls)), Arc::clone(&barrier));
            racers.spawn(async move {
                barrier.wait().await;
                let report = worker.pass().await.expect("the server answers");
                assert!(report.settled + report.unsettled <= 1, "{report:?}");
            });
        }
        let client = ask(rig.another(2).await, Arc::clone(&calls));
        racers.spawn(async move {
            barrier.wait().await;
            let got = client.await;
            let fine =
                matches!(got, Ok(Answer::Executed(_) | Answer::Replayed(_) | Answer::InProgress { .. }));
            assert!(fine, "{got:?}");
        });
        racers.join_all().await;
        let record = rig.record(&id("k")).await.expect("there is a record");
        let State::Completed { response, .. } = record.state else { panic!("it is completed: {record:?}") };
        assert_eq!((response.body().as_ref(), record.request), (&b"2"[..], None));
        match ask(rig.store.clone(), Arc::clone(&calls)).await {
            Ok(Answer::Replayed(late)) => assert_eq!(late, response, "byte for byte"),
            other => panic!("the late client gets the answer: {other:?}"),
        }
        let calls = calls.lock().expect("no panic inside");
        let [first, second] = &**calls else { panic!("two calls: {calls:?}") };
        assert_eq!(first, second);
    }
}
