//! Work that runs at most once is marked before it starts, and never starts twice.

use std::assert_matches;

use idem::{
    StoredResponse,
    admin::{Admin, Decision},
    conformance::Call,
    engine::Answer,
    error::{ErrorKind, StoreErrorKind},
    store::{RecoveryPoint, RepeatUntil},
};

use crate::gateway::work_error;
use crate::rig::{
    LEASE, Rig, answer, at_most_once, decided, engine_error, executed, pay, replayed, resumable,
};

#[tokio::test(start_paused = true)]
async fn the_mark_is_committed_before_the_work_starts() {
    let rig = Rig::new();
    let seen = rig.clone();
    let ran = rig
        .run(at_most_once(), async move |_| {
            let record = seen.record().await;
            assert_eq!((record.repeat_until, record.checkpoint), (RepeatUntil::Never, 1));
            assert_eq!(record.point.as_ref().map(RecoveryPoint::name), Some("handler"));
            Ok(answer(201, "paid"))
        })
        .await;
    assert!(executed(&ran, "paid"), "{ran:?}");
}

/// A run whose work panicked.
async fn in_doubt() -> Rig {
    let rig = Rig::new();
    let ran =
        rig.run::<_, _, StoredResponse>(at_most_once(), async |_| panic!("after the charge, perhaps")).await;
    assert_eq!(engine_error(&ran), Some(ErrorKind::EffectUnknown), "{ran:?}");
    rig
}

/// A handler that runs at most once counts as one at-most-once effect, which may have happened before the
/// panic.
#[tokio::test(start_paused = true)]
async fn after_a_panic_the_operation_is_in_doubt_at_once_and_never_runs_again() {
    let rig = in_doubt().await;
    for policy in [at_most_once(), resumable()] {
        assert_matches!(rig.run(policy.clone(), pay).await, Ok(Answer::InDoubt { .. }));
    }
    assert_eq!(rig.runs(), 1);
    let stuck = rig.store.stuck(10).await.expect("memory answers");
    assert!(stuck.len() == 1 && stuck[0].in_doubt);
}

#[tokio::test(start_paused = true)]
async fn an_operation_in_doubt_is_decided_with_an_answer() {
    let rig = in_doubt().await;
    let seen = rig.record().await;
    rig.store
        .resolve(&seen, &Decision::Complete(answer(201, "looked up")), &decided(), LEASE)
        .await
        .expect("in doubt");
    assert!(replayed(&rig.run(at_most_once(), pay).await, "looked up"));
    assert_eq!(rig.runs(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_operation_in_doubt_that_did_not_happen_runs_again_behind_its_number() {
    let rig = in_doubt().await;
    let seen = rig.record().await;
    rig.store.resolve(&seen, &Decision::NotDone, &decided(), LEASE).await.expect("in doubt");
    assert!(executed(&rig.run(at_most_once(), pay).await, "paid"));
    let record = rig.record().await;
    assert_eq!((rig.runs(), record.checkpoint, record.operation), (2, seen.checkpoint + 1, seen.operation));
}

#[tokio::test(start_paused = true)]
async fn a_mark_whose_reply_was_lost_is_settled() {
    let rig = Rig::new();
    rig.faulty.lose_reply(Call::Checkpoint);
    rig.faulty.lose_request(Call::Checkpoint);
    assert!(executed(&rig.run(at_most_once(), pay).await, "paid"));
    assert_eq!(rig.record().await.checkpoint, 1);
}

/// A handler that runs at most once counts as one at-most-once effect, so it needs its start record first.
#[tokio::test(start_paused = true)]
async fn without_its_mark_the_work_does_not_start_and_the_key_is_free() {
    let rig = Rig::new();
    let policy = at_most_once();
    let late = rig.faulty.delay(Call::Checkpoint);
    rig.faulty.fail(Call::Checkpoint, StoreErrorKind::Corrupt);
    let ran = rig.run(policy.clone(), pay).await;
    assert_eq!((work_error(&ran), rig.runs()), (Some(ErrorKind::Corrupt), 0), "{ran:?}");
    // The mark was withdrawn with a higher number, so it changes nothing when it arrives late.
    let before = rig.record().await;
    assert_eq!((before.repeat_until, before.checkpoint), (RepeatUntil::Always, 2));
    let _ = late.land().await;
    assert_eq!(rig.record().await, before);
    assert!(executed(&rig.run(policy.clone(), pay).await, "paid"), "its key is free at once");
}

#[tokio::test(start_paused = true)]
async fn a_mark_that_finds_another_owner_runs_nothing() {
    let rig = Rig::new();
    let mark = rig.faulty.hold(Call::Checkpoint);
    let run = tokio::spawn({
        let rig = rig.clone();
        async move { rig.run(at_most_once(), pay).await }
    });
    while rig.faulty.seen(Call::Checkpoint) == 0 {
        tokio::task::yield_now().await;
    }
    rig.clock.advance(LEASE);
    assert!(executed(&rig.run_on(&rig.other(), at_most_once(), pay).await, "paid"));
    mark.release();
    assert_matches!(run.await.expect("no panic"), Ok(Answer::InProgress { .. }));
    assert_eq!(rig.runs(), 1);
}

/// The store accepts the mark and gives no answer, to the withdrawal either. The run must still end in time.
#[tokio::test(start_paused = true)]
async fn a_mark_that_is_never_answered_ends_in_time_and_nothing_runs() {
    let rig = Rig::new();
    let _silent = (rig.faulty.hold(Call::Checkpoint), rig.faulty.hold(Call::Checkpoint));
    let ran = tokio::time::timeout(LEASE * 10, rig.run(at_most_once(), pay)).await.expect("it ends in time");
    assert_eq!((work_error(&ran), rig.runs()), (Some(ErrorKind::EffectNotDone), 0), "{ran:?}");
}
