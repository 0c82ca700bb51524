//! Claims and marks whose answers come late.

use std::{assert_matches, time::Duration};

use idem::{
    Policy,
    admin::{Admin, Decision},
    conformance::{Call, Held},
    engine::Answer,
    error::{ErrorKind, StoreErrorKind},
};
use tokio::task::JoinHandle;

use crate::gateway::work_error;
use crate::rig::{
    LEASE, Ran, Rig, Setup, at_most_once, decided, engine_error, executed, id, pay, replayed, resumable, same,
};

#[tokio::test(start_paused = true)]
async fn work_does_not_start_on_a_claim_that_was_answered_after_its_lease() {
    const SHORT: Duration = Duration::from_secs(1);
    for policy in [resumable(), at_most_once()] {
        let rig = Rig::new();
        let mut held = rig.faulty.hold_reply(Call::Claim);
        let slow = tokio::spawn({
            let (rig, policy) = (rig.clone(), policy.clone().lease(SHORT));
            async move { rig.run(policy, pay).await }
        });
        held.arrived().await;
        rig.elapse(SHORT * 2).await;
        let other = rig.run_on(&rig.other(), policy.clone(), pay).await;
        assert!(executed(&other, "paid"), "{other:?}");
        held.release();
        let late = slow.await.expect("no panic");
        assert_eq!(engine_error(&late), Some(ErrorKind::Unavailable), "{late:?}");
        assert_eq!(rig.runs(), 1, "the lease had ended, so it does not run");
        assert!(replayed(&rig.run(policy, pay).await, "paid"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_has_waited_in_a_queue_does_its_work() {
    const SHORT: Duration = Duration::from_secs(1);
    for quarters in [1, 2, 3, 4, 36] {
        let rig = Rig::new();
        let mut held = rig.faulty.hold(Call::Claim);
        let work = async |mut op: idem::Operation| {
            tokio::time::sleep(SHORT).await;
            op.at_most_once().await?;
            pay(op).await
        };
        let slow = tokio::spawn({
            let rig = rig.clone();
            async move { rig.run(resumable().lease(SHORT), work).await }
        });
        held.arrived().await;
        rig.elapse(SHORT * quarters / 4).await;
        held.release();
        let late = slow.await.expect("no panic");
        assert!(executed(&late, "paid"), "after {quarters} quarters of the lease: {late:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn work_is_done_although_each_call_waits_longer_than_the_lease() {
    const SHORT: Duration = Duration::from_secs(1);
    let rig = Rig::new();
    let queue = [Call::Claim, Call::Renew, Call::Checkpoint].map(|call| rig.faulty.hold(call));
    let slow = tokio::spawn({
        let rig = rig.clone();
        async move { rig.run(at_most_once().lease(SHORT), pay).await }
    });
    for mut held in queue {
        held.arrived().await;
        rig.elapse(SHORT * 3).await;
        held.release();
    }
    let late = slow.await.expect("no panic");
    assert!(executed(&late, "paid"), "{late:?}");
}

#[tokio::test(start_paused = true)]
async fn a_late_claim_that_cannot_be_renewed_is_released() {
    const SHORT: Duration = Duration::from_secs(1);
    let rig = Rig::new();
    rig.faulty.lose_request(Call::Renew);
    let mut held = rig.faulty.hold_reply(Call::Claim);
    let slow = tokio::spawn({
        let rig = rig.clone();
        async move { rig.run(resumable().lease(SHORT), pay).await }
    });
    held.arrived().await;
    rig.elapse(SHORT).await;
    held.release();
    let late = slow.await.expect("no panic");
    assert_eq!((engine_error(&late), rig.runs()), (Some(ErrorKind::Unavailable), 0), "{late:?}");
    assert!(executed(&rig.run(resumable(), pay).await, "paid"));
}

/// Decides for all operations in doubt that the effect did not happen.
async fn nothing_happened(rig: &Rig) {
    for stuck in
        rig.store.stuck(100).await.expect("memory answers").into_iter().filter(|stuck| stuck.in_doubt)
    {
        let seen = stuck.find(&rig.store).await.expect("memory answers").expect("it is as it was");
        rig.store
            .resolve(&seen, &Decision::NotDone, &decided(), Policy::RETENTION)
            .await
            .expect("as it was seen");
    }
}

/// A run whose mark is committed, while the test holds the answer to the mark.
async fn waiting_for_its_mark(rig: &Rig, way: Setup) -> (JoinHandle<Ran>, Held) {
    let mut held = rig.faulty.hold_reply(Call::Checkpoint);
    let slow = tokio::spawn({
        let rig = rig.clone();
        async move { rig.run(way, pay).await }
    });
    held.arrived().await;
    (slow, held)
}

#[tokio::test(start_paused = true)]
async fn work_does_not_start_on_a_mark_that_was_answered_after_the_lease() {
    let rig = Rig::new();
    let (slow, held) = waiting_for_its_mark(&rig, at_most_once()).await;
    // The host is suspended for two leases, so none of its tasks runs. Other processes see an operation whose handler seems to
    // have died before it did anything.
    rig.clock.advance(LEASE * 2);
    nothing_happened(&rig).await;
    assert!(executed(&rig.run_on(&rig.other(), at_most_once(), pay).await, "paid"));
    held.release();
    tokio::time::advance(LEASE * 2).await;
    let late = slow.await.expect("no panic");
    assert_eq!(rig.runs(), 1, "it was started twice: {late:?}");
    assert_matches!(late, Ok(Answer::InProgress { .. }));
}

#[tokio::test(start_paused = true)]
async fn work_does_not_start_after_its_renewals_were_lost() {
    const SHORT: Duration = Duration::from_secs(3);
    let rig = Rig::new();
    for _ in 0..40 {
        rig.faulty.lose_request(Call::Renew);
    }
    let (slow, held) = waiting_for_its_mark(&rig, at_most_once().lease(SHORT)).await;
    rig.elapse(SHORT * 2).await;
    nothing_happened(&rig).await;
    assert!(executed(&rig.run_on(&rig.other(), at_most_once(), pay).await, "paid"));
    held.release();
    let late = slow.await.expect("no panic");
    assert_eq!(rig.runs(), 1, "it was started twice: {late:?}");
}

#[tokio::test(start_paused = true)]
async fn a_mark_that_was_answered_late_is_taken_back() {
    let rig = Rig::new();
    let (slow, held) = waiting_for_its_mark(&rig, at_most_once()).await;
    rig.clock.advance(LEASE * 2);
    held.release();
    tokio::time::advance(LEASE * 2).await;
    assert_eq!(work_error(&slow.await.expect("no panic")), Some(ErrorKind::ClaimLost));
    assert!(executed(&rig.run(at_most_once(), pay).await, "paid"), "nothing is in doubt");
    assert_eq!(rig.runs(), 1);
}

/// A retry without a record. The doubt about it cannot be written.
#[tokio::test(start_paused = true)]
async fn a_doubt_that_cannot_be_noted_lets_no_later_retry_run() {
    let rig = Rig::new();
    let resent = async || {
        let policy = resumable().policy;
        rig.engine.prepare(id(), same(), &policy).resent(true).run(pay).await
    };
    rig.faulty.fail(Call::Checkpoint, StoreErrorKind::Corrupt);
    let first = resent().await;
    assert!(first.is_err(), "{first:?}");
    rig.clock.advance(LEASE);
    assert_matches!(resent().await, Ok(Answer::InProgress { .. }), "it is in doubt now");
    assert_matches!(resent().await, Ok(Answer::InDoubt { .. }));
}
