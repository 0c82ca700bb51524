//! The captured request, which the claim stores so that a later owner can finish the operation.

use std::sync::Arc;

use idem_core::{
    KeyId,
    admin::Decision,
    store::{Claim, ClaimOutcome, Origin, Record, Repeat, StoredRequest},
};

use crate::{
    bench::{Bench, LEASE, MARGIN, RETENTION, answer, asked, point, request, request_with},
    step::Step,
};

/// A fresh key, its owner, and the request that the owner stored.
async fn owned(bench: &Bench) -> (KeyId, Arc<Claim>, StoredRequest) {
    let (id, asked) = (bench.id(), asked("charges", b"{\"amount\":10}"));
    let owner = bench.take_by(&request_with(&id, asked.clone())).await;
    (id, owner, asked)
}

async fn record(bench: &Bench, id: &KeyId) -> Record {
    bench.record(id).await.expect("there is a record")
}

async fn stored(bench: &Bench, id: &KeyId) -> Option<StoredRequest> {
    record(bench, id).await.request
}

/// A claim with another captured request: both the route and the bytes differ.
fn other(id: &KeyId) -> Arc<idem_core::store::ClaimRequest> {
    request_with(id, asked("refunds", b"{\"amount\":99}"))
}

pub(super) async fn request_is_kept_whole(bench: &Bench) {
    let every_byte: Vec<u8> = (0..=u8::MAX).collect();
    for (route, data) in [
        ("r", Vec::new()),
        ("caf\u{e9} \u{1f4b6} '\"\\{}%", every_byte),
        (&*"r".repeat(StoredRequest::MAX_ROUTE), b"{\"a\":1,\"a\":1e2}".to_vec()),
        ("large", vec![0xfe; StoredRequest::MAX_DATA]),
    ] {
        let (id, asked) = (bench.id(), asked(route, &data));
        let _owner = bench.take_by(&request_with(&id, asked.clone())).await;
        assert!(stored(bench, &id).await == Some(asked), "{route:?} is kept whole");
    }
}

pub(super) async fn request_is_stored_only_if_given(bench: &Bench) {
    let (id, first) = bench.fresh().await;
    assert_eq!(stored(bench, &id).await, None);
    bench.release_lease(&first).await;
    let taker = bench.take_by(&other(&id)).await;
    assert_eq!(taker.origin(), Origin::TakenOver);
    assert_eq!(stored(bench, &id).await, None, "the claim of a later owner adds no request");
}

pub(super) async fn request_of_the_first_claim_stays(bench: &Bench) {
    let (id, first) = (bench.id(), asked("charges", b"{\"amount\":10}"));
    let claim = request_with(&id, first.clone());
    let owner = bench.take_by(&claim).await;
    let again = bench.claim(&claim).await;
    assert!(matches!(again, Ok(ClaimOutcome::Claimed(_))), "{again:?}");
    bench.release_lease(&owner).await;
    let taker = bench.take_by(&other(&id)).await;
    assert_eq!((taker.origin(), stored(bench, &id).await.as_ref()), (Origin::TakenOver, Some(&first)));
    bench.release(&taker).await.expect("release");
    let retry = bench.take_by(&other(&id)).await;
    assert_eq!((retry.origin(), stored(bench, &id).await.as_ref()), (Origin::Retried, Some(&first)));
    let last = bench.take_over(&retry).await;
    assert_eq!((last.fence().token, stored(bench, &id).await), (4, Some(first)), "it is not deleted either");
}

pub(super) async fn request_is_not_taken_from_the_refused(bench: &Bench) {
    let (id, owner, asked) = owned(bench).await;
    let busy = bench.claim(&other(&id)).await;
    assert!(matches!(busy, Ok(ClaimOutcome::InProgress { .. })), "{busy:?}");
    bench.leave_in_doubt(&owner).await;
    let doubt = bench.claim(&other(&id)).await;
    assert!(matches!(doubt, Ok(ClaimOutcome::InDoubt { .. })), "{doubt:?}");
    assert_eq!(stored(bench, &id).await, Some(asked));
}

pub(super) async fn request_of_an_expired_record_is_replaced(bench: &Bench) {
    for next in [Some(asked("refunds", b"{\"amount\":99}")), None] {
        let (id, owner, _) = owned(bench).await;
        bench.release(&owner).await.expect("release");
        bench.elapse(RETENTION + LEASE + MARGIN).await;
        let claim = match &next {
            Some(next) => request_with(&id, next.clone()),
            None => request(&id),
        };
        assert_eq!(bench.take_by(&claim).await.origin(), Origin::Expired);
        assert_eq!(stored(bench, &id).await, next);
    }
}

pub(super) async fn request_of_an_expired_answer_is_not_missed(bench: &Bench) {
    let (id, _) = bench.completed("done").await;
    bench.elapse(RETENTION + LEASE + MARGIN).await;
    let next = asked("charges", b"\0\xff");
    assert_eq!(bench.take_by(&request_with(&id, next.clone())).await.origin(), Origin::Expired);
    assert_eq!(stored(bench, &id).await, Some(next), "the new operation stores its own request");
}

pub(super) async fn request_survives_what_ends_nothing(bench: &Bench) {
    let (id, owner, asked) = owned(bench).await;
    for step in [
        Step::Renew(Arc::clone(&owner), LEASE * 2),
        Step::Checkpoint(Arc::clone(&owner), point(1, "drafted"), Repeat::Always),
        Step::Checkpoint(Arc::clone(&owner), point(2, "charging"), Repeat::Until(LEASE)),
        Step::Release(Arc::clone(&owner), RETENTION),
        Step::Checkpoint(Arc::clone(&owner), point(3, "charged"), Repeat::Always),
        Step::Release(owner, RETENTION),
    ] {
        let written = bench.write(step.clone()).await;
        assert_eq!(stored(bench, &id).await.as_ref(), Some(&asked), "{step:?}: {written:?}");
    }
}

pub(super) async fn request_goes_with_the_answer(bench: &Bench) {
    let (id, owner, _) = owned(bench).await;
    bench.complete(&owner, &answer("done")).await.expect("complete");
    assert_eq!(stored(bench, &id).await, None);
    let replay = bench.claim(&other(&id)).await;
    assert!(matches!(replay, Ok(ClaimOutcome::Completed(_))), "{replay:?}");
    assert_eq!(stored(bench, &id).await, None, "a replay stores nothing");
}

pub(super) async fn request_goes_with_a_decided_answer(bench: &Bench) {
    for (decision, stays) in [
        (Decision::Complete(answer("charged")), false),
        (Decision::NotDone, true),
        (Decision::Resume(point(2, "charged")), true),
    ] {
        let (id, owner, asked) = owned(bench).await;
        bench.leave_in_doubt(&owner).await;
        let seen = record(bench, &id).await;
        assert_eq!(bench.resolve(&seen, &decision).await, Ok(()));
        assert_eq!(stored(bench, &id).await, stays.then_some(asked), "{decision:?}");
        assert_eq!(bench.resolve(&seen, &decision).await, Ok(()), "the same decision again");
    }
}
