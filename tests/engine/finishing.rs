//! Operations whose clients do not come back, and the worker that finishes them.

mod meanwhile;

use std::{
    assert_matches,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use idem::{
    BoxError, Effect, Engine, KeyId, KeyStore, Operation, Policy, Scope,
    admin::{Admin, Doubt},
    engine::{Answer, Completed, Ending, ProviderKey, RunError},
    store::{Claim, ClaimOutcome, ClaimRequest, RecoveryPoint, Repeat, State, StoredRequest},
    worker::{Handler, Report, Worker},
};

use crate::{
    gateway::{Does, Gateway, KEYED},
    rig::{LEASE, Ran, Result, Rig, answer, decided, id, pay, replayed, resumable, same},
};

const KEEP: Duration = Duration::from_hours(24);
const ORDER: &[u8] = b"{\"amount\": 500}";
const NOTHING: Report = Report { swept: 0, settled: 0, unsettled: 0 };
const SETTLED: Report = Report { settled: 1, ..NOTHING };
const UNSETTLED: Report = Report { unsettled: 1, ..NOTHING };

fn order() -> StoredRequest {
    StoredRequest::new("charges", ORDER).expect("valid")
}

fn key(number: usize) -> KeyId {
    KeyId::new(Scope::new("tenant 7").expect("valid"), format!("order-{number}").parse().expect("valid"))
}

/// The claim of a process that has died since.
async fn claimed(rig: &Rig, id: KeyId, asked: Option<StoredRequest>) -> Claim {
    let mut request = ClaimRequest::new(id, same(), LEASE, KEEP).expect("valid");
    request.request = asked;
    match rig.store.claim(&request).await {
        Ok(ClaimOutcome::Claimed(claim)) => claim,
        other => panic!("the key is free: {other:?}"),
    }
}

/// Creates abandoned operations. The first is the oldest, and all are old enough for the worker.
async fn abandoned(rig: &Rig, operations: usize) {
    for number in 0..operations {
        let _owner = claimed(rig, key(number), Some(order())).await;
        rig.clock.advance(Duration::from_millis(1));
    }
    rig.clock.advance(LEASE + Worker::GRACE);
}

/// A worker whose runs are counted like the runs of the rig.
fn worker<Fut>(rig: &Rig, work: impl Fn(Operation) -> Fut + Send + Sync + 'static) -> Worker
where
    Fut: Future<Output = Result<Completed>> + Send + 'static,
{
    let runs = Arc::clone(&rig.runs);
    let handler = handler(&rig.other(), move |op, _| {
        runs.fetch_add(1, Ordering::SeqCst);
        work(op)
    });
    Worker::new(&rig.faulty).finish("charges", handler)
}

fn handler<Fut, R>(engine: &Engine, work: impl Fn(Operation, Bytes) -> Fut + Send + Sync + 'static) -> Handler
where
    Fut: Future<Output = Result<R>> + Send + 'static,
    R: Into<Ending>,
{
    Handler::new(engine, resumable().policy, Ok, work)
}

async fn pass(worker: &Worker) -> Report {
    worker.pass().await.expect("memory answers")
}

/// Charges by the captured request, and answers with the charge.
async fn charge(mut op: Operation, request: Vec<u8>, seen: Seen, does: Does) -> Result<Completed> {
    let call = async |key: ProviderKey| {
        let sent = (key.hex(), request.clone());
        seen.sent.lock().expect("no panic inside").push(sent);
        seen.gateway.call(&key, does)
    };
    let charge: String = op.effect("charge", KEYED, call).await?;
    Ok(op.complete(answer(201, "paid").header("charge", charge)).await?)
}

/// The key and the body of a call.
type Call = (String, Vec<u8>);

/// The calls that the provider got.
#[derive(Clone, Default)]
struct Seen {
    gateway: Gateway,
    sent: Arc<Mutex<Vec<Call>>>,
}

/// A client's request that the claim stores.
async fn ask(rig: &Rig, seen: &Seen, does: Does) -> Ran {
    let (seen, asked) = (seen.clone(), order());
    let prepared = rig.engine.prepare(id(), same(), &resumable().policy).store_request(asked);
    prepared.run(move |op| charge(op, ORDER.to_vec(), seen, does)).await
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_operation_is_finished_and_its_client_gets_that_answer() {
    let rig = Rig::new();
    drop(claimed(&rig, id(), Some(order())).await);
    rig.clock.advance(LEASE + Worker::GRACE);
    let seen = Seen::default();
    let handled = seen.clone();
    let work = move |op, request: Bytes| charge(op, request.to_vec(), handled.clone(), Does::Charges);
    let worker = Worker::new(&rig.store).finish("charges", handler(&rig.other(), work));
    assert_eq!(pass(&worker).await, SETTLED);
    let record = rig.record().await;
    let State::Completed { response, .. } = &record.state else { panic!("it is completed: {record:?}") };
    assert_eq!((record.token, record.request), (2, None), "the captured request is deleted");
    match ask(&rig, &seen, Does::Charges).await {
        Ok(Answer::Replayed(late)) => assert_eq!(late, *response, "byte for byte"),
        other => panic!("the late client gets the answer: {other:?}"),
    }
    assert_eq!(seen.gateway.calls().len(), 1);
    assert_eq!(pass(&worker).await, NOTHING);
}

#[tokio::test(start_paused = true)]
async fn the_provider_sees_the_same_key_and_the_same_body_again() {
    let (rig, seen) = (Rig::new(), Seen::default());
    assert_matches!(ask(&rig, &seen, Does::Hides).await, Err(RunError::Work(_)), "its answer was lost");
    rig.clock.advance(Worker::GRACE);
    let handled = seen.clone();
    let work = move |op, request: Bytes| charge(op, request.to_vec(), handled.clone(), Does::Charges);
    let worker = Worker::new(&rig.store).finish("charges", handler(&rig.other(), work));
    assert_eq!(pass(&worker).await, SETTLED);
    let sent = seen.sent.lock().expect("no panic inside");
    let [first, second] = &**sent else { panic!("two calls: {sent:?}") };
    assert_eq!(first, second);
    assert_eq!(first.1, ORDER);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_taken_up_before_its_grace_is_over() {
    let rig = Rig::new();
    let claim = claimed(&rig, id(), Some(order())).await;
    let worker = worker(&rig, pay);
    assert_eq!(pass(&worker).await, NOTHING, "it is at work");
    rig.clock.advance(LEASE + Worker::GRACE.saturating_sub(Duration::from_millis(1)));
    assert_eq!(pass(&worker).await, NOTHING, "its client may still come");
    rig.store.renew(&claim, LEASE).await.expect("its own");
    rig.clock.advance(Duration::from_millis(1));
    assert_eq!(pass(&worker).await, NOTHING, "the client was slow");
    rig.clock.advance(LEASE + Worker::GRACE);
    assert_eq!((pass(&worker).await, rig.runs()), (SETTLED, 1));
}

#[tokio::test(start_paused = true)]
async fn an_operation_in_doubt_is_finished_only_after_a_decision() {
    let rig = Rig::new();
    let claim = claimed(&rig, id(), Some(order())).await;
    let mark = RecoveryPoint::new(1, "sms", r#"{"v":1,"effects":[{"name":"sms","open":"never"}]}"#);
    rig.store.checkpoint(&claim, &mark.expect("valid"), Repeat::Never).await.expect("its own");
    rig.clock.advance(LEASE + Worker::GRACE);
    let worker = worker(&rig, async |mut op: Operation| {
        let _: u64 = op.effect("sms", Effect::at_most_once(), async |_| panic!("it was sent")).await?;
        pay(op).await
    });
    assert_eq!((pass(&worker).await, rig.runs()), (NOTHING, 0));
    let seen = rig.record().await;
    let doubt = Doubt::of(&seen).expect("a readable journal");
    let decision = doubt.happened("sms", &1_u64).and_then(Doubt::resume).expect("one open effect");
    rig.store.resolve(&seen, &decision, &decided(), KEEP).await.expect("in doubt");
    assert_eq!(pass(&worker).await, SETTLED);
}

#[tokio::test(start_paused = true)]
async fn operations_without_a_request_or_a_handler_are_left_alone() {
    for asked in [None, Some(StoredRequest::new("refunds", ORDER).expect("valid"))] {
        let rig = Rig::new();
        drop(claimed(&rig, id(), asked).await);
        rig.clock.advance(LEASE + Worker::GRACE);
        let before = rig.record().await;
        assert_eq!(pass(&worker(&rig, pay)).await, NOTHING);
        assert_eq!((rig.record().await, rig.runs()), (before, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_decoding_panics_stops_no_other() {
    let rig = Rig::new();
    drop(claimed(&rig, key(0), Some(StoredRequest::new("charges", "odd").expect("valid"))).await);
    drop(claimed(&rig, key(1), Some(order())).await);
    rig.clock.advance(LEASE + Worker::GRACE);
    let read = |data: Bytes| {
        assert_eq!(data, ORDER, "a bug");
        Ok(data)
    };
    let handler = Handler::new(&rig.other(), resumable().policy, read, |op, _| pay(op));
    let worker = Worker::new(&rig.store).finish("charges", handler);
    assert_eq!(pass(&worker).await, Report { settled: 1, unsettled: 1, ..NOTHING });
}

#[tokio::test(start_paused = true)]
async fn a_released_operation_is_not_finished_without_its_client() {
    let rig = Rig::new();
    let claim = claimed(&rig, id(), Some(order())).await;
    rig.store.release(&claim, KEEP).await.expect("its own");
    rig.clock.advance(LEASE + Worker::GRACE);
    assert_eq!((pass(&worker(&rig, pay)).await, rig.runs()), (NOTHING, 0));
}

#[tokio::test(start_paused = true)]
async fn a_try_without_an_answer_leaves_the_operation_where_it_was() {
    for ending in [|| Ending::Unfinished, || Ending::NotDone, || Ending::NotStarted] {
        let rig = Rig::new();
        drop(claimed(&rig, id(), Some(order())).await);
        rig.clock.advance(LEASE + Worker::GRACE);
        let not_yet = handler(&rig.other(), move |_: Operation, _| std::future::ready(Ok(ending())));
        assert_eq!(pass(&Worker::new(&rig.store).finish("charges", not_yet)).await, UNSETTLED);
        let record = rig.record().await;
        assert_eq!((&record.state, record.request), (&State::InProgress, Some(order())));
        rig.clock.advance(Worker::GRACE);
        assert_eq!((pass(&worker(&rig, pay)).await, rig.runs()), (SETTLED, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn failed_operations_are_tried_again_with_growing_pauses() {
    for grace in [Duration::ZERO, Duration::from_secs(40)] {
        tried_with_growing_pauses(grace).await;
    }
}

async fn tried_with_growing_pauses(grace: Duration) {
    let rig = Rig::new();
    drop(claimed(&rig, id(), Some(order())).await);
    rig.clock.advance(LEASE + grace);
    let worker = worker(&rig, async |mut op: Operation| {
        // An operation with a recorded effect stays in progress, and only its lease is released.
        let _: u64 = op.effect("drafted", Effect::repeatable(), async |_| Ok(1)).await?;
        Err("the provider is away".into())
    });
    let worker = worker.grace(grace);
    for (minutes, runs) in [(0, 1), (0, 1), (1, 2), (1, 2), (1, 3), (3, 3), (1, 4)] {
        rig.elapse(Duration::from_mins(minutes)).await;
        let report = pass(&worker).await;
        assert_eq!(rig.runs(), runs);
        assert!(report == UNSETTLED || report == NOTHING, "{report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_number_of_simultaneous_runs_is_limited() {
    let rig = Rig::new();
    abandoned(&rig, 7).await;
    let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let (running, peak) = (Arc::clone(&now), Arc::clone(&most));
    let worker = worker(&rig, move |op| {
        let (running, peak) = (Arc::clone(&running), Arc::clone(&peak));
        async move {
            peak.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            running.fetch_sub(1, Ordering::SeqCst);
            pay(op).await
        }
    });
    assert_eq!(pass(&worker.at_once(3)).await, Report { settled: 7, ..NOTHING });
    assert_eq!(most.load(Ordering::SeqCst), 3);
}

#[tokio::test(start_paused = true)]
async fn at_most_once_work_is_finished_only_if_it_never_began() {
    let rig = Rig::new();
    drop(claimed(&rig, id(), Some(order())).await);
    rig.clock.advance(LEASE + Worker::GRACE);
    let runs = Arc::clone(&rig.runs);
    let policy = Policy::default().lease(LEASE);
    let work = move |mut op: Operation, _: Bytes| {
        runs.fetch_add(1, Ordering::SeqCst);
        async move {
            op.at_most_once().await?;
            Err::<idem::StoredResponse, BoxError>("it broke".into())
        }
    };
    let worker = Worker::new(&rig.store).finish("charges", Handler::new(&rig.other(), policy, Ok, work));
    assert_eq!(pass(&worker).await, UNSETTLED);
    rig.elapse(Duration::from_mins(3)).await;
    assert_eq!((pass(&worker).await, rig.runs()), (NOTHING, 1), "it is in doubt");
    assert!(rig.store.stuck(1).await.expect("memory answers")[0].in_doubt);
}

#[tokio::test(start_paused = true)]
async fn a_store_that_is_away_fails_the_pass_and_no_operation() {
    let rig = Rig::new();
    drop(claimed(&rig, id(), Some(order())).await);
    rig.clock.advance(LEASE + Worker::GRACE);
    rig.faulty.lose_request(idem::conformance::Call::Stuck);
    let runs = Arc::clone(&rig.runs);
    let work = move |op, _| {
        runs.fetch_add(1, Ordering::SeqCst);
        pay(op)
    };
    let worker = Worker::new(&rig.faulty).finish("charges", handler(&rig.engine, work));
    assert!(worker.pass().await.is_err());
    rig.faulty.lose_reply(idem::conformance::Call::Complete);
    assert_eq!((pass(&worker).await, rig.runs()), (SETTLED, 1));
    assert!(replayed(&rig.run(resumable(), pay).await, "paid"));
}
