//! Leases: keeping a key for a while, renewal and takeover.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use idem_core::store::{ClaimOutcome, MAX_SPAN, MIN_LEASE, Origin, Record, Repeat, State};

use super::claim::{one_winner, rest_of_lease};
use crate::{
    bench::{Bench, INVALID, LEASE, LOST, MARGIN, RETENTION, answer, point, request, request_for},
    step::{Reply, Step},
    trail::Trail,
};

pub(super) async fn lease_live_is_not_taken_over(bench: &Bench) {
    let (id, claim) = bench.claimed_ago(LEASE.saturating_sub(MARGIN)).await;
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }));
    assert_eq!(bench.record(&id).await.map(|record| record.fence()), Some(claim.fence()));
}

pub(super) async fn lease_over_is_taken_over(bench: &Bench) {
    let (id, owner) = bench.claimed_ago(LEASE + MARGIN).await;
    let taker = bench.take(&id).await;
    assert_eq!(taker.origin(), Origin::TakenOver);
    assert_eq!((taker.fence().operation, taker.fence().token), (owner.fence().operation, 2));
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }), "the new owner has a lease");
}

pub(super) async fn lease_takeover_has_one_winner(bench: &Bench) {
    for round in bench.rounds(40) {
        let (id, _) = bench.abandoned().await;
        one_winner(bench, &id, if round == 0 { 32 } else { 12 }, Origin::TakenOver).await;
        assert_eq!(bench.record(&id).await.map(|record| record.token), Some(2), "one takeover");
    }
}

pub(super) async fn lease_takeover_keeps_the_operation(bench: &Bench) {
    let (id, _) = bench.checkpointed(&point(3, "charging"), Repeat::Until(LEASE * 10)).await;
    bench.elapse(LEASE + MARGIN).await;
    let before = bench.record(&id).await.expect("there is a record");
    bench.take(&id).await;
    let after = bench.record(&id).await.expect("there is a record");
    assert_eq!(after.operation, before.operation);
    assert_eq!(after.fingerprint, before.fingerprint);
    assert_eq!(after.created_at, before.created_at);
    assert_eq!(after.expires_at, before.expires_at);
    assert_eq!(after.repeat_until, before.repeat_until);
    assert_eq!(after.checkpoint, 3);
    assert_eq!(after.version, before.version + 1);
    assert!(after.claimed_at > before.claimed_at, "the new owner's claim is younger");
}

pub(super) async fn lease_takeover_hands_over_the_point(bench: &Bench) {
    let id = bench.id();
    for number in 1..=3 {
        let owner = bench.take(&id).await;
        assert_eq!(owner.checkpoint(), number - 1);
        let last = (number > 1).then(|| point(number - 1, "step"));
        assert_eq!(owner.point(), last.as_ref());
        bench.checkpoint(&owner, &point(number, "step"), Repeat::Always).await.expect("checkpoint");
        bench.release_lease(&owner).await;
    }
}

pub(super) async fn lease_takeover_hands_over_what_its_write_saw(bench: &Bench) {
    for _ in bench.rounds(100) {
        let (id, owner) = bench.abandoned().await;
        let mark = Step::Checkpoint(Arc::clone(&owner), point(1, "late"), Repeat::Always);
        bench.race(&[mark, Step::Claim(request(&id))]).await;
    }
}

pub(super) async fn lease_takeover_stops_at_a_mark(bench: &Bench) {
    for _ in bench.rounds(100) {
        let (id, owner) = bench.abandoned().await;
        let mark = Step::Checkpoint(Arc::clone(&owner), point(1, "charging"), Repeat::Never);
        let replies = bench.race(&[mark, Step::Claim(request(&id))]).await;
        let marked = matches!(replies[0], Reply::Write(Ok(())));
        assert!(!(marked && replies[1].claim().is_some()), "the marked effect was given to a new owner");
    }
}

pub(super) async fn lease_takeovers_count_the_owners(bench: &Bench) {
    let id = bench.id();
    let first = bench.take(&id).await.fence();
    for token in 2..=5 {
        bench.elapse(LEASE + MARGIN).await;
        let fence = bench.take(&id).await.fence();
        assert_eq!((fence.operation, fence.token), (first.operation, token));
    }
}

pub(super) async fn lease_of_the_taker_does_not_matter(bench: &Bench) {
    for lease in [MIN_LEASE, MAX_SPAN] {
        let (id, _owner) = bench.claimed_ago(LEASE.saturating_sub(MARGIN)).await;
        let taker = || request_for(&id, lease, RETENTION);
        let early = bench.claim(&taker()).await;
        assert!(matches!(early, Ok(ClaimOutcome::InProgress { .. })), "{early:?}");
        bench.elapse(MARGIN * 2).await;
        assert_eq!(bench.take_by(&taker()).await.origin(), Origin::TakenOver);
    }
}

pub(super) async fn lease_counts_by_the_stores_clock(bench: &Bench) {
    // Years pass for the store and no time passes for this process. So a store that writes the caller's time is found.
    let id = bench.id();
    for _ in 0..3 {
        let owner = bench.take(&id).await;
        let retry_after = rest_of_lease(bench, &id).await;
        assert!(retry_after > LEASE.saturating_sub(MARGIN), "{retry_after:?}");
        bench.renew(&owner, LEASE).await.expect("renew");
        bench.elapse(RETENTION * 400).await;
    }
}

pub(super) async fn lease_renewed_holds_longer(bench: &Bench) {
    let (id, owner) = bench.fresh().await;
    for _ in 0..3 {
        bench.elapse(LEASE.saturating_sub(MARGIN)).await;
        assert_eq!(bench.renew(&owner, LEASE).await, Ok(()));
        assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }));
    }
}

pub(super) async fn lease_renewal_never_shortens(bench: &Bench) {
    let (id, owner) = bench.fresh().await;
    let before = bench.record(&id).await.expect("there is a record");
    for lease in [MIN_LEASE, Duration::from_secs(1), LEASE / 2] {
        assert_eq!(bench.renew(&owner, lease).await, Ok(()));
    }
    let after = bench.record(&id).await.expect("there is a record");
    assert_eq!((after.lease_until, after.version), (before.lease_until, before.version + 3));
}

pub(super) async fn lease_renewal_touches_nothing_else(bench: &Bench) {
    let (id, owner) = bench.charging(Repeat::Never).await;
    bench.elapse(MARGIN).await;
    let before = bench.record(&id).await.expect("there is a record");
    bench.renew(&owner, LEASE * 3).await.expect("renew");
    let after = bench.record(&id).await.expect("there is a record");
    assert!(after.lease_until > before.lease_until, "the lease is longer");
    let untouched = Record { lease_until: before.lease_until, version: before.version, ..after.clone() };
    assert_eq!((untouched, after.version), (before.clone(), before.version + 1));
}

pub(super) async fn lease_renewed_with_zero_is_released(bench: &Bench) {
    let (id, owner) = bench.checkpointed(&point(1, "half"), Repeat::Always).await;
    bench.release_lease(&owner).await;
    assert_eq!(bench.record(&id).await.map(|record| record.state), Some(State::InProgress));
    let next = bench.take(&id).await;
    assert_eq!((next.origin(), next.checkpoint()), (Origin::TakenOver, 1));
}

pub(super) async fn lease_over_can_be_renewed_by_its_owner(bench: &Bench) {
    let (id, owner) = bench.claimed_ago(LEASE + MARGIN).await;
    assert_eq!(bench.renew(&owner, LEASE).await, Ok(()), "no takeover");
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }));
}

pub(super) async fn lease_of_an_ended_record_cannot_be_renewed(bench: &Bench) {
    let (_, owner) = bench.completed("done").await;
    assert_eq!(bench.renew(&owner, LEASE).await, LOST);
    assert_eq!(bench.renew(&owner, Duration::ZERO).await, LOST);

    let (_, owner) = bench.released().await;
    assert_eq!(bench.renew(&owner, LEASE).await, LOST);
    assert_eq!(bench.renew(&owner, Duration::ZERO).await, LOST);
}

pub(super) async fn lease_renewal_races_a_takeover(bench: &Bench) {
    for _ in bench.rounds(100) {
        let (id, owner) = bench.abandoned().await;
        let replies = bench.race(&[Step::Renew(owner, LEASE), Step::Claim(request(&id))]).await;
        let renewed = matches!(replies[0], Reply::Write(Ok(())));
        assert_ne!(renewed, replies[1].claim().is_some(), "one of them has the key");
    }
}

pub(super) async fn lease_takes_the_shortest_and_the_longest(bench: &Bench) {
    for lease in [MIN_LEASE, MAX_SPAN] {
        let id = bench.id();
        let owner = bench.take_by(&request_for(&id, lease, MAX_SPAN)).await;
        assert_eq!(bench.renew(&owner, lease).await, Ok(()));
        assert_eq!(bench.renew(&owner, MAX_SPAN).await, Ok(()));
        assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }));
    }
}

pub(super) async fn lease_refuses_absurd_renewals(bench: &Bench) {
    let owner = bench.take(&bench.id()).await;
    for lease in [Duration::MAX, MAX_SPAN + Duration::from_millis(1), Duration::from_nanos(1)] {
        assert_eq!(bench.renew(&owner, lease).await, INVALID, "{lease:?}");
    }
}

pub(super) async fn lease_over_does_not_end_the_work(bench: &Bench) {
    let (id, owner) = bench.claimed_ago(LEASE * 3).await;
    assert_eq!(bench.checkpoint(&owner, &point(1, "slow"), Repeat::Always).await, Ok(()));
    assert_eq!(bench.complete(&owner, &answer("slow")).await, Ok(()));
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::Completed(stored) if stored == answer("slow")));
}

#[expect(clippy::disallowed_methods, reason = "only real time shows that the store's clock is wrong")]
pub(super) async fn lease_runs_in_real_time(bench: &Bench) {
    // Long enough for a clock in whole seconds.
    const PAUSE: Duration = Duration::from_millis(1100);
    // Less than the offset of any time zone.
    const SKEW: Duration = Duration::from_mins(10);
    if !bench.has_real_clock {
        return Trail::current().skip("has_real_clock");
    }
    let (began, first) = (SystemTime::now(), bench.now().await);
    tokio::time::sleep(PAUSE).await;
    let passed = bench.now().await.duration_since(first).unwrap_or_default();
    let real = began.elapsed().unwrap_or_default();
    assert!((PAUSE / 2..=real * 2).contains(&passed), "wrong unit: the clock moved {passed:?} in {real:?}");
    let off = first.duration_since(began).unwrap_or_else(|behind| behind.duration());
    assert!(off < SKEW + real, "wrong time zone or epoch: the clock is {off:?} from that of this process");
}
