//! Claims: who gets the key, and what the record contains afterwards.
//!
//! Every `bench.` call compares answer and record with the state functions. A case adds only checks that say its promise
//! directly.

use std::{sync::Arc, time::Duration};

use idem_core::{
    Scope,
    error::StoreErrorKind,
    store::{ClaimOutcome, ClaimRequest, Origin, Repeat, RepeatUntil, State},
};
use tokio::task::JoinSet;

use super::scene::{Scene, arrange, completed};
pub(super) use super::storage::{
    damage::claim_of_a_damaged_record_is_refused, names::claim_keeps_joined_names_apart,
    pauses::claim_paused_meets_a_key_that_begins_anew, times::claim_in_progress_has_no_ttl,
};
use crate::{
    bench::{Bench, LEASE, MARGIN, RETENTION, answer, body, key, point, request, request_of},
    step::{Reply, Step},
    trail::Trail,
};

pub(super) async fn claim_first_takes_the_key(bench: &Bench) {
    let (id, request, claim) = bench.fresh_with_request().await;
    assert_eq!((claim.origin(), claim.fence().token, claim.checkpoint()), (Origin::New, 1, 0));
    let record = bench.record(&id).await.expect("there is a record");
    assert_eq!((record.attempt, record.version, &record.state), (request.attempt, 1, &State::InProgress));
    assert_eq!((record.repeat_until, record.point), (RepeatUntil::Always, None));
    assert_eq!(record.created_at, record.claimed_at);
    let (lease, retention) = (
        record.lease_until.duration_since(record.claimed_at),
        record.expires_at.duration_since(record.lease_until),
    );
    assert!(lease.is_ok_and(|lease| lease.abs_diff(LEASE) < MARGIN), "the lease counts from the claim");
    assert!(
        retention.is_ok_and(|span| span.abs_diff(RETENTION) < MARGIN),
        "retention counts from the lease's end"
    );
}

pub(super) async fn claim_without_sync_holds_the_key(bench: &Bench) {
    let id = bench.id();
    let mut unsynced = request(&id).again();
    unsynced.needs_sync = !bench.store.takes_unsynced_claims();
    let outcome = bench.store.claim(&unsynced).await;
    let Ok(ClaimOutcome::Claimed(owner)) = outcome else {
        panic!("a free key was answered with {outcome:?}")
    };
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }));
    bench.checkpoint(&Arc::new(owner), &point(1, "charging"), Repeat::Never).await.expect("checkpoint");
}

pub(super) async fn claim_second_waits_for_the_lease(bench: &Bench) {
    let (id, _claim) = bench.fresh().await;
    for left in [LEASE, LEASE / 2] {
        let retry_after = rest_of_lease(bench, &id).await;
        assert!(
            retry_after <= left && retry_after > left.saturating_sub(MARGIN),
            "{retry_after:?} of {left:?}"
        );
        bench.elapse(LEASE / 2).await;
    }
}

pub(super) async fn claim_is_visible_before_it_returns(bench: &Bench) {
    let (id, claim) = bench.fresh().await;
    let record = bench.other.find(&id).await.expect("find answers");
    assert_eq!(record.map(|record| record.fence()), Some(claim.fence()));
    let second = bench.step_on(&bench.other, Step::Claim(request(&id))).await;
    assert!(matches!(second, Reply::Claim(Ok(ClaimOutcome::InProgress { .. }))), "{second:?}");
}

pub(super) async fn claim_again_by_its_owner_keeps_the_key(bench: &Bench) {
    let (id, request, first) = bench.fresh_with_request().await;
    bench.elapse(LEASE / 2).await;
    let before = bench.record(&id).await.expect("there is a record");
    let again = bench.take_by(&request).await;
    assert_eq!((again.fence(), again.origin()), (first.fence(), Origin::Reissued));
    let after = bench.record(&id).await.expect("there is a record");
    assert_eq!((after.version, after.claimed_at), (before.version + 1, before.claimed_at));
    assert!(after.lease_until > before.lease_until, "the lease is renewed");
}

pub(super) async fn claim_again_after_the_lease_keeps_the_key(bench: &Bench) {
    let (id, request, first) = bench.fresh_with_request().await;
    bench.elapse(LEASE + MARGIN).await;
    let again = bench.take_by(&request).await;
    assert_eq!((again.fence(), again.origin()), (first.fence(), Origin::Reissued));
    assert!(matches!(bench.ask(&id).await, ClaimOutcome::InProgress { .. }), "its lease is renewed");

    // An open effect does not change this.
    bench.checkpoint(&again, &point(1, "charging"), Repeat::Never).await.expect("checkpoint");
    bench.elapse(LEASE + MARGIN).await;
    assert_eq!(bench.take_by(&request).await.fence(), first.fence());
}

pub(super) async fn claim_again_never_shortens_the_lease(bench: &Bench) {
    let (id, request, claim) = bench.fresh_with_request().await;
    bench.renew(&claim, LEASE * 4).await.expect("renew");
    let before = bench.record(&id).await.expect("there is a record");
    bench.take_by(&request).await;
    let after = bench.record(&id).await.expect("there is a record");
    assert_eq!((after.lease_until, after.version), (before.lease_until, before.version + 1));
}

pub(super) async fn claim_again_hands_over_the_checkpoint(bench: &Bench) {
    let (_, request, claim) = bench.fresh_with_request().await;
    bench.checkpoint(&claim, &point(1, "ride created"), Repeat::Always).await.expect("checkpoint");
    let again = bench.take_by(&request).await;
    assert_eq!((again.checkpoint(), again.point()), (1, Some(&point(1, "ride created"))));
}

pub(super) async fn claim_again_after_a_takeover_waits(bench: &Bench) {
    let (id, request, claim) = bench.fresh_with_request().await;
    let taker = bench.take_over(&claim).await;
    assert!(matches!(bench.claim(&request).await, Ok(ClaimOutcome::InProgress { .. })));
    assert_eq!(bench.record(&id).await.map(|record| record.fence()), Some(taker.fence()));
}

pub(super) async fn claim_again_after_the_end_is_answered_by_it(bench: &Bench) {
    let (_, completed, claim) = bench.fresh_with_request().await;
    bench.complete(&claim, &answer("done")).await.expect("complete");
    match bench.claim(&completed).await {
        Ok(ClaimOutcome::Completed(stored)) => assert!(stored == answer("done"), "another answer"),
        other => panic!("answered with {other:?}"),
    }

    let (_, released, claim) = bench.fresh_with_request().await;
    bench.release(&claim).await.expect("release");
    let retry = bench.take_by(&released).await;
    assert_eq!((retry.origin(), retry.fence().token), (Origin::Retried, 2));
}

pub(super) async fn claim_keeps_scopes_apart(bench: &Bench) {
    let (one, two) = (key("tenant 1", "same"), key("tenant 2", "same"));
    let claims = (bench.take(&one).await, bench.take(&two).await);
    assert_ne!(claims.0.fence().operation, claims.1.fence().operation);
    // The later claim ends first. A store that finds both records would return the other one.
    bench.complete(&claims.1, &answer("of tenant 2")).await.expect("complete");
    assert!(matches!(bench.ask(&one).await, ClaimOutcome::InProgress { .. }), "tenant 1 sees its own record");
    assert!(matches!(bench.ask(&two).await, ClaimOutcome::Completed(_)), "tenant 2 sees its own record");
}

pub(super) async fn claim_compares_keys_byte_for_byte(bench: &Bench) {
    for (scope, text) in
        [("t", "key"), ("t", "KEY"), ("t", "key "), ("t", " key"), ("T", "key"), ("t ", "key")]
    {
        let claim = bench.take(&key(scope, text)).await;
        assert_eq!(claim.origin(), Origin::New, "{scope:?} {text:?}");
    }
    // Composed and decomposed e-acute, and two pairs that give the same text when scope and key are joined.
    for (scope, text) in [("caf\u{e9}", "k"), ("cafe\u{301}", "k"), ("a", "bc"), ("ab", "c")] {
        assert_eq!(bench.take(&key(scope, text)).await.origin(), Origin::New, "{scope:?} {text:?}");
    }
}

pub(super) async fn claim_takes_the_longest_names(bench: &Bench) {
    let longest = "k".repeat(255);
    // Text that no index can compress: a linear congruential generator picks the characters.
    let mut seed = 1_u64;
    let noise: String = std::iter::repeat_with(|| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        char::from(b'!' + u8::try_from((seed >> 33) % 94).unwrap_or_default())
    })
    .take(Scope::MAX)
    .collect();
    for scope in [&"s".repeat(Scope::MAX), &"\u{20ac}".repeat(341), &"\u{1f4b6}".repeat(256), &noise] {
        let id = key(scope, &longest);
        let claim = bench.take(&id).await;
        bench.complete(&claim, &answer("kept")).await.expect("complete");
        assert!(matches!(bench.ask(&id).await, ClaimOutcome::Completed(_)));
        let shorter = key(scope, &longest[1..]);
        assert_eq!(bench.take(&shorter).await.origin(), Origin::New, "one character less is another key");
    }
    // An index on a prefix takes this scope for the first one.
    bench.take(&key(&"s".repeat(Scope::MAX - 1), &longest)).await;
}

pub(super) async fn claim_takes_text_as_text(bench: &Bench) {
    let hostile = [
        "'; DROP TABLE idempotency_key; --",
        "%",
        "_",
        "{}",
        "{key}",
        "\\",
        "\"",
        "$1",
        "NULL",
        "*",
        ":",
        "a:b",
    ];
    for text in hostile {
        for id in [key(text, "k"), key("s", text)] {
            let claim = bench.take(&id).await;
            assert_eq!(claim.origin(), Origin::New, "{text}");
            bench.complete(&claim, &answer(text)).await.expect("complete");
            assert!(
                matches!(bench.ask(&id).await, ClaimOutcome::Completed(stored) if stored == answer(text))
            );
        }
    }
    let emoji = key("\u{1f4b6} \u{202e}\u{feff}\n\t", "k");
    assert_eq!(bench.take(&emoji).await.origin(), Origin::New);
}

pub(super) async fn claim_of_many_has_one_winner(bench: &Bench) {
    for _ in bench.rounds(25) {
        one_winner(bench, &bench.id(), 16, Origin::New).await;
    }
}

pub(super) async fn claim_storm_is_answered(bench: &Bench) {
    for _ in 0..5 {
        one_winner(bench, &bench.id(), 64, Origin::New).await;
    }
}

pub(super) async fn claim_of_an_expired_record_starts_anew(bench: &Bench) {
    let (id, claim) = bench.checkpointed(&point(7, "charged"), Repeat::Never).await;
    bench.complete(&claim, &answer("old")).await.expect("complete");
    bench.elapse(RETENTION + LEASE + MARGIN).await;
    let old = bench.record(&id).await;
    // The key may now belong to another request.
    let anew = bench.take_by(&request_of(&id, body("second"))).await;
    assert_eq!((anew.origin(), anew.fence().token), (Origin::Expired, 1));
    assert_eq!((anew.checkpoint(), anew.point()), (0, None));
    assert_ne!(anew.fence().operation, claim.fence().operation);
    // The store may have swept the record meanwhile. If it kept the record, the version continues.
    let record = bench.record(&id).await.expect("there is a record");
    assert_eq!(record.version, old.map_or(1, |old| old.version + 1));
    assert_eq!((record.repeat_until, record.created_at), (RepeatUntil::Always, record.claimed_at));

    // The same holds for an expired failed record, and for its last owner.
    let (id, _) = bench.abandoned().await;
    let second = bench.take(&id).await;
    bench.release(&second).await.expect("release");
    bench.elapse(RETENTION + LEASE + MARGIN).await;
    let anew = bench.take(&id).await;
    assert_eq!((second.fence().token, anew.origin(), anew.fence().token), (2, Origin::Expired, 1));
}

pub(super) async fn claim_of_an_expired_record_has_one_winner(bench: &Bench) {
    let ids = completed(bench, 25, "old").await;
    bench.elapse(RETENTION + LEASE + MARGIN).await;
    for id in ids {
        one_winner(bench, &id, 16, Origin::Expired).await;
    }
}

pub(super) async fn claim_never_expires_what_is_in_progress(bench: &Bench) {
    let (id, claim) = bench.claimed_ago(RETENTION * 400).await;
    let taker = bench.take(&id).await;
    assert_eq!(taker.origin(), Origin::TakenOver);
    assert_eq!(taker.fence().operation, claim.fence().operation);
}

pub(super) async fn claim_meets_a_key_that_begins_anew(bench: &Bench) {
    for round in bench.rounds(50) {
        let (id, owner) = bench.claimed_ago(LEASE + MARGIN).await;
        let (store, steps) =
            (Arc::clone(&bench.other), (Step::Claim(request(&id)), Step::Claim(request(&id))));
        // The claim may read the record now, and later overwrite the first version of the next operation.
        let slow = async move { steps.0.insist(&*store).await };
        let anew = async {
            for step in [Step::Release(owner, Duration::ZERO), Step::Sweep(id)] {
                step.insist(&*bench.store).await;
            }
            steps.1.insist(&*bench.store).await
        };
        // In the same task the claim begins first, however busy the machine is. In another it runs in parallel.
        let replies: [Reply; 2] = if round % 2 == 0 {
            tokio::join!(slow, anew).into()
        } else {
            let mut apart = JoinSet::new();
            apart.spawn(slow);
            let again = anew.await;
            [apart.join_all().await.remove(0), again]
        };
        let claims: Vec<_> = replies.iter().filter_map(Reply::claim).collect();
        assert!(!claims.is_empty(), "no claim got the key: {replies:?}");
        assert_eq!(claims.len(), 1, "more than one claim got the key: {claims:?}");
    }
}

pub(super) async fn claim_is_answered_by_a_look(bench: &Bench) {
    // The state functions check each answer and that a look writes nothing.
    let look = async |request| match bench.step(Step::Look(request)).await {
        Reply::Looked(seen) => seen,
        other => panic!("a look was answered with {other:?}"),
    };
    for scene in Scene::OF_ONE_KEY {
        let step = arrange(bench, scene).await;
        let id = step.id().clone();
        for step in [None, Some(step)] {
            if let Some(step) = step {
                bench.step(step).await;
            }
            let _same = look(request(&id)).await;
            let _other = look(request_of(&id, body("another"))).await;
        }
    }

    let id = bench.id();
    let first = request(&id);
    assert_eq!(look(Arc::clone(&first)).await.map(|seen| seen.is_none()), Ok(true), "the key is free");
    let owner = bench.take_by(&first).await;
    assert!(matches!(look(request(&id)).await, Ok(Some(ClaimOutcome::InProgress { .. }))));
    assert_eq!(look(first).await.map(|seen| seen.is_none()), Ok(true), "it is the owner's own claim");
    bench.complete(&owner, &answer("done")).await.expect("complete");
    assert!(matches!(look(request(&id)).await, Ok(Some(ClaimOutcome::Completed(_)))));
}

pub(super) async fn claim_refuses_absurd_spans(bench: &Bench) {
    let id = bench.id();
    let absurd: [fn(&mut ClaimRequest); 4] = [
        |request| request.lease = Duration::MAX,
        |request| request.lease = Duration::from_nanos(1),
        |request| request.lease = Duration::ZERO,
        |request| request.retention = Duration::MAX,
    ];
    for spoil in absurd {
        let mut request =
            ClaimRequest::new(id.clone(), body("first"), LEASE, RETENTION).expect("valid spans");
        spoil(&mut request);
        let refused = bench.claim(&Arc::new(request)).await;
        assert!(matches!(refused, Err(StoreErrorKind::Invalid)), "{refused:?}");
    }
    assert_eq!(bench.record(&id).await, None);
}

/// Claims a key whose owner is at work, and returns how long the caller is told to wait.
pub(super) async fn rest_of_lease(bench: &Bench, id: &idem_core::KeyId) -> Duration {
    match bench.ask(id).await {
        ClaimOutcome::InProgress { retry_after } => retry_after,
        other => panic!("answered with {other:?}"),
    }
}

/// Claims one key many times at once. One claim gets `origin`, the others get the rest of its lease.
pub(super) async fn one_winner(bench: &Bench, id: &idem_core::KeyId, callers: usize, origin: Origin) {
    let steps: Vec<_> = (0..callers).map(|_| Step::Claim(request(id))).collect();
    let replies = bench.rush(&steps).await;
    let claims: Vec<_> = replies.iter().filter_map(Reply::claim).collect();
    assert_eq!(claims.len(), 1, "more than one claim got the key: {claims:?}");
    let record = bench.record(id).await.expect("there is a record");
    assert_eq!((claims[0].fence(), claims[0].origin()), (record.fence(), origin));
    for reply in replies {
        let fits = match &reply {
            Reply::Claim(Ok(ClaimOutcome::Claimed(_))) => true,
            Reply::Claim(Ok(ClaimOutcome::InProgress { retry_after })) => {
                *retry_after <= LEASE && *retry_after > LEASE.saturating_sub(MARGIN)
            }
            _ => false,
        };
        if matches!(&reply, Reply::Claim(Ok(ClaimOutcome::InProgress { retry_after })) if *retry_after > LEASE)
        {
            Trail::current()
                .suspect(Some("is the clock read before the lock is taken, or before the record is read?"));
        }
        assert!(fits, "a loser must get the rest of the lease, at most {LEASE:?}, and got {reply:?}");
    }
}
