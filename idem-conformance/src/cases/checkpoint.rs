//! Checkpoints: how far an operation has come, and until when a new owner may repeat it.

use std::{sync::Arc, time::Duration};

use idem_core::{
    KeyId,
    error::StoreErrorKind,
    store::{ClaimOutcome, MAX_SPAN, Origin, Record, RecoveryPoint, Repeat, RepeatUntil},
};

use crate::{
    bench::{Bench, INVALID, LEASE, LOST, MARGIN, RETENTION, answer, point, point_with, request},
    step::Step,
};

const TOO_LATE: Result<(), StoreErrorKind> = Err(StoreErrorKind::TooLate);

async fn repeat_until(bench: &Bench, id: &KeyId) -> RepeatUntil {
    bench.record(id).await.expect("there is a record").repeat_until
}

pub(super) async fn checkpoint_is_kept_whole(bench: &Bench) {
    let every_byte: Vec<u8> = (0..=u8::MAX).collect();
    let points = [
        RecoveryPoint::new(1, "a", ""),
        RecoveryPoint::new(2, "n".repeat(RecoveryPoint::MAX_NAME), every_byte),
        RecoveryPoint::new(3, "caf\u{e9} \u{1f4b6} '\"\\{}%", "{\"a\":1,\"a\":1e2}"),
        RecoveryPoint::new(4, "large", vec![0xfe; RecoveryPoint::MAX_DATA]),
        RecoveryPoint::new(i64::MAX.unsigned_abs(), "last", "x"),
    ];
    let (_, mut owner) = bench.fresh().await;
    for point in points {
        let point = point.expect("a valid recovery point");
        assert_eq!(bench.checkpoint(&owner, &point, Repeat::Always).await, Ok(()), "{point:?}");
        owner = bench.take_over(&owner).await;
        assert!(owner.point() == Some(&point), "{point:?} is handed over whole");
        assert_eq!(owner.checkpoint(), point.checkpoint());
    }
}

pub(super) async fn checkpoint_changes_nothing_else(bench: &Bench) {
    let (id, owner) = bench.claimed_ago(MARGIN).await;
    let before = bench.record(&id).await.expect("there is a record");
    bench.checkpoint(&owner, &point(4, "charging"), Repeat::Never).await.expect("checkpoint");
    let after = bench.record(&id).await.expect("there is a record");
    let expected = Record {
        checkpoint: 4,
        point: Some(point(4, "charging")),
        repeat_until: RepeatUntil::Never,
        version: before.version + 1,
        ..before
    };
    assert_eq!(after, expected);
}

pub(super) async fn checkpoint_numbers_may_skip(bench: &Bench) {
    let (_, owner) = bench.fresh().await;
    for number in [1, 2, 5, 100] {
        assert_eq!(bench.checkpoint(&owner, &point(number, "step"), Repeat::Always).await, Ok(()));
    }
}

pub(super) async fn checkpoint_again_is_taken_for_itself(bench: &Bench) {
    let (id, owner) = bench.checkpointed(&point(1, "step"), Repeat::Never).await;
    let before = bench.record(&id).await;
    assert_eq!(bench.checkpoint(&owner, &point(1, "step"), Repeat::Never).await, Ok(()));
    assert_eq!(bench.checkpoint(&owner, &point(1, "step"), Repeat::Always).await, Ok(()));
    assert_eq!(bench.record(&id).await, before, "it writes nothing");
}

pub(super) async fn checkpoint_number_is_used_once(bench: &Bench) {
    let (id, owner) = bench.checkpointed(&point(2, "step"), Repeat::Never).await;
    let before = bench.record(&id).await;
    let data = point_with(2, "step", "other data");
    let name = point_with(2, "other", "data of step");
    for other in [point(2, "other"), data, name] {
        assert_eq!(bench.checkpoint(&owner, &other, Repeat::Always).await, INVALID);
    }
    assert_eq!(bench.record(&id).await, before);
}

pub(super) async fn checkpoint_late_undoes_nothing(bench: &Bench) {
    let mark = point(1, "charging");
    let (id, owner) = bench.checkpointed(&mark, Repeat::Never).await;
    bench.checkpoint(&owner, &point(2, "charged"), Repeat::Always).await.expect("checkpoint");
    let before = bench.record(&id).await;
    assert_eq!(bench.checkpoint(&owner, &mark, Repeat::Never).await, INVALID);
    assert_eq!(bench.record(&id).await, before);
}

pub(super) async fn checkpoint_numbers_run_over_all_owners(bench: &Bench) {
    let (id, first) = bench.checkpointed(&point(3, "step"), Repeat::Always).await;
    let second = bench.take_over(&first).await;
    assert_eq!(bench.checkpoint(&second, &point(1, "again"), Repeat::Always).await, INVALID);
    assert_eq!(bench.checkpoint(&second, &point(4, "on"), Repeat::Always).await, Ok(()));
    bench.release(&second).await.expect("release");
    let third = bench.take(&id).await;
    assert_eq!((third.checkpoint(), third.point()), (4, Some(&point(4, "on"))));
    assert_eq!(bench.checkpoint(&third, &point(4, "other"), Repeat::Always).await, INVALID);
}

pub(super) async fn checkpoint_after_the_end_is_lost(bench: &Bench) {
    let (_, owner) = bench.checkpointed(&point(1, "step"), Repeat::Always).await;
    bench.complete(&owner, &answer("done")).await.expect("complete");
    assert_eq!(bench.checkpoint(&owner, &point(1, "step"), Repeat::Always).await, LOST);
    assert_eq!(bench.checkpoint(&owner, &point(2, "step"), Repeat::Never).await, LOST);

    let (_, owner) = bench.released().await;
    assert_eq!(bench.checkpoint(&owner, &point(1, "step"), Repeat::Never).await, LOST);
}

pub(super) async fn checkpoint_refuses_an_absurd_window(bench: &Bench) {
    let (_, owner) = bench.fresh().await;
    for window in [Duration::MAX, MAX_SPAN + Duration::from_millis(1)] {
        assert_eq!(bench.checkpoint(&owner, &point(1, "step"), Repeat::Until(window)).await, INVALID);
    }
    assert_eq!(bench.checkpoint(&owner, &point(1, "step"), Repeat::Until(MAX_SPAN)).await, Ok(()));
}

pub(super) async fn checkpoint_until_lets_run_again_in_time(bench: &Bench) {
    let (id, _) = bench.charging(Repeat::Until(LEASE * 5)).await;
    bench.elapse((LEASE * 5).saturating_sub(MARGIN)).await;
    let taker = bench.take(&id).await;
    assert_eq!((taker.origin(), taker.point()), (Origin::TakenOver, Some(&point(1, "charging"))));
    bench.elapse(LEASE + MARGIN * 2).await;
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }), "its time is over");
}

pub(super) async fn checkpoint_until_now_is_over_now(bench: &Bench) {
    let (id, owner) = bench.charging(Repeat::Until(Duration::ZERO)).await;
    assert_eq!(bench.checkpoint(&owner, &point(2, "again"), Repeat::Again).await, TOO_LATE);
    bench.release_lease(&owner).await;
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }));
}

pub(super) async fn checkpoint_until_keeps_the_earlier_end(bench: &Bench) {
    let (id, owner) = bench.checkpointed(&point(1, "one"), Repeat::Until(LEASE * 5)).await;
    let first = repeat_until(bench, &id).await;
    bench.checkpoint(&owner, &point(2, "two"), Repeat::Until(LEASE * 9)).await.expect("checkpoint");
    assert_eq!(repeat_until(bench, &id).await, first, "a later end does not count");
    bench.checkpoint(&owner, &point(3, "three"), Repeat::Until(LEASE * 2)).await.expect("checkpoint");
    assert!(repeat_until(bench, &id).await < first, "an earlier end counts");
}

pub(super) async fn checkpoint_of_a_claim_is_whole_or_missing(bench: &Bench) {
    for repeat in [Repeat::Never, Repeat::Always] {
        let (id, start_record) = (bench.id(), point(1, "charging"));
        let mut carrying = request(&id).again();
        carrying.start_record = bench.store.takes_start_records().then(|| (start_record.clone(), repeat));
        // The state machine ignores a start record, so it cannot judge this claim.
        let outcome = bench.store.claim(&carrying).await;
        let Ok(ClaimOutcome::Claimed(owner)) = outcome else {
            panic!("a free key was answered with {outcome:?}")
        };
        let record = bench.record(&id).await.expect("there is a record");
        assert_eq!(owner.point(), record.point.as_ref(), "the claim returns what is stored");
        assert!(owner.point().is_none_or(|it| *it == start_record));
        bench.elapse(2 * LEASE).await;
        let is_in_doubt = matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. });
        assert_eq!(is_in_doubt, owner.point().is_some() && repeat != Repeat::Always, "{repeat:?}");
    }
}

pub(super) async fn checkpoint_never_is_in_doubt_once_stale(bench: &Bench) {
    let (id, _) = bench.charging(Repeat::Never).await;
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }), "its owner is at work");
    bench.elapse(LEASE + MARGIN).await;
    for _ in 0..3 {
        assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }));
    }
    bench.elapse(RETENTION * 4000).await;
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }), "the doubt does not end by itself");
}

pub(super) async fn checkpoint_never_is_not_softened(bench: &Bench) {
    let (id, owner) = bench.charging(Repeat::Never).await;
    bench.checkpoint(&owner, &point(2, "other"), Repeat::Until(LEASE * 9)).await.expect("checkpoint");
    bench.checkpoint(&owner, &point(3, "result"), Repeat::Keep).await.expect("checkpoint");
    assert_eq!(repeat_until(bench, &id).await, RepeatUntil::Never);
    assert_eq!(bench.checkpoint(&owner, &point(4, "again"), Repeat::Again).await, TOO_LATE);
}

pub(super) async fn checkpoint_always_closes_the_effect(bench: &Bench) {
    for open in [Repeat::Never, Repeat::Until(LEASE)] {
        let (id, owner) = bench.charging(open).await;
        bench.elapse(LEASE + MARGIN).await;
        assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }));
        assert_eq!(bench.checkpoint(&owner, &point(2, "charged"), Repeat::Always).await, Ok(()));
        assert_eq!(bench.take(&id).await.point(), Some(&point(2, "charged")));
    }
}

pub(super) async fn checkpoint_again_leaves_the_time(bench: &Bench) {
    let (id, owner) = bench.charging(Repeat::Until(LEASE * 5)).await;
    bench.elapse(LEASE).await;
    let before = repeat_until(bench, &id).await;
    assert_eq!(bench.checkpoint(&owner, &point(2, "charging again"), Repeat::Again).await, Ok(()));
    assert_eq!(repeat_until(bench, &id).await, before);

    // Without an open effect there is no earlier end to keep.
    let (id, owner) = bench.fresh().await;
    assert_eq!(bench.checkpoint(&owner, &point(1, "free"), Repeat::Again).await, Ok(()));
    assert_eq!(repeat_until(bench, &id).await, RepeatUntil::Always);
}

pub(super) async fn checkpoint_again_can_be_too_late(bench: &Bench) {
    let (id, owner) = bench.charging(Repeat::Until(LEASE * 2)).await;
    bench.renew(&owner, LEASE * 20).await.expect("renew");
    let again = point(2, "charging again");
    assert_eq!(bench.checkpoint(&owner, &again, Repeat::Again).await, Ok(()));
    bench.elapse(LEASE * 2 + MARGIN).await;
    let before = bench.record(&id).await;
    assert_eq!(bench.checkpoint(&owner, &again, Repeat::Again).await, TOO_LATE, "it stays too late");
    assert_eq!(bench.checkpoint(&owner, &point(3, "once more"), Repeat::Again).await, TOO_LATE);
    assert_eq!(bench.record(&id).await, before);
}

pub(super) async fn checkpoint_keep_never_raises(bench: &Bench) {
    let (id, owner) = bench.charging(Repeat::Until(LEASE * 2)).await;
    let before = repeat_until(bench, &id).await;
    bench.checkpoint(&owner, &point(2, "result"), Repeat::Keep).await.expect("checkpoint");
    assert_eq!(repeat_until(bench, &id).await, before);
    bench.elapse(LEASE * 3).await;
    assert_eq!(
        bench.checkpoint(&owner, &point(3, "result"), Repeat::Keep).await,
        Ok(()),
        "a result is never late"
    );
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }));
}

pub(super) async fn checkpoint_doubt_dates_from_the_later_end(bench: &Bench) {
    for (window, lease) in [(LEASE * 5, LEASE), (LEASE, LEASE * 5)] {
        let (id, owner) = bench.charging(Repeat::Until(window)).await;
        bench.renew(&owner, lease).await.expect("renew");
        bench.elapse(LEASE * 7).await;
        let record = bench.record(&id).await.expect("there is a record");
        let RepeatUntil::At(end) = record.repeat_until else { panic!("{:?}", record.repeat_until) };
        match bench.ask(&id).await {
            ClaimOutcome::InDoubt { since } => assert_eq!(since, end.max(record.lease_until)),
            other => panic!("answered with {other:?}"),
        }
    }
}

pub(super) async fn checkpoint_survives_takeover_and_retry(bench: &Bench) {
    let (id, owner) = bench.charging(Repeat::Until(LEASE * 9)).await;
    let end = repeat_until(bench, &id).await;
    let taker = bench.take_over(&owner).await;
    assert_eq!(repeat_until(bench, &id).await, end, "the mark is still open for the new owner");
    assert_eq!(bench.release(&taker).await, INVALID);
}

pub(super) async fn checkpoint_pairs_of_one_owner_do_not_cross(bench: &Bench) {
    for _ in bench.rounds(60) {
        let (id, owner) = bench.fresh().await;
        let mark = |number, repeat| Step::Checkpoint(Arc::clone(&owner), point(number, "step"), repeat);
        bench.race(&[mark(1, Repeat::Never), mark(2, Repeat::Always)]).await;
        assert_eq!(bench.record(&id).await.map(|record| record.checkpoint), Some(2), "the later one stays");
        bench.race(&[mark(3, Repeat::Never), mark(3, Repeat::Never), Step::Claim(request(&id))]).await;
    }
}
