//! Decisions on operations in doubt. A decision names the record as the operator saw it.

use std::time::Duration;

use idem_core::{
    KeyId, StoredResponse,
    admin::{Decided, Decision, LoggedDecision},
    store::{ClaimOutcome, MAX_SPAN, OperationId, Origin, Record, Repeat, RepeatUntil, State},
};

pub(super) use super::storage::log::{
    resolve_log_keeps_keys_apart, resolve_log_keeps_many_in_order, resolve_log_keeps_the_longest_texts,
};
use super::{
    fence::all_lost,
    scene::{Doubt, decisions, doubt},
};
use crate::{
    bench::{Bench, INVALID, LEASE, LOST, MARGIN, RETENTION, answer, key, point, point_with},
    step::{Reply, Step},
};

pub(super) async fn resolve_completes(bench: &Bench) {
    let Doubt { id, seen, .. } = doubt(bench).await;
    assert_eq!(bench.resolve(&seen, &Decision::Complete(answer("charged"))).await, Ok(()));
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::Completed(stored) if stored == answer("charged")));
    let record = bench.record(&id).await.expect("there is a record");
    assert_eq!((record.token, record.version), (seen.token + 1, seen.version + 1));
    assert_eq!((record.repeat_until, record.checkpoint), (RepeatUntil::Always, 1));
}

pub(super) async fn resolve_fails_and_the_next_starts_anew(bench: &Bench) {
    let Doubt { id, seen, .. } = doubt(bench).await;
    assert_eq!(bench.resolve(&seen, &Decision::NotDone).await, Ok(()));
    let retry = bench.take(&id).await;
    assert_eq!((retry.origin(), retry.fence().token), (Origin::Retried, seen.token + 2));
    assert_eq!((retry.checkpoint(), retry.point()), (1, None), "only the number is left");
    assert_eq!(bench.checkpoint(&retry, &point(1, "charging"), Repeat::Never).await, INVALID);
    assert_eq!(bench.checkpoint(&retry, &point(2, "charging"), Repeat::Never).await, Ok(()));
}

pub(super) async fn resolve_forgets_no_recorded_effect(bench: &Bench) {
    // The engine writes such a point: the refund is done, and the fax may have been sent.
    const NOTED: &str = r#"{"v":1,"effects":[{"name":"refund","result":7},{"name":"fax","open":"never"}]}"#;
    let half_done = point_with(1, "fax", NOTED);
    let (id, owner) = bench.checkpointed(&half_done, Repeat::Never).await;
    bench.release_lease(&owner).await;
    let seen = bench.record(&id).await.expect("there is a record");
    assert_eq!(bench.resolve(&seen, &Decision::NotDone).await, INVALID, "the next run would refund again");
    let resume = |data| Decision::Resume(point_with(2, "settled", data));
    for forgets in ["", r#"{"v":1,"effects":[]}"#, r#"{"v":1,"effects":[{"name":"refund","result":8}]}"#] {
        assert_eq!(bench.resolve(&seen, &resume(forgets)).await, INVALID, "{forgets:?}");
    }
    let keeps = resume(r#"{"v":1,"effects":[{"name":"refund","result":7},{"name":"fax","result":null}]}"#);
    assert_eq!(bench.resolve(&seen, &keeps).await, Ok(()));
}

pub(super) async fn resolve_resumes_and_the_next_goes_on(bench: &Bench) {
    let Doubt { id, seen, .. } = doubt(bench).await;
    assert_eq!(bench.resolve(&seen, &Decision::Resume(point(2, "charged"))).await, Ok(()));
    let record = bench.record(&id).await.expect("there is a record");
    assert_eq!((&record.state, record.repeat_until), (&State::InProgress, RepeatUntil::Always));
    let next = bench.take(&id).await;
    assert_eq!((next.origin(), next.point()), (Origin::TakenOver, Some(&point(2, "charged"))));
    assert_eq!(next.fence().token, seen.token + 2);
}

pub(super) async fn resolve_notes_a_stop_and_keeps_the_doubt(bench: &Bench) {
    let Doubt { id, seen, .. } = doubt(bench).await;
    assert_eq!(bench.resolve(&seen, &Decision::Resume(point(2, "stopped").with_doubt(true))).await, Ok(()));
    let record = bench.record(&id).await.expect("there is a record");
    assert_eq!((record.checkpoint, record.repeat_until), (2, RepeatUntil::Never));
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }));
}

pub(super) async fn resolve_again_is_the_same(bench: &Bench) {
    for decision in decisions() {
        let Doubt { id, seen, .. } = doubt(bench).await;
        bench.resolve(&seen, &decision).await.expect("resolve");
        let settled = bench.record(&id).await;
        assert_eq!(bench.resolve(&seen, &decision).await, Ok(()), "{decision:?} sent again");
        assert_eq!(bench.record(&id).await, settled, "nothing is written");
    }
}

pub(super) async fn resolve_by_another_decision_is_lost(bench: &Bench) {
    let charged = |status| StoredResponse::new(status, "charged".to_owned()).expect("a valid status");
    let others = [
        Decision::Complete(answer("not charged")),
        Decision::Complete(charged(202).header("content-type", "text/plain")),
        Decision::Complete(charged(201)),
        Decision::Resume(point(2, "other")),
        Decision::Resume(point_with(2, "other", "data of charged")),
        Decision::Resume(point_with(2, "charged", "other data")),
    ];
    for decision in decisions() {
        let Doubt { seen, .. } = doubt(bench).await;
        bench.resolve(&seen, &decision).await.expect("resolve");
        for other in decisions().into_iter().chain(others.clone()).filter(|other| *other != decision) {
            assert_eq!(bench.resolve(&seen, &other).await, LOST, "{other:?} after {decision:?}");
        }
    }
}

pub(super) async fn resolve_is_never_taken_for_an_owners_step(bench: &Bench) {
    let same = Decision::Complete(answer("charged"));

    // The slow owner completes with the same answer: the next version, but the same token.
    let Doubt { owner, seen, .. } = doubt(bench).await;
    assert_eq!(bench.complete(&owner, &answer("charged")).await, Ok(()));
    assert_eq!(bench.resolve(&seen, &same).await, LOST);

    // The next owner works: the next version and the next token, but no checkpoint.
    let (id, _) = bench.abandoned().await;
    let seen = bench.record(&id).await.expect("there is a record");
    let _next = bench.take(&id).await;
    assert_eq!(bench.resolve(&seen, &Decision::NotDone).await, LOST);

    // The next owner completes with the same answer: the next token, but a later version.
    let (id, owner) = bench.checkpointed(&point(1, "step"), Repeat::Always).await;
    bench.release_lease(&owner).await;
    let seen = bench.record(&id).await.expect("there is a record");
    let next = bench.take(&id).await;
    let resume = Decision::Resume(point(2, "step"));
    assert_eq!(bench.resolve(&seen, &resume).await, LOST, "the point of old under its old number");
    assert_eq!(bench.complete(&next, &answer("charged")).await, Ok(()));
    assert_eq!(bench.resolve(&seen, &same).await, LOST);
}

pub(super) async fn resolve_settles_every_operation_whose_lease_is_over(bench: &Bench) {
    // Not in doubt: the next claim could take the operation over, now or for some time.
    for repeat in [Repeat::Always, Repeat::Until(LEASE * 9)] {
        for decision in decisions() {
            let (id, owner) = bench.checkpointed(&point(1, "step"), repeat).await;
            bench.release_lease(&owner).await;
            let seen = bench.record(&id).await.expect("there is a record");
            assert_eq!(bench.resolve(&seen, &decision).await, Ok(()), "{decision:?}");
            all_lost(bench, &owner).await;
        }
    }

    // A live lease; a live lease although the time of the mark is over; an ended operation.
    let (live, _owner) = bench.fresh().await;
    let (marked, _) = bench.charging(Repeat::Never).await;
    let (completed, _) = bench.completed("done").await;
    // The operation was in doubt until its slow owner completed it.
    let (settled, owner) = bench.charging(Repeat::Never).await;
    bench.release_lease(&owner).await;
    bench.complete(&owner, &answer("slow")).await.expect("complete");
    let (failed, _) = bench.released().await;
    for id in [live, marked, completed, settled, failed] {
        let seen = bench.record(&id).await.expect("there is a record");
        let resume = Decision::Resume(point(seen.checkpoint + 1, "decided"));
        for decision in [Decision::Complete(answer("decided")), Decision::NotDone, resume] {
            assert_eq!(bench.resolve(&seen, &decision).await, LOST, "{decision:?}");
        }
        assert_eq!(bench.record(&id).await, Some(seen));
    }
}

pub(super) async fn resolve_is_lost_when_the_record_moved(bench: &Bench) {
    for moved in 0..3 {
        let Doubt { id, owner, seen, .. } = doubt(bench).await;
        match moved {
            0 => bench.release_lease(&owner).await,
            1 => {
                let next = point(2, "moved");
                assert_eq!(bench.checkpoint(&owner, &next, Repeat::Never).await, Ok(()));
            }
            _ => {
                bench.renew(&owner, LEASE).await.expect("renew");
                bench.release_lease(&owner).await;
            }
        }
        assert!(matches!(bench.ask(&id).await, ClaimOutcome::InDoubt { .. }), "it is still in doubt");
        for decision in decisions() {
            assert_eq!(bench.resolve(&seen, &decision).await, LOST, "{decision:?}");
        }
    }
}

pub(super) async fn resolve_is_of_one_operation(bench: &Bench) {
    let Doubt { seen, .. } = doubt(bench).await;
    let other = Record { operation: OperationId::random(), ..seen.clone() };
    let nowhere = Record { id: bench.id(), ..seen.clone() };
    let elsewhere = Record { id: key("another scope", seen.id.key().as_str()), ..seen.clone() };
    for decision in decisions() {
        assert_eq!(bench.resolve(&other, &decision).await, LOST, "{decision:?}");
        assert_eq!(bench.resolve(&nowhere, &decision).await, LOST, "{decision:?}");
        assert_eq!(bench.resolve(&elsewhere, &decision).await, LOST, "{decision:?}");
    }
    assert_eq!(bench.record(&nowhere.id).await, None);
}

pub(super) async fn resolve_fences_off_the_old_owner(bench: &Bench) {
    for decision in decisions() {
        let Doubt { request, owner, seen, .. } = doubt(bench).await;
        bench.resolve(&seen, &decision).await.expect("resolve");
        all_lost(bench, &owner).await;
        let again = Step::Claim(request).call(&*bench.store).await;
        let origin = again.claim().map(idem_core::store::Claim::origin);
        let fits = match decision {
            Decision::Complete(_) => matches!(again, Reply::Claim(Ok(ClaimOutcome::Completed(_)))),
            Decision::NotDone => origin == Some(Origin::Retried),
            Decision::Resume(_) => origin == Some(Origin::TakenOver),
        };
        assert!(fits, "the old owner's claim, sent again after {decision:?}, was answered with {again:?}");
    }
}

pub(super) async fn resolve_numbers_a_resumption(bench: &Bench) {
    let Doubt { id, seen, .. } = doubt(bench).await;
    for number in [1, 3, 100] {
        assert_eq!(bench.resolve(&seen, &Decision::Resume(point(number, "off"))).await, INVALID, "{number}");
    }
    assert_eq!(bench.record(&id).await, Some(seen));
}

pub(super) async fn resolve_counts_retention_from_the_decision(bench: &Bench) {
    for decision in [Decision::Complete(answer("charged")), Decision::NotDone] {
        let Doubt { id, .. } = doubt(bench).await;
        bench.elapse(RETENTION * 50).await;
        let seen = bench.record(&id).await.expect("there is a record");
        bench.resolve(&seen, &decision).await.expect("resolve");
        let record = bench.record(&id).await.expect("there is a record");
        let ended = record.state.ended_at().expect("it has ended");
        assert_eq!(record.expires_at.duration_since(ended).ok(), Some(RETENTION));
        bench.elapse(RETENTION.saturating_sub(MARGIN)).await;
        let outcome = bench.ask(&id).await;
        let kept = match &outcome {
            ClaimOutcome::Completed(_) => true,
            ClaimOutcome::Claimed(claim) => claim.origin() == Origin::Retried,
            _ => false,
        };
        assert!(kept, "{outcome:?}");
    }
}

pub(super) async fn resolve_resumes_without_moving_the_expiry(bench: &Bench) {
    let Doubt { id, .. } = doubt(bench).await;
    bench.elapse(RETENTION * 50).await;
    let seen = bench.record(&id).await.expect("there is a record");
    assert_eq!(bench.resolve(&seen, &Decision::Resume(point(2, "charged"))).await, Ok(()));
    assert_eq!(bench.record(&id).await.map(|record| record.expires_at), Some(seen.expires_at));
}

pub(super) async fn resolve_refuses_absurd_retention(bench: &Bench) {
    let Doubt { seen, .. } = doubt(bench).await;
    for retention in [Duration::MAX, MAX_SPAN + Duration::from_millis(1)] {
        let step = Step::Resolve(Box::new(seen.clone()), Decision::NotDone, retention);
        assert_eq!(bench.write(step).await, INVALID, "{retention:?}");
    }
}

async fn logged(bench: &Bench, id: &KeyId) -> Vec<LoggedDecision> {
    bench.other.decisions(id).await.expect("decisions answers")
}

pub(super) async fn resolve_is_logged(bench: &Bench) {
    for decision in decisions() {
        let Doubt { id, seen, .. } = doubt(bench).await;
        assert_eq!(logged(bench, &id).await, []);
        let decided = Decided::new("anna", "the bank's café list\nof 3 May").expect("a valid entry");
        let before = bench.now().await;
        for _ in 0..2 {
            let resolved = bench.store.resolve(&seen, &decision, &decided, RETENTION).await;
            assert!(resolved.is_ok(), "once, and once more as a repetition: {resolved:?}");
        }
        let times = before..=bench.now().await;
        for other in decisions().into_iter().filter(|other| *other != decision) {
            assert_eq!(bench.resolve(&seen, &other).await, LOST);
        }
        let log = logged(bench, &id).await;
        assert_eq!(log.len(), 1, "a repeated or refused decision was logged: {log:?}");
        let name = decision.name();
        assert_eq!((log[0].operation, log[0].decision, &log[0].decided), (seen.operation, name, &decided));
        assert_eq!(logged(bench, &key("another scope", id.key().as_str())).await, []);
        assert!(times.contains(&log[0].at), "{:?} is not in {times:?}", log[0].at);
    }
}

pub(super) async fn resolve_log_outlives_the_record(bench: &Bench) {
    let id = bench.id();
    let mut operations = Vec::new();
    for sweeps in [false, true, true] {
        let owner = bench.take(&id).await;
        bench.leave_in_doubt(&owner).await;
        let seen = bench.record(&id).await.expect("there is a record");
        assert_eq!(bench.resolve(&seen, &Decision::NotDone).await, Ok(()));
        operations.push(seen.operation);
        bench.elapse(RETENTION + LEASE + MARGIN).await;
        if sweeps {
            assert_eq!(bench.store.sweep(10).await.ok(), Some(1));
        }
    }
    let log: Vec<_> = logged(bench, &id).await.iter().map(|entry| entry.operation).collect();
    assert_eq!(log, operations, "the oldest entry comes first");
}

pub(super) async fn resolve_by_two_lets_one_decide(bench: &Bench) {
    for _ in bench.rounds(60) {
        let Doubt { id, seen, .. } = doubt(bench).await;
        let step = |decision| Step::Resolve(Box::new(seen.clone()), decision, RETENTION);
        let replies =
            bench.race(&[step(Decision::Complete(answer("charged"))), step(Decision::NotDone)]).await;
        let decided = replies.iter().filter(|reply| matches!(reply, Reply::Write(Ok(())))).count();
        assert_eq!((decided, logged(bench, &id).await.len()), (1, 1), "one decision");
    }
}

pub(super) async fn resolve_meets_a_late_owner(bench: &Bench) {
    for round in bench.rounds(120) {
        let Doubt { owner, seen, request, .. } = doubt(bench).await;
        let late = match round % 4 {
            0 => Step::Complete(owner, answer("slow"), RETENTION),
            1 => Step::Renew(owner, LEASE),
            2 => Step::Checkpoint(owner, point(2, "slow"), Repeat::Always),
            _ => Step::Claim(request),
        };
        let decision = if round % 8 < 4 { Decision::NotDone } else { Decision::Resume(point(2, "decided")) };
        bench.race(&[late, Step::Resolve(Box::new(seen), decision, RETENTION)]).await;
    }
}
