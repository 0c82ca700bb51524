//! Requests that find all places for runs taken.

use std::{
    assert_matches,
    future::pending,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use idem::{
    Engine, Fingerprint, KeyId, Operation, Scope,
    admin::Admin as _,
    conformance::Call,
    engine::{Answer, Ending, RunError},
    error::ErrorKind,
};
use tokio::{
    sync::{Notify, mpsc},
    task::JoinHandle,
    time::Instant,
};

use crate::rig::{
    LEASE, Ran, Result, Rig, at_most_once, engine_error, executed, pay, replayed, resumable, same,
};

const SECOND: Duration = Duration::from_secs(1);
const WAIT: Duration = Duration::from_secs(10);

fn key(name: &str) -> KeyId {
    KeyId::new(Scope::new("tenant 8").expect("valid"), name.parse().expect("valid"))
}

/// Starts a request that may wait. Its work pays when `go` is notified.
fn request_until(rig: &Rig, name: &str, go: Arc<Notify>) -> JoinHandle<Ran> {
    let (rig, id) = (rig.clone(), key(name));
    tokio::spawn(async move {
        let runs = Arc::clone(&rig.runs);
        let work = async move |op: Operation| {
            runs.fetch_add(1, Ordering::SeqCst);
            go.notified().await;
            pay(op).await
        };
        rig.engine.prepare(id, same(), &resumable().policy).wait(WAIT).run(work).await
    })
}

/// Starts a request that may wait and whose work takes no time.
fn request(rig: &Rig, name: &str) -> JoinHandle<Ran> {
    let go = Arc::new(Notify::new());
    go.notify_one();
    request_until(rig, name, go)
}

/// An engine with one place. A run holds it until the returned signal.
async fn full() -> (Rig, Arc<Notify>) {
    let mut rig = Rig::new();
    rig.engine = rig.engine.max_running(1);
    let go = hold(&rig).await;
    (rig, go)
}

async fn hold(rig: &Rig) -> Arc<Notify> {
    let (go, before) = (Arc::new(Notify::new()), rig.runs());
    drop(request_until(rig, &format!("holds {before}"), Arc::clone(&go)));
    rig.started(before + 1).await;
    go
}

async fn ended(request: JoinHandle<Ran>) -> Ran {
    request.await.expect("no panic")
}

fn is_refused(ran: &Ran) -> bool {
    engine_error(ran) == Some(ErrorKind::Unavailable)
}

#[tokio::test(start_paused = true)]
async fn a_request_waits_for_a_place_and_is_then_served() {
    let (rig, go) = full().await;
    let waits = request(&rig, "waits");
    rig.elapse(WAIT / 2).await;
    assert_eq!((rig.runs(), rig.faulty.seen(Call::Claim)), (1, 1), "nothing is claimed without a place");
    let before = Instant::now();
    go.notify_one();
    assert!(executed(&ended(waits).await, "paid"));
    assert_eq!(before.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_may_not_wait_is_refused_at_once() {
    let (rig, _go) = full().await;
    let before = Instant::now();
    assert!(is_refused(&rig.run(resumable(), pay).await));
    assert_eq!((before.elapsed(), rig.faulty.seen(Call::Claim)), (Duration::ZERO, 1));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_takes_too_long_gives_its_place_back() {
    let mut rig = Rig::new();
    rig.engine = rig.engine.max_running(1);
    let hanging = tokio::spawn({
        let rig = rig.clone();
        async move { rig.run(resumable().max_execution(LEASE), |_| pending::<Result<Ending>>()).await }
    });
    rig.started(1).await;
    rig.elapse(29 * SECOND).await;
    let waits = request(&rig, "waits");
    rig.elapse(2 * SECOND).await;
    assert!(executed(&ended(waits).await, "paid"));
    hanging.abort();
}

#[tokio::test(start_paused = true)]
async fn a_replay_a_mismatch_and_a_doubt_need_no_place() {
    let mut rig = Rig::new();
    assert!(executed(&ended(request(&rig, "done")).await, "paid"));
    let doubtful = async |_: Operation| Ok(Ending::Unfinished);
    assert_matches!(rig.run(at_most_once(), doubtful).await, Ok(Answer::Unfinished));
    rig.engine = rig.engine.max_running(1);
    let _go = hold(&rig).await;
    let before = Instant::now();
    assert!(replayed(&ended(request(&rig, "done")).await, "paid"));
    let other = Fingerprint::of("test").body(b"another order").finish();
    let mismatch = rig.engine.prepare(key("done"), other, &resumable().policy).wait(WAIT).run(pay).await;
    assert_matches!(mismatch, Ok(Answer::Mismatch));
    let doubt = rig.run(at_most_once().wait(WAIT), pay).await;
    assert_matches!(doubt, Ok(Answer::InDoubt { .. }));
    assert_eq!(before.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn places_are_given_in_the_order_of_arrival() {
    let (rig, go) = full().await;
    let (served, mut order) = mpsc::unbounded_channel();
    for n in 0..20 {
        let (engine, served) = (rig.engine.clone(), served.clone());
        let work = async move |op| {
            served.send(n).expect("the test listens");
            pay(op).await
        };
        let id = key(&format!("order {n}"));
        drop(tokio::spawn(async move {
            engine.prepare(id, same(), &resumable().policy).wait(WAIT).run(work).await
        }));
        rig.elapse(SECOND / 4).await;
    }
    go.notify_one();
    for n in 0..20 {
        assert_eq!(order.recv().await, Some(n));
    }
}

/// Another process begins the operation while the request waits for a place.
#[tokio::test(start_paused = true)]
async fn one_deadline_covers_the_wait_for_a_place_and_for_the_owner() {
    let (rig, go) = full().await;
    let before = Instant::now();
    let waits = request(&rig, "busy");
    rig.elapse(WAIT / 4).await;
    let elsewhere = Rig { engine: rig.other(), ..rig.clone() };
    let owner = request_until(&elsewhere, "busy", Arc::default());
    rig.elapse(WAIT / 2).await;
    go.notify_one();
    let waited = ended(waits).await;
    assert_matches!(waited, Ok(Answer::InProgress { .. }));
    assert!((WAIT..WAIT + SECOND).contains(&before.elapsed()), "{:?}", before.elapsed());
    owner.abort();
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_place_in_time_is_refused_and_leaves_nothing() {
    let (rig, _go) = full().await;
    let before = Instant::now();
    let refused = ended(request(&rig, "late")).await;
    assert!(is_refused(&refused), "{refused:?}");
    assert!((WAIT..WAIT + SECOND).contains(&before.elapsed()), "{:?}", before.elapsed());
    assert!(rig.store.find(&key("late")).await.expect("memory answers").is_none());
    assert_eq!((rig.runs(), rig.faulty.seen(Call::Claim)), (1, 1));
}

/// The duplicate came later, so it may wait for longer.
#[tokio::test(start_paused = true)]
async fn a_duplicate_goes_on_waiting_when_the_first_request_gets_no_place() {
    let (rig, go) = full().await;
    let first = request(&rig, "twice");
    rig.elapse(WAIT / 2).await;
    let second = request(&rig, "twice");
    assert!(is_refused(&ended(first).await));
    rig.elapse(WAIT / 4).await;
    go.notify_one();
    assert!(executed(&ended(second).await, "paid"));
}

#[tokio::test(start_paused = true)]
async fn a_drain_ends_the_wait_for_a_place() {
    let (rig, go) = full().await;
    let waits = request(&rig, "waits");
    rig.elapse(SECOND).await;
    let before = Instant::now();
    let engine = rig.engine.clone();
    let drain = tokio::spawn(async move { engine.drain(LEASE).await });
    let (waited, new) = (ended(waits).await, ended(request(&rig, "new")).await);
    let told = |ran: &Ran| match ran {
        Err(RunError::Engine(error)) => error.to_string(),
        _ => panic!("a draining engine took it on: {ran:?}"),
    };
    assert_eq!(told(&waited), told(&new));
    assert_eq!(before.elapsed(), Duration::ZERO);
    go.notify_one();
    assert_eq!(drain.await.expect("no panic"), 0);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_dropped_while_it_waits_leaves_no_place_taken() {
    let (rig, go) = full().await;
    let (gone, stays) = (request(&rig, "gone"), request(&rig, "stays"));
    rig.elapse(SECOND).await;
    gone.abort();
    go.notify_one();
    assert!(executed(&ended(stays).await, "paid"));
    assert!(executed(&ended(request(&rig, "next")).await, "paid"));
    assert!(rig.store.find(&key("gone")).await.expect("memory answers").is_none());
}

/// A request that has waited and now runs no longer counts.
#[tokio::test(start_paused = true)]
async fn no_more_than_the_limit_wait_for_a_place() {
    let (rig, go) = full().await;
    let runs = request_until(&rig, "has waited", Arc::default());
    rig.elapse(SECOND).await;
    go.notify_one();
    rig.started(2).await;
    let waiting: Vec<_> = (0..Engine::MAX_WAITING).map(|n| request(&rig, &format!("waits {n}"))).collect();
    rig.elapse(SECOND).await;
    let before = Instant::now();
    let refused = ended(request(&rig, "one more")).await;
    assert!(is_refused(&refused), "{refused:?}");
    assert_eq!(before.elapsed(), Duration::ZERO);
    assert!(waiting.iter().all(|request| !request.is_finished()));
    for request in waiting.into_iter().chain([runs]) {
        request.abort();
    }
}
