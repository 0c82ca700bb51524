//! Tests that a run ends in one consistent way when its caller or its handler stops waiting.
//!
//! Each test runs one case under many orders of its tasks:
//!
//! * A client hangs up, so the caller of the engine is dropped. Either nothing has happened, or the run
//!   completes. With the client's retry, the work runs once.
//! * A handler calls `complete`, stops waiting for it, and returns 503. The commit goes on, and the client
//!   gets the committed response instead of the 503.
//! * A handler moves its `Operation` into another task, and returns 200. Either that task completes the
//!   operation in time and the client gets its response, or both get an error. The 200 is never stored.

use idem_schedules::{check, select, spawn, task::yield_now};

use super::{AT_ONCE, LONG, Rig, answer, executed, pay, replayed};
use crate::{
    Operation,
    engine::{Ending, RunError},
    error::ErrorKind,
    store::State,
};

#[test]
fn a_caller_that_is_dropped_stops_nothing() {
    check(&["a dropped caller stops its work"], async || {
        let rig = Rig::new();
        let engine = rig.engine();
        let caller = rig.call(&engine, "a", AT_ONCE, pay);
        yield_now().await;
        caller.abort();
        let _ = caller.await;
        assert_eq!(engine.drain(LONG).await, 0);
        let state = rig.state("a");
        let retry = rig.call(&rig.engine(), "a", AT_ONCE, pay).await.unwrap();
        // Either nothing or everything has happened.
        match state {
            None => assert!(executed(&retry), "{retry:?}"),
            Some(State::Completed { .. }) => assert!(replayed(&retry), "{retry:?}"),
            Some(state) => panic!("the run was stopped: {state:?}"),
        }
        assert_eq!(rig.count("work"), 1);
    });
}

#[test]
fn an_end_whose_caller_is_dropped_is_completed() {
    check(&["a dropped caller stops its work"], async || {
        let rig = Rig::new();
        let ran = rig.call(&rig.engine(), "a", AT_ONCE, async |op: Operation| {
            let patience = async {
                for _ in 0..3 {
                    yield_now().await;
                }
            };
            // Without `biased`, the macro draws a random number that the schedule does not control.
            select! {
                biased;
                completed = pay(op) => Ok(Ending::from(completed?)),
                () = patience => Ok(Ending::from(answer(503, "out of patience"))),
            }
        });
        let ran = ran.await.unwrap();
        assert!(executed(&ran), "what is committed is what is sent: {ran:?}");
        assert_eq!(rig.count("complete"), 1, "a statement was cut off: {:?}", rig.log());
    });
}

#[test]
fn an_operation_in_another_task_ends_like_its_run_or_not_at_all() {
    check(&["running, then an end"], async || {
        let rig = Rig::new();
        let (behind, left) = std::sync::mpsc::channel();
        let ran = rig.call(&rig.engine(), "a", AT_ONCE, async move |op: Operation| {
            let _ = behind.send(spawn(pay(op)));
            yield_now().await;
            Ok(answer(200, "done"))
        });
        let ran = ran.await.unwrap();
        let left = left.recv().expect("the work started").await.unwrap();
        let answers = usize::from(left.is_ok());
        match (left, &ran) {
            (Ok(_), ran) => assert!(executed(ran), "{ran:?}"),
            (Err(error), Err(RunError::Engine(run))) => {
                assert_eq!((error.kind(), run.kind()), (ErrorKind::ClaimLost, ErrorKind::Invalid));
            }
            both => panic!("{both:?}"),
        }
        assert_eq!(rig.count("complete"), answers, "only the task with the operation stores an answer");
    });
}
