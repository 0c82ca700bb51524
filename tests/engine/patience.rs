//! A live process does not give up an operation whose effect has begun.

use std::{assert_matches, time::Duration};

use idem::{
    Operation, Policy,
    conformance::Call,
    engine::Answer,
    error::{ErrorKind, StoreErrorKind},
    store::{State, StoredRequest},
};

use crate::{
    gateway::{Does, Gateway, ONCE, charge, charged},
    rig::{LEASE, Ran, Rig, answer, at_most_once, engine_error, id, pay, replayed, resumable, same},
};

/// Lets so many calls fail. The engine sends two in a second.
fn refuse(rig: &Rig, call: Call, times: usize) {
    (0..times).for_each(|_| rig.faulty.fail(call, StoreErrorKind::Unavailable));
}

/// Lets both clocks run while the caller waits.
async fn while_time_passes(rig: &Rig, run: impl Future<Output = Ran>) -> Ran {
    tokio::select! {
        ran = run => ran,
        () = rig.elapse(Policy::SETTLE_WITHIN + Duration::from_secs(1)) => panic!("the caller still waits"),
    }
}

#[tokio::test(start_paused = true)]
async fn an_answer_is_stored_after_a_longer_wait_than_the_lease() {
    let rig = Rig::new();
    refuse(&rig, Call::Complete, 200);
    let refund = || rig.run(at_most_once(), async |_| Ok(answer(201, "refunded")));
    assert_eq!(engine_error(&while_time_passes(&rig, refund()).await), Some(ErrorKind::Unknown));
    rig.elapse(LEASE * 2).await;
    assert_matches!(refund().await, Ok(Answer::InProgress { .. }), "it keeps its lease");
    rig.elapse(LEASE * 2).await;
    assert!(replayed(&refund().await, "refunded"));
    assert_eq!(rig.runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_result_is_stored_late_and_the_work_goes_on_without_its_caller() {
    let (rig, gateway) = (Rig::new(), Gateway::default());
    rig.faulty.pass(Call::Checkpoint);
    refuse(&rig, Call::Checkpoint, 200);
    let first = while_time_passes(&rig, charge(&rig, &gateway, ONCE, Does::Charges)).await;
    assert_eq!(engine_error(&first), Some(ErrorKind::Unknown));
    rig.elapse(LEASE * 4).await;
    assert!(charged(&charge(&rig, &gateway, ONCE, Does::Charges).await, "charge 1"));
    assert_eq!((rig.runs(), gateway.calls().len()), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_mark_that_no_call_has_followed_is_withdrawn_once_the_store_is_back() {
    let (rig, gateway) = (Rig::new(), Gateway::default());
    rig.faulty.lose_reply(Call::Checkpoint);
    refuse(&rig, Call::Checkpoint, 200);
    let (first, ()) = tokio::join!(charge(&rig, &gateway, ONCE, Does::Charges), rig.elapse(LEASE * 5));
    assert!(first.is_err() && gateway.calls().is_empty());
    assert!(charged(&charge(&rig, &gateway, ONCE, Does::Charges).await, "charge 1"));
}

#[tokio::test(start_paused = true)]
async fn a_run_gives_up_after_its_max_execution_and_at_once_if_it_has_done_nothing() {
    for (way, tries) in [(at_most_once().max_execution(LEASE * 2), 100..200), (resumable(), 10..40)] {
        let rig = Rig::new();
        refuse(&rig, Call::Complete, 1000);
        let ran = while_time_passes(&rig, rig.run(way, async |_| Ok(answer(201, "")))).await;
        assert_eq!(engine_error(&ran), Some(ErrorKind::Unknown));
        rig.elapse(LEASE * 6).await;
        assert!(tries.contains(&rig.faulty.seen(Call::Complete)), "{}", rig.faulty.seen(Call::Complete));
        assert_eq!(rig.engine.drain(Duration::ZERO).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_the_worker_may_still_finish_is_not_answered_with_nothing_was_done() {
    let rig = Rig::new();
    rig.faulty.lose_reply(Call::Claim);
    refuse(&rig, Call::Claim, 100);
    let request = StoredRequest::new("buy", "").expect("valid");
    let prepared = rig.engine.prepare(id(), same(), &resumable().policy).store_request(request);
    let ran = prepared.run(|op: Operation| pay(op)).await;
    assert_eq!(rig.record().await.state, State::InProgress);
    assert_eq!(engine_error(&ran), Some(ErrorKind::Unknown));
}
