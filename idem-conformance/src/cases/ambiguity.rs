//! Lost requests, lost replies and late calls: sending the same call again settles each of them.

use std::sync::Arc;

use idem_core::{
    KeyId,
    error::StoreErrorKind,
    store::{ClaimOutcome, Origin, Repeat, State},
};

use super::scene::{Doubt, Scene, arrange, decisions, doubt, each_of_these};
use crate::{
    DelayedCall, Faulty,
    bench::{Bench, LEASE, MARGIN, RETENTION, answer, point, request},
    judge::explain,
    step::{Reply, Step},
};

/// Makes the call, loses its request or its reply, and makes it again. `bench.step` checks each repeated call.
async fn can_be_sent_again(bench: &Bench, scene: Scene) {
    for landed in [false, true] {
        let step = arrange(bench, scene).await;
        let before = bench.record(step.id()).await;
        let opened = bench.now().await;
        let reply = lost(bench, &step, landed).await;
        assert_eq!(reply.error(), Some(StoreErrorKind::Unknown));
        let window = bench.window_since(opened).await;
        let after = bench.record(step.id()).await;
        let history: &[(&Step, Option<&Reply>)] = if landed { &[(&step, None)] } else { &[] };
        if let Err(why) = explain(before.as_ref(), history, after.as_ref(), window) {
            panic!("{scene:?}, lost: {why}");
        }
        let again = bench.step(step.clone()).await;
        assert_eq!(again.error(), None, "{scene:?}, sent again");
        if let (true, Some(claim), Some(after)) = (landed, again.claim(), after) {
            assert_eq!((claim.origin(), claim.fence()), (Origin::Reissued, after.fence()));
        }
        let third = bench.step(step.clone()).await;
        assert_eq!(third.error(), None, "{scene:?}, sent a third time");
    }
}

/// Makes a call and loses its reply or its request.
async fn lost(bench: &Bench, step: &Step, landed: bool) -> Reply {
    let faulty = Faulty::new(Arc::clone(&bench.store));
    if landed {
        faulty.lose_reply(step.method());
    } else {
        faulty.lose_request(step.method());
    }
    step.call(&faulty).await
}

/// Sends a call that does not arrive yet.
async fn delayed(bench: &Bench, step: &Step) -> DelayedCall {
    let faulty = Faulty::new(Arc::clone(&bench.store));
    let delayed = faulty.delay(step.method());
    let reply = step.call(&faulty).await;
    assert_eq!(reply.error(), Some(StoreErrorKind::Unknown));
    delayed
}

/// Lets the call arrive: the record has changed since, and the call changes nothing.
async fn lands_nowhere(bench: &Bench, id: &KeyId, delayed: DelayedCall) -> Option<ClaimOutcome> {
    let before = bench.record(id).await;
    let answer = delayed.land().await;
    assert_eq!(bench.record(id).await, before, "a late call changed the record; it was answered {answer:?}");
    answer.ok().flatten()
}

each_of_these! { can_be_sent_again
    ambiguity_of_a_first_claim_is_settled [First]
    ambiguity_of_an_expired_claim_is_settled [Expired]
    ambiguity_of_a_retry_is_settled [Retry]
    ambiguity_of_a_takeover_is_settled [Takeover]
    ambiguity_of_a_renewal_is_settled [Renewal ReleaseLease]
    ambiguity_of_a_checkpoint_is_settled [Mark]
    ambiguity_of_a_completion_is_settled [Completion]
    ambiguity_of_a_release_is_settled [Release]
    ambiguity_of_a_decision_is_settled [Completed Failed Resumed]
    ambiguity_of_a_sweep_is_settled [Sweep]
}

pub(super) async fn ambiguity_of_a_transaction_is_settled_by_its_claim(bench: &Bench) {
    // The claim, sent again, shows whether a commit was written: it returns the number of the last checkpoint.
    for committed in [false, true] {
        let (_, claim, owner) = bench.fresh_with_request().await;
        let tx = Step::Checkpoint(Arc::clone(&owner), point(1, "ride created"), Repeat::Always);
        lost(bench, &tx, committed).await;
        let again = bench.take_by(&claim).await;
        assert_eq!((again.fence(), again.checkpoint()), (owner.fence(), u64::from(committed)));
    }
}

pub(super) async fn ambiguity_late_claim_takes_nothing(bench: &Bench) {
    let id = bench.id();
    let first = delayed(bench, &Step::Claim(request(&id))).await;
    let second = delayed(bench, &Step::Claim(request(&id))).await;
    let owner = bench.take(&id).await;
    let outcome = lands_nowhere(bench, &id, first).await;
    assert!(matches!(outcome, Some(ClaimOutcome::InProgress { .. })), "{outcome:?}");
    bench.complete(&owner, &answer("done")).await.expect("complete");
    let outcome = lands_nowhere(bench, &id, second).await;
    assert!(matches!(outcome, Some(ClaimOutcome::Completed(_))), "{outcome:?}");
}

pub(super) async fn ambiguity_late_takeover_meets_a_renewal(bench: &Bench) {
    let (id, owner) = bench.abandoned().await;
    let takeover = delayed(bench, &Step::Claim(request(&id))).await;
    bench.renew(&owner, LEASE).await.expect("renew");
    let outcome = lands_nowhere(bench, &id, takeover).await;
    assert!(matches!(outcome, Some(ClaimOutcome::InProgress { .. })), "{outcome:?}");
}

pub(super) async fn ambiguity_late_claim_holds_for_one_lease(bench: &Bench) {
    // The caller has gone and does not know of its claim. The key is not locked for ever.
    let id = bench.id();
    let late = delayed(bench, &Step::Claim(request(&id))).await;
    let owner = bench.take(&id).await;
    bench.complete(&owner, &answer("done")).await.expect("complete");
    bench.elapse(RETENTION + LEASE + MARGIN).await;
    assert_eq!(bench.store.sweep(10).await.ok(), Some(1));
    let ghost = late.land().await.expect("the claim lands");
    assert!(
        matches!(&ghost, Some(ClaimOutcome::Claimed(claim)) if claim.fence() != owner.fence()),
        "{ghost:?}"
    );
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }));
    bench.elapse(LEASE + MARGIN).await;
    assert_eq!(bench.take(&id).await.origin(), Origin::TakenOver);
}

pub(super) async fn ambiguity_late_renewal_lands_nowhere(bench: &Bench) {
    for span in [LEASE * 9, std::time::Duration::ZERO] {
        let (id, owner) = bench.fresh().await;
        let renewal = || Step::Renew(Arc::clone(&owner), span);
        let (before, after) = (delayed(bench, &renewal()).await, delayed(bench, &renewal()).await);
        let taker = bench.take_over(&owner).await;
        lands_nowhere(bench, &id, before).await;
        bench.complete(&taker, &answer("done")).await.expect("complete");
        lands_nowhere(bench, &id, after).await;
    }
}

pub(super) async fn ambiguity_late_checkpoint_lands_nowhere(bench: &Bench) {
    let (id, owner) = bench.fresh().await;
    let mark = || Step::Checkpoint(Arc::clone(&owner), point(1, "charging"), Repeat::Never);
    let (first, second) = (delayed(bench, &mark()).await, delayed(bench, &mark()).await);
    // The owner does not know that the mark was written, and withdraws it with the next number.
    bench.checkpoint(&owner, &point(2, "not charging"), Repeat::Always).await.expect("checkpoint");
    lands_nowhere(bench, &id, first).await;
    let taker = bench.take_over(&owner).await;
    lands_nowhere(bench, &id, second).await;
    assert_eq!(bench.release(&taker).await, Ok(()), "no effect is open");
}

pub(super) async fn ambiguity_late_completion_lands_nowhere(bench: &Bench) {
    let (id, owner) = bench.fresh().await;
    let end = || Step::Complete(Arc::clone(&owner), answer("slow"), RETENTION * 9);
    let (first, second) = (delayed(bench, &end()).await, delayed(bench, &end()).await);
    let taker = bench.take_over(&owner).await;
    lands_nowhere(bench, &id, first).await;
    bench.complete(&taker, &answer("done")).await.expect("complete");
    lands_nowhere(bench, &id, second).await;
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::Completed(stored) if stored == answer("done")));

    // The late call changes nothing after its repetition either.
    let (id, owner) = bench.fresh().await;
    let late = delayed(bench, &Step::Complete(Arc::clone(&owner), answer("done"), RETENTION * 9)).await;
    bench.complete(&owner, &answer("done")).await.expect("complete");
    lands_nowhere(bench, &id, late).await;
}

pub(super) async fn ambiguity_late_release_lands_nowhere(bench: &Bench) {
    let (id, owner) = bench.fresh().await;
    let release = || Step::Release(Arc::clone(&owner), RETENTION);
    let (retried, ended) = (delayed(bench, &release()).await, delayed(bench, &release()).await);
    bench.release(&owner).await.expect("release");
    let retry = bench.take(&id).await;
    lands_nowhere(bench, &id, retried).await;
    bench.complete(&retry, &answer("done")).await.expect("complete");
    lands_nowhere(bench, &id, ended).await;
}

pub(super) async fn ambiguity_late_decision_lands_nowhere(bench: &Bench) {
    for decision in decisions() {
        let Doubt { id, owner, seen, .. } = doubt(bench).await;
        let late = delayed(bench, &Step::Resolve(Box::new(seen), decision, RETENTION)).await;
        assert_eq!(bench.complete(&owner, &answer("slow")).await, Ok(()));
        lands_nowhere(bench, &id, late).await;
    }
}

pub(super) async fn ambiguity_late_sweep_keeps_live_records(bench: &Bench) {
    let (id, _) = bench.completed("old").await;
    bench.elapse(RETENTION + LEASE + MARGIN).await;
    let late = delayed(bench, &Step::Sweep(id.clone())).await;
    let anew = bench.take(&id).await;
    lands_nowhere(bench, &id, late).await;
    assert_eq!(bench.record(&id).await.map(|record| record.state), Some(State::InProgress));
    assert_eq!(bench.complete(&anew, &answer("new")).await, Ok(()));
}

pub(super) async fn ambiguity_among_many_callers_has_one_winner(bench: &Bench) {
    for _ in bench.rounds(25) {
        // Half of the callers lost their reply. They send the claim again at the same time as the others.
        let id = bench.id();
        let steps: Vec<_> = (0..8).map(|_| Step::Claim(request(&id))).collect();
        for step in &steps[..4] {
            lost(bench, step, true).await;
        }
        let replies = bench.rush(&steps).await;
        let claims: Vec<_> = replies.iter().filter_map(Reply::claim).collect();
        assert_eq!(claims.len(), 1, "{replies:?}");
        assert!(replies[0].claim().is_some(), "the first to arrive has the key without a reply");
    }
}
