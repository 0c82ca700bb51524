//! The ends of runs: the stored answer, and the caller's answer.

use std::{assert_matches, sync::Arc};

use idem::{
    Operation,
    admin::Admin,
    conformance::Call,
    engine::{Answer, RunError},
    error::ErrorKind,
    store::State,
};
use tokio::sync::{Notify, oneshot};

use crate::rig::{LEASE, Rig, answer, at_most_once, engine_error, executed, id, pay, replayed, resumable};

#[tokio::test]
async fn the_claim_is_committed_before_the_work_starts() {
    let rig = Rig::new();
    let store = rig.store.clone();
    let ran = rig
        .run(resumable(), async move |op: Operation| {
            let record = store.find(&id()).await?.ok_or("no record while the work runs")?;
            assert_eq!((record.state, record.token), (State::InProgress, op.fence().token));
            Ok(answer(200, "seen"))
        })
        .await;
    assert!(executed(&ran, "seen"), "{ran:?}");
}

#[tokio::test]
async fn every_retry_gets_the_first_answer() {
    let rig = Rig::new();
    assert!(executed(&rig.run(resumable(), pay).await, "paid"));
    for _ in 0..3 {
        assert!(replayed(&rig.run(resumable(), pay).await, "paid"));
    }
    assert_eq!(rig.runs(), 1);
}

#[tokio::test]
async fn a_failed_or_panicking_resumable_run_may_be_tried_again() {
    let rig = Rig::new();
    let ran =
        rig.run::<_, _, idem::engine::Completed>(resumable(), async |_| Err("gateway down".into())).await;
    assert_matches!(&ran, Err(RunError::Work(error)) if error.to_string() == "gateway down");
    let ran = rig.run::<_, _, idem::engine::Completed>(resumable(), async |_| panic!("a bug")).await;
    assert_matches!(ran, Err(RunError::Panicked));
    assert!(executed(&rig.run(resumable(), pay).await, "paid"));
    assert_eq!((rig.runs(), rig.record().await.token), (3, 3));
}

#[tokio::test]
async fn a_committed_answer_is_sent_even_if_the_work_returns_another() {
    for policy in [resumable(), at_most_once()] {
        for ending in 0..3 {
            let rig = Rig::new();
            let ran = rig
                .run(policy.clone(), async move |op: Operation| {
                    let _committed = op.complete(answer(201, "committed")).await?;
                    match ending {
                        0 => Ok(answer(500, "something else")),
                        1 => Err("failed after the commit".into()),
                        _ => panic!("after the commit"),
                    }
                })
                .await;
            assert!(executed(&ran, "committed"), "{ran:?}");
            assert!(replayed(&rig.run(policy.clone(), pay).await, "committed"));
        }
    }
}

#[tokio::test]
async fn work_continues_when_its_caller_is_gone() {
    let rig = Rig::new();
    let (started, has_started) = oneshot::channel();
    let go = Arc::new(Notify::new());
    let gate = Arc::clone(&go);
    let (done, is_done) = oneshot::channel();
    let run = rig.run(resumable(), async move |op: Operation| {
        let _ = started.send(());
        gate.notified().await;
        let completed = pay(op).await;
        let _ = done.send(());
        completed
    });
    tokio::select! {
        biased;
        ran = run => panic!("the work waits: {ran:?}"),
        result = has_started => result.expect("it starts"),
    }
    // `run` is dropped here, because the client has disconnected.
    go.notify_one();
    is_done.await.expect("the work goes on");
    assert!(replayed(&rig.run(resumable(), pay).await, "paid"));
    assert_eq!(rig.runs(), 1);
}

#[tokio::test]
async fn an_end_whose_future_was_dropped_still_stands() {
    let rig = Rig::new();
    let held = rig.faulty.hold(Call::Complete);
    let run = tokio::spawn({
        let rig = rig.clone();
        async move {
            rig.run(resumable(), async |op: Operation| {
                // An inner timeout drops the handler's own `complete` while it is in progress.
                let mut end = Box::pin(op.complete(answer(201, "paid")));
                assert!(futures_util::poll!(&mut end).is_pending());
                drop(end);
                Ok(answer(504, "timed out"))
            })
            .await
        }
    });
    held.release();
    let ran = run.await.expect("no panic");
    assert!(executed(&ran, "paid"), "{ran:?}");
    assert!(replayed(&rig.run(resumable(), pay).await, "paid"));
}

/// An inner timeout has dropped the handler's own `complete`, and then the handler runs for longer than its lease.
#[tokio::test(start_paused = true)]
async fn an_end_whose_future_was_dropped_does_not_wait_for_the_work() {
    let rig = Rig::new();
    let held = rig.faulty.hold(Call::Complete);
    let (dropped, is_dropped) = oneshot::channel();
    let go = Arc::new(Notify::new());
    let wait = Arc::clone(&go);
    let run = tokio::spawn({
        let rig = rig.clone();
        async move {
            rig.run(resumable(), async move |op: Operation| {
                let mut end = Box::pin(op.complete(answer(201, "paid")));
                assert!(futures_util::poll!(&mut end).is_pending());
                drop(end);
                let _ = dropped.send(());
                wait.notified().await;
                Ok(answer(504, "timed out"))
            })
            .await
        }
    });
    is_dropped.await.expect("it starts");
    held.release();
    rig.elapse(LEASE * 2).await;
    let other = rig.run_on(&rig.other(), resumable(), pay).await;
    go.notify_one();
    let ran = run.await.expect("no panic");
    assert!(replayed(&other, "paid") && executed(&ran, "paid"), "{other:?} {ran:?}");
    assert_eq!(rig.runs(), 1);
}

#[tokio::test]
async fn an_operation_that_outlives_its_work_cannot_end() {
    let rig = Rig::new();
    let (hand_out, handed_out) = oneshot::channel();
    let ran = rig
        .run(resumable(), async move |op: Operation| {
            hand_out.send(op).map_err(|_| "no request takes it")?;
            Ok(answer(202, "accepted"))
        })
        .await;
    assert_eq!(engine_error(&ran), Some(ErrorKind::Invalid), "{ran:?}");
    let late = handed_out.await.expect("handed out").complete(answer(201, "late")).await;
    assert_eq!(late.expect_err("left behind").kind(), ErrorKind::ClaimLost);
    assert!(executed(&rig.run(resumable(), pay).await, "paid"), "the 202 was not stored");
}

#[tokio::test]
async fn an_answer_over_the_limit_is_sent_whole_and_not_kept() {
    let policy = resumable().max_response(4);
    for explicit in [true, false] {
        let rig = Rig::new();
        let ran = rig
            .run(policy.clone(), async move |op: Operation| {
                let large = answer(201, "larger than four bytes");
                Ok(if explicit {
                    idem::engine::Ending::from(op.complete(large).await?)
                } else {
                    large.into()
                })
            })
            .await;
        assert!(executed(&ran, "larger than four bytes"), "{ran:?}");
        let retry = rig.run(policy.clone(), pay).await;
        let Ok(Answer::Replayed(tombstone)) = retry else { panic!("ran again: {retry:?}") };
        assert_eq!(tombstone.status(), 409);
        assert_eq!(rig.runs(), 1);
    }
}

#[tokio::test]
async fn the_answer_leaves_after_its_commit() {
    let rig = Rig::new();
    let held = rig.faulty.hold(Call::Complete);
    let mut run = Box::pin(rig.run(resumable(), pay));
    for _ in 0..64 {
        assert!(futures_util::poll!(&mut run).is_pending(), "the commit is held");
        tokio::task::yield_now().await;
    }
    assert_eq!(rig.record().await.state, State::InProgress);
    held.release();
    assert!(executed(&run.await, "paid"));
}

#[tokio::test]
async fn one_of_fifty_simultaneous_callers_runs() {
    let rig = Rig::new();
    let start = Arc::new(tokio::sync::Barrier::new(50));
    let calls = (0..50).map(|_| {
        let (rig, start) = (rig.clone(), Arc::clone(&start));
        tokio::spawn(async move {
            start.wait().await;
            rig.run(resumable(), pay).await
        })
    });
    for ran in futures_util::future::join_all(calls).await {
        let ran = ran.expect("no panic");
        assert!(
            executed(&ran, "paid") || replayed(&ran, "paid") || matches!(ran, Ok(Answer::InProgress { .. })),
            "{ran:?}"
        );
    }
    assert_eq!(rig.runs(), 1);
}

/// If such an answer were committed, every retry would get an error until the end of the retention.
#[tokio::test(start_paused = true)]
async fn a_header_line_that_no_message_can_carry_is_refused_before_it_is_committed() {
    let lines = [("location", "/charges/7\r\nset-cookie: a=b"), ("a name", "x"), ("", "x"), ("etag", "a\0b")];
    for (name, value) in lines {
        let complete =
            async move |op: Operation| Ok(op.complete(answer(201, "paid").header(name, value)).await?);
        let rig = Rig::new();
        assert!(rig.run(resumable(), complete).await.is_err(), "{name:?}");
        assert_matches!(rig.record().await.state, State::Failed { .. }, "the next request runs");

        let rig = Rig::new();
        assert!(rig.run(at_most_once(), complete).await.is_err(), "{name:?}");
        assert_eq!(rig.record().await.state, State::InProgress, "released: it may have had an effect");
    }
    let fine = async |op: Operation| {
        Ok(op.complete(answer(201, "paid").header("x-a_b", "tab\tand \u{e9}").header("empty", "")).await?)
    };
    assert!(executed(&Rig::new().run(resumable(), fine).await, "paid"));
}

/// The same check applies to an answer that the handler only returns.
#[tokio::test(start_paused = true)]
async fn a_returned_answer_that_no_message_can_carry_is_not_committed() {
    for (policy, later) in [
        (resumable(), State::Failed { ended_at: Rig::new().clock.now() }),
        (at_most_once(), State::InProgress),
    ] {
        let rig = Rig::new();
        let ran = rig.run(policy, async |_| Ok(answer(201, "paid").header("location", "a\r\nb"))).await;
        assert_eq!(engine_error(&ran), Some(ErrorKind::Invalid), "{ran:?}");
        assert_eq!(rig.record().await.state, later);
    }
}

#[tokio::test]
async fn a_response_that_the_store_refuses_is_not_sent() {
    let rig = Rig::new();
    rig.faulty.fail(Call::Complete, idem::error::StoreErrorKind::Invalid);
    let ran = rig.run(resumable(), async |_| Ok(answer(201, "paid"))).await;
    // `Unfinished` would tell the caller to send the 201 itself.
    assert_eq!(engine_error(&ran), Some(ErrorKind::Invalid), "{ran:?}");
    assert_eq!(rig.record().await.state, State::InProgress);
}
