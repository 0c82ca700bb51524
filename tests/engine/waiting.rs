//! Duplicates that wait for the answer to a request in progress.

use std::{assert_matches, sync::Arc, time::Duration};

use futures_util::future::join_all;
use idem::{
    Engine, Fingerprint, KeyId, Operation, Scope,
    admin::Admin as _,
    conformance::Call,
    engine::{Answer, Ending},
    error::ErrorKind,
};
use tokio::{sync::Notify, task::JoinHandle, time::Instant};

use crate::rig::{LEASE, Ran, Result, Rig, engine_error, executed, id, pay, replayed, resumable, same};

const WAIT: Duration = Duration::from_secs(10);

/// Starts a run that ends with `end` when the test says so.
async fn owner(rig: &Rig, end: fn(Operation) -> Ended) -> (JoinHandle<Ran>, Arc<Notify>) {
    let go = Arc::new(Notify::new());
    let (wait, owner, before) = (Arc::clone(&go), rig.clone(), rig.runs());
    let run = tokio::spawn(async move {
        let work = async move |op: Operation| {
            wait.notified().await;
            end(op).await
        };
        owner.run(resumable().wait(WAIT), work).await
    });
    rig.started(before + 1).await;
    (run, go)
}

type Ended = std::pin::Pin<Box<dyn Future<Output = Result<Ending>> + Send>>;

fn pays(op: Operation) -> Ended {
    Box::pin(async move { Ok(pay(op).await?.into()) })
}

fn gives_up(_: Operation) -> Ended {
    Box::pin(async { Ok(Ending::Unfinished) })
}

fn duplicates(rig: &Rig, count: usize) -> Vec<JoinHandle<Ran>> {
    let one = || {
        let rig = rig.clone();
        tokio::spawn(async move { rig.run(resumable().wait(WAIT), pay).await })
    };
    (0..count).map(|_| one()).collect()
}

async fn answers(waiters: Vec<JoinHandle<Ran>>) -> Vec<Ran> {
    join_all(waiters).await.into_iter().map(|ran| ran.expect("no panic")).collect()
}

fn questions(rig: &Rig) -> usize {
    rig.faulty.seen(Call::Claim) + rig.faulty.seen(Call::Look)
}

#[tokio::test(start_paused = true)]
async fn fifty_requests_at_once_are_fifty_answers_of_one_run() {
    let rig = Rig::new();
    let ran = answers(duplicates(&rig, 50)).await;
    assert_eq!(ran.iter().filter(|ran| executed(ran, "paid")).count(), 1);
    assert_eq!(ran.iter().filter(|ran| replayed(ran, "paid")).count(), 49);
    assert_eq!(rig.runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_duplicates_ask_the_store_about_once_a_second() {
    let rig = Rig::new();
    let (run, go) = owner(&rig, pays).await;
    let waiters = duplicates(&rig, 10_000);
    rig.elapse(WAIT / 2).await;
    assert!(questions(&rig) < 15, "{} questions in five seconds", questions(&rig));
    go.notify_one();
    assert!(executed(&run.await.expect("no panic"), "paid"));
    assert!(answers(waiters).await.iter().all(|ran| replayed(ran, "paid")));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_a_run_in_this_process_wakes_its_duplicates() {
    let rig = Rig::new();
    let (run, go) = owner(&rig, pays).await;
    let waiters = duplicates(&rig, 3);
    rig.elapse(Duration::from_secs(5)).await;
    let before = Instant::now();
    go.notify_one();
    assert!(answers(waiters).await.iter().all(|ran| replayed(ran, "paid")));
    assert_eq!(before.elapsed(), Duration::ZERO, "no pause is waited for");
    assert!(executed(&run.await.expect("no panic"), "paid"));
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_owner_in_another_process_is_found_by_asking() {
    let rig = Rig::new();
    let elsewhere = Rig { engine: rig.other(), ..rig.clone() };
    let (run, go) = owner(&elsewhere, pays).await;
    let waiters = duplicates(&rig, 3);
    rig.elapse(Duration::from_secs(5)).await;
    let before = Instant::now();
    go.notify_one();
    assert!(answers(waiters).await.iter().all(|ran| replayed(ran, "paid")));
    assert!(before.elapsed() <= Duration::from_secs(1), "{:?}", before.elapsed());
    assert!(executed(&run.await.expect("no panic"), "paid"));
}

#[tokio::test(start_paused = true)]
async fn one_duplicate_takes_over_if_the_owner_ends_without_an_answer() {
    let rig = Rig::new();
    let (run, go) = owner(&rig, gives_up).await;
    let waiters = duplicates(&rig, 5);
    rig.elapse(Duration::from_secs(1)).await;
    go.notify_one();
    assert_matches!(run.await.expect("no panic"), Ok(Answer::Unfinished));
    let ran = answers(waiters).await;
    assert_eq!(ran.iter().filter(|ran| executed(ran, "paid")).count(), 1, "{ran:?}");
    let got = ran.iter().filter(|ran| engine_error(ran) == Some(ErrorKind::Unknown)).count();
    assert_eq!((got, rig.runs()), (4, 2), "the others try again: {ran:?}");
}

#[tokio::test(start_paused = true)]
async fn the_wait_is_bounded_and_the_retry_comes_soon_while_the_owner_lives() {
    let rig = Rig::new();
    let (run, go) = owner(&rig, pays).await;
    let before = Instant::now();
    let waited = rig.run(resumable().wait(WAIT), pay).await;
    let soon = Duration::from_secs(1);
    assert_matches!(waited, Ok(Answer::InProgress { retry_after }) if retry_after == soon);
    assert!((WAIT..WAIT + soon).contains(&before.elapsed()), "{:?}", before.elapsed());
    go.notify_one();
    assert!(executed(&run.await.expect("no panic"), "paid"));
}

#[tokio::test(start_paused = true)]
async fn the_retry_comes_after_the_lease_where_the_owner_does_not_renew_it() {
    let rig = Rig::new();
    let (run, _) = owner(&rig, pays).await;
    run.abort();
    // Another process. The owner in this process still renews its lease.
    let rig = Rig { engine: rig.other(), ..rig };
    rig.clock.advance(LEASE * 2 / 3);
    let got = rig.run(resumable(), pay).await;
    assert_matches!(got, Ok(Answer::InProgress { retry_after }) if retry_after == LEASE / 3);
}

#[tokio::test(start_paused = true)]
async fn another_request_with_the_key_does_not_wait() {
    let rig = Rig::new();
    let (run, go) = owner(&rig, pays).await;
    let other = Fingerprint::of("test").body(b"another order").finish();
    let before = Instant::now();
    let got = rig.engine.prepare(id(), other, &resumable().policy).wait(WAIT).run(pay).await;
    assert_matches!(got, Ok(Answer::Mismatch));
    assert_eq!(before.elapsed(), Duration::ZERO);
    go.notify_one();
    assert!(executed(&run.await.expect("no panic"), "paid"));
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_that_waits_holds_no_place() {
    let mut rig = Rig::new();
    rig.engine = rig.engine.max_running(2);
    let (run, go) = owner(&rig, pays).await;
    let waiters = duplicates(&rig, 8);
    rig.elapse(WAIT / 4).await;
    let other_key = KeyId::new(Scope::new("tenant 7").expect("valid"), "key-2".parse().expect("valid"));
    let ran = rig.engine.run(other_key, same(), &resumable().policy, pay).await;
    assert_matches!(ran, Ok(Answer::Executed(_)));
    go.notify_one();
    assert!(executed(&run.await.expect("no panic"), "paid"));
    assert!(answers(waiters).await.iter().all(|ran| replayed(ran, "paid")));
}

/// The first duplicate of a key asks at once, and waits only if there is a free place.
#[tokio::test(start_paused = true)]
async fn no_more_wait_than_there_are_places() {
    let rig = Rig::new();
    let (run, _go) = owner(&rig, pays).await;
    let waiters = duplicates(&rig, Engine::MAX_WAITING);
    rig.elapse(Duration::from_secs(1)).await;
    let other = KeyId::new(Scope::new("tenant 8").expect("valid"), "key-1".parse().expect("valid"));
    let policy = resumable().policy;
    let elsewhere = rig.other();
    let hangs = tokio::spawn({
        let (other, policy) = (other.clone(), policy.clone());
        async move { elsewhere.run(other, same(), &policy, |_| std::future::pending::<Result<Ending>>()).await }
    });
    while rig.store.find(&other).await.expect("memory answers").is_none() {
        tokio::task::yield_now().await;
    }
    let before = Instant::now();
    let got = rig.engine.prepare(other, same(), &policy).wait(WAIT).run(pay).await;
    assert_matches!(got, Ok(Answer::InProgress { .. }));
    assert_eq!(before.elapsed(), Duration::ZERO);
    for task in waiters.into_iter().chain([run]) {
        task.abort();
    }
    hangs.abort();
}

#[tokio::test(start_paused = true)]
async fn a_dropped_duplicate_stops_asking_and_another_continues() {
    let rig = Rig::new();
    let (run, go) = owner(&rig, pays).await;
    let mut waiters = duplicates(&rig, 2);
    rig.elapse(Duration::from_millis(500)).await;
    waiters.remove(0).abort();
    rig.elapse(Duration::from_secs(1)).await;
    let asked = questions(&rig);
    rig.elapse(Duration::from_secs(3)).await;
    assert!(questions(&rig) > asked, "the other one asks");
    waiters.remove(0).abort();
    rig.elapse(Duration::from_secs(1)).await;
    let asked = questions(&rig);
    rig.elapse(WAIT).await;
    assert_eq!(questions(&rig), asked);
    go.notify_one();
    assert!(executed(&run.await.expect("no panic"), "paid"));
}

#[tokio::test(start_paused = true)]
async fn a_draining_engine_answers_those_that_wait() {
    let rig = Rig::new();
    let (run, go) = owner(&rig, pays).await;
    let waiters = duplicates(&rig, 3);
    rig.elapse(Duration::from_secs(1)).await;
    let engine = rig.engine.clone();
    let drain = tokio::spawn(async move { engine.drain(LEASE).await });
    let before = Instant::now();
    assert!(answers(waiters).await.iter().all(|ran| matches!(ran, Ok(Answer::InProgress { .. }))));
    assert_eq!(before.elapsed(), Duration::ZERO);
    go.notify_one();
    assert!(executed(&run.await.expect("no panic"), "paid"));
    assert_eq!(drain.await.expect("no panic"), 0);
}
