//! Releases: an operation may be retried only if no effect with an unknown outcome is left.
//!
//! [`Bench`] is each case's fixture: a fresh store, whose calls are checked as they are made. Its methods
//! `fresh`, `released` and `charging` prepare a key in that state. `ask` sends a claim and returns the outcome,
//! and `take` sends one that must succeed. A *mark* is the checkpoint that is committed before an effect.

use std::{sync::Arc, time::Duration};

use idem_core::store::{ClaimOutcome, MAX_SPAN, Origin, Repeat, State};

use super::{claim::one_winner, complete::only_ended};
use crate::{
    bench::{Bench, INVALID, LEASE, LOST, MARGIN, RETENTION, answer, body, point, request, request_of},
    step::{Reply, Step},
};

pub(super) async fn failure_frees_the_key_at_once(bench: &Bench) {
    let (id, first) = bench.fresh().await;
    assert_eq!(bench.release(&first).await, Ok(()));
    let retry = bench.take(&id).await;
    assert_eq!((retry.origin(), retry.fence().token), (Origin::Retried, 2));
    assert_eq!(retry.fence().operation, first.fence().operation, "it is the same operation");
    let record = bench.record(&id).await.expect("there is a record");
    assert_eq!(record.state, State::InProgress);
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }), "the retry has a lease");
}

pub(super) async fn failure_retry_has_one_winner(bench: &Bench) {
    for round in bench.rounds(40) {
        let (id, _) = bench.released().await;
        one_winner(bench, &id, if round == 0 { 32 } else { 12 }, Origin::Retried).await;
        assert_eq!(bench.record(&id).await.map(|record| record.token), Some(2), "one retry");
    }
}

pub(super) async fn failure_keeps_the_recovery_point(bench: &Bench) {
    let (id, first) = bench.checkpointed(&point(2, "half"), Repeat::Always).await;
    bench.release(&first).await.expect("release");
    let retry = bench.take(&id).await;
    assert_eq!((retry.checkpoint(), retry.point()), (2, Some(&point(2, "half"))));
}

pub(super) async fn failure_keeps_the_rest_of_the_record(bench: &Bench) {
    let (id, owner) = bench.claimed_ago(MARGIN).await;
    let before = bench.record(&id).await.expect("there is a record");
    bench.release(&owner).await.expect("release");
    let after = bench.record(&id).await.expect("there is a record");
    assert!(matches!(after.state, State::Failed { .. }));
    only_ended(&before, &after);
}

pub(super) async fn failure_again_is_the_same(bench: &Bench) {
    let (id, owner) = bench.released().await;
    bench.elapse(MARGIN).await;
    let before = bench.record(&id).await;
    assert_eq!(bench.release(&owner).await, Ok(()));
    assert_eq!(bench.write(Step::Release(owner, MAX_SPAN)).await, Ok(()));
    assert_eq!(bench.record(&id).await, before, "nothing is written");
}

pub(super) async fn failure_after_completion_is_lost(bench: &Bench) {
    let (id, owner) = bench.completed("done").await;
    assert_eq!(bench.release(&owner).await, LOST);
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::Completed(_)));

    // The effect that was open at the end does not matter any more: the operation has ended.
    let (_, owner) = bench.charging(Repeat::Never).await;
    bench.complete(&owner, &answer("done")).await.expect("complete");
    assert_eq!(bench.release(&owner).await, LOST);
}

pub(super) async fn failure_is_refused_while_an_effect_is_open(bench: &Bench) {
    for open in [Repeat::Never, Repeat::Until(LEASE * 2)] {
        let (id, owner) = bench.charging(open).await;
        assert_eq!(bench.release(&owner).await, INVALID);
        bench.elapse(LEASE * 3).await;
        assert_eq!(bench.release(&owner).await, INVALID, "it stays unknown");
        assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }));
    }
}

pub(super) async fn failure_is_taken_after_the_effect_was_withdrawn(bench: &Bench) {
    let (id, owner) = bench.charging(Repeat::Never).await;
    bench.checkpoint(&owner, &point(2, "was not charged"), Repeat::Always).await.expect("checkpoint");
    assert_eq!(bench.release(&owner).await, Ok(()));
    assert_eq!(bench.take(&id).await.origin(), Origin::Retried);
}

pub(super) async fn failure_past_the_lease_is_taken(bench: &Bench) {
    let (id, owner) = bench.claimed_ago(LEASE * 3).await;
    assert_eq!(bench.release(&owner).await, Ok(()), "no takeover");
    assert_eq!(bench.take(&id).await.origin(), Origin::Retried);
}

pub(super) async fn failure_is_kept_from_its_end(bench: &Bench) {
    let (id, owner) = bench.claimed_ago(RETENTION * 3).await;
    bench.release(&owner).await.expect("release");
    let record = bench.record(&id).await.expect("there is a record");
    let ended = record.state.ended_at().expect("it has ended");
    assert_eq!(record.expires_at.duration_since(ended).ok(), Some(RETENTION));
    bench.elapse(RETENTION.saturating_sub(MARGIN)).await;
    assert_eq!(bench.take(&id).await.origin(), Origin::Retried);

    // This is earlier than the claim promised.
    let (id, owner) = bench.fresh().await;
    assert_eq!(bench.write(Step::Release(owner, MARGIN)).await, Ok(()));
    bench.elapse(MARGIN * 2).await;
    assert_eq!(bench.take(&id).await.origin(), Origin::Expired);
}

pub(super) async fn failure_for_no_time_frees_the_key(bench: &Bench) {
    for same in [body("first"), body("corrected")] {
        let (id, owner) = bench.checkpointed(&point(1, "step"), Repeat::Always).await;
        for _ in 0..2 {
            let release = Step::Release(Arc::clone(&owner), Duration::ZERO);
            assert_eq!(bench.write(release).await, Ok(()), "once, and once more as a repetition");
        }
        let next = bench.take_by(&request_of(&id, same)).await;
        assert_ne!(next.fence().operation, owner.fence().operation, "it is another operation");
        assert_eq!((next.fence().token, next.checkpoint(), next.point()), (1, 0, None));
    }
}

pub(super) async fn failure_refuses_absurd_retention(bench: &Bench) {
    let owner = bench.take(&bench.id()).await;
    for retention in [Duration::MAX, MAX_SPAN + Duration::from_millis(1)] {
        assert_eq!(bench.write(Step::Release(Arc::clone(&owner), retention)).await, INVALID, "{retention:?}");
    }
    assert_eq!(bench.release(&owner).await, Ok(()), "the claim is still valid");
}

pub(super) async fn failure_meets_a_mark_in_one_order(bench: &Bench) {
    for _ in bench.rounds(100) {
        let (id, owner) = bench.fresh().await;
        let mark = Step::Checkpoint(Arc::clone(&owner), point(1, "charging"), Repeat::Never);
        let replies = bench.race(&[mark, Step::Release(owner, RETENTION), Step::Claim(request(&id))]).await;
        let marked = matches!(replies[0], Reply::Write(Ok(())));
        assert!(!(marked && replies[2].claim().is_some()), "a marked effect was given to a new owner");
    }
}
