//! A process that stops releases the leases of its operations where possible.

use std::{
    assert_matches,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use idem::{
    Operation, Policy, StoredResponse,
    conformance::Call,
    engine::Answer,
    error::{ErrorKind, StoreErrorKind},
};

use crate::rig::{LEASE, Ran, Rig, Setup, answer, at_most_once, engine_error, executed, pay, resumable};

const GRACE: Duration = Duration::from_secs(2);

async fn hanging(rig: &Rig, way: Setup) -> tokio::task::JoinHandle<Ran> {
    let before = rig.runs();
    let run = tokio::spawn({
        let rig = rig.clone();
        async move { rig.run(way, async |_| pending::<crate::rig::Result<StoredResponse>>().await).await }
    });
    rig.started(before + 1).await;
    run
}

#[tokio::test(start_paused = true)]
async fn a_draining_engine_takes_nothing_on() {
    let rig = Rig::new();
    assert_eq!(rig.engine.drain(GRACE).await, 0);
    let refused = rig.run(resumable(), pay).await;
    assert_eq!(engine_error(&refused), Some(ErrorKind::Unavailable), "{refused:?}");
    assert_eq!((rig.runs(), rig.faulty.seen(Call::Claim)), (0, 0));
}

/// The handler has moved its operation into another task, which waits for the end.
#[tokio::test(start_paused = true)]
async fn an_operation_that_outlives_its_run_keeps_no_place() {
    let mut rig = Rig::new();
    rig.engine = rig.engine.max_running(1);
    let ran = rig.run(resumable(), async |op: Operation| {
        tokio::spawn(async move {
            op.lost().await;
            pending::<()>().await;
        });
        Ok(answer(201, "paid"))
    });
    assert_eq!(engine_error(&ran.await), Some(ErrorKind::Invalid));
    assert_eq!(rig.engine.drain(GRACE).await, 0);
}

/// The mark could not be committed, and the work tries once more.
#[tokio::test(start_paused = true)]
async fn work_that_is_marked_twice_is_waited_for_once() {
    let rig = Rig::new();
    let run = tokio::spawn({
        let rig = rig.clone();
        async move {
            rig.run(resumable(), async move |mut op: Operation| {
                assert!(op.at_most_once().await.is_err());
                op.at_most_once().await?;
                pay(op).await
            })
            .await
        }
    });
    rig.faulty.fail(Call::Checkpoint, StoreErrorKind::Corrupt);
    assert!(executed(&run.await.expect("no panic"), "paid"));
    rig.clock.advance(Policy::RETENTION + LEASE);
    let hangs = hanging(&rig, resumable()).await;
    assert_eq!(rig.engine.drain(GRACE).await, 0, "droppable work is dropped, and the drain waits for it");
    assert!(hangs.await.expect("no panic").is_err());
}

#[tokio::test(start_paused = true)]
async fn runs_may_end_by_themselves_within_the_grace() {
    let rig = Rig::new();
    let run = tokio::spawn({
        let rig = rig.clone();
        async move {
            rig.run(resumable(), async |op: Operation| {
                tokio::time::timeout(GRACE / 2, pending::<()>()).await.expect_err("time passes");
                pay(op).await
            })
            .await
        }
    });
    rig.started(1).await;
    assert_eq!(rig.engine.drain(GRACE).await, 0);
    assert!(executed(&run.await.expect("no panic"), "paid"));
}

#[tokio::test(start_paused = true)]
async fn resumable_work_is_dropped_and_its_lease_is_released() {
    let rig = Rig::new();
    let run = hanging(&rig, resumable()).await;
    assert_eq!(rig.engine.drain(GRACE).await, 0);
    let stopped = run.await.expect("no panic");
    assert_eq!(engine_error(&stopped), Some(ErrorKind::Unknown), "{stopped:?}");
    assert!(
        executed(&rig.run_on(&rig.other(), resumable(), pay).await, "paid"),
        "the next request resumes at once"
    );
}

#[tokio::test(start_paused = true)]
async fn at_most_once_work_is_left_to_its_lease() {
    let rig = Rig::new();
    let run = hanging(&rig, at_most_once()).await;
    assert_eq!(rig.engine.drain(GRACE).await, 1);
    assert_matches!(rig.run_on(&rig.other(), at_most_once(), pay).await, Ok(Answer::InProgress { .. }));
    run.abort();
    rig.clock.advance(LEASE * 2);
    assert_eq!(rig.runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn at_most_once_work_is_not_dropped() {
    struct Guard(Arc<AtomicUsize>);
    impl Drop for Guard {
        fn drop(&mut self) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }
    let (rig, dropped) = (Rig::new(), Arc::new(AtomicUsize::new(0)));
    let guard = Guard(Arc::clone(&dropped));
    let run = tokio::spawn({
        let rig = rig.clone();
        async move {
            rig.run(at_most_once(), async move |op: Operation| {
                let _inside = guard;
                pending::<()>().await;
                pay(op).await
            })
            .await
        }
    });
    rig.started(1).await;
    assert_eq!(rig.engine.drain(GRACE).await, 1);
    for _ in 0..1000 {
        tokio::task::yield_now().await;
    }
    assert_eq!(dropped.load(Ordering::SeqCst), 0, "the work was dropped in the middle of its effect");
    run.abort();
}
