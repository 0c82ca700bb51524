//! Calls for operators: the record, and the list of stuck operations.

use std::{sync::Arc, time::Duration};

use idem_core::{KeyId, admin::Stuck, store::Repeat};

pub(super) use super::storage::{
    damage::admin_passes_a_damaged_record,
    indexes::admin_follows_every_write,
    names::{admin_reaches_every_name, admin_stuck_keeps_similar_kinds_apart},
    pages::admin_reaches_beyond_one_page,
    sizes::admin_and_look_read_large_records,
    times::admin_is_never_early,
};
use crate::{
    bench::{Bench, LEASE, MARGIN, RETENTION, answer, asked, point, request, request_for, request_with},
    step::Step,
};

async fn stuck(bench: &Bench, limit: u32) -> Vec<Stuck> {
    bench.store.stuck(limit).await.expect("stuck answers")
}

fn ids(stuck: &[Stuck]) -> Vec<&KeyId> {
    stuck.iter().map(|stuck| &stuck.id).collect()
}

pub(super) async fn admin_find_of_nothing_is_nothing(bench: &Bench) {
    let id = bench.id();
    assert_eq!(bench.store.find(&id).await.ok(), Some(None));
    let _claim = bench.take(&id).await;
    assert_eq!(bench.store.find(&bench.id()).await.ok(), Some(None), "another key's record is not shown");
}

pub(super) async fn admin_find_changes_nothing(bench: &Bench) {
    let (stale, _) = bench.fresh().await;
    let (expired, _) = bench.completed("done").await;
    bench.elapse(RETENTION + LEASE + MARGIN).await;
    for id in [stale, expired] {
        let before = bench.record(&id).await;
        assert!(before.is_some(), "finding forgets nothing");
        for _ in 0..20 {
            assert_eq!(bench.store.find(&id).await.ok(), Some(before.clone()));
        }
    }
}

pub(super) async fn admin_find_sees_what_others_wrote(bench: &Bench) {
    let (id, owner) = bench.fresh().await;
    let steps = [
        Step::Checkpoint(Arc::clone(&owner), point(1, "step"), Repeat::Until(LEASE * 2)),
        Step::Renew(Arc::clone(&owner), LEASE * 2),
        Step::Complete(owner, answer("done"), RETENTION),
    ];
    for step in steps {
        bench.step_on(&bench.other, step).await;
        let (here, there) = (bench.store.find(&id).await.expect("find answers"), bench.record(&id).await);
        assert_eq!(here, there);
    }
}

pub(super) async fn admin_stuck_lists_the_longest_first(bench: &Bench) {
    let mut expected = Vec::new();
    // The later an operation was claimed, the shorter its lease, so the longer it is stuck.
    for lease in (1..=4).rev() {
        let id = bench.id();
        let _owner = bench.take_by(&request_for(&id, LEASE * lease, RETENTION)).await;
        expected.insert(0, id);
    }
    bench.elapse(LEASE * 5).await;
    let listed = stuck(bench, 10).await;
    assert_eq!(ids(&listed), expected.iter().collect::<Vec<_>>());
    assert!(listed.is_sorted_by(|one, next| one.stuck_for >= next.stuck_for));
    assert_eq!(ids(&stuck(bench, 2).await), expected[..2].iter().collect::<Vec<_>>(), "at most the limit");
    assert_eq!(stuck(bench, 0).await, []);
}

pub(super) async fn admin_stuck_lists_each_kind(bench: &Bench) {
    let kinds = [
        (None, None),
        (None, Some("charges")),
        (None, Some("refunds")),
        (Some("charge"), Some("charges")),
        (Some("refund"), None),
    ];
    for (effect, route) in kinds {
        for _ in 0..2 {
            let id = bench.id();
            let request =
                route.map_or_else(|| request(&id), |route| request_with(&id, asked(route, b"order")));
            let owner = bench.take_by(&request).await;
            if let Some(effect) = effect {
                bench.checkpoint(&owner, &point(1, effect), Repeat::Never).await.expect("checkpoint");
            }
        }
    }
    bench.elapse(LEASE * 2).await;
    for (limit, each) in [(1, 1), (2, 2), (3, 2)] {
        let listed = stuck(bench, limit).await;
        assert!(listed.is_sorted_by(|one, next| one.stuck_for >= next.stuck_for), "{listed:?}");
        for (effect, route) in kinds {
            let is_of = |stuck: &&Stuck| (stuck.point.as_deref(), stuck.route.as_deref()) == (effect, route);
            assert_eq!(listed.iter().filter(is_of).count(), each, "{effect:?} {route:?} in {listed:?}");
        }
    }
}

pub(super) async fn admin_stuck_says_for_how_long(bench: &Bench) {
    let (id, _owner) = bench.claimed_ago(LEASE * 4).await;
    let listed = stuck(bench, 10).await;
    assert_eq!(ids(&listed), [&id]);
    assert!(listed[0].stuck_for.abs_diff(LEASE * 3) < MARGIN, "{:?}", listed[0].stuck_for);
}

pub(super) async fn admin_stuck_tells_what_is_in_doubt(bench: &Bench) {
    for (repeat, in_doubt) in [
        (None, false),
        (Some(Repeat::Always), false),
        (Some(Repeat::Until(LEASE * 9)), false),
        (Some(Repeat::Until(LEASE)), true),
        (Some(Repeat::Never), true),
    ] {
        let (id, owner) = bench.fresh().await;
        if let Some(repeat) = repeat {
            bench.checkpoint(&owner, &point(1, "step"), repeat).await.expect("checkpoint");
        }
        bench.elapse(LEASE * 2).await;
        let listed = stuck(bench, 10).await;
        assert_eq!(ids(&listed), [&id]);
        assert_eq!(listed[0].in_doubt, in_doubt, "{repeat:?}");
        assert_eq!(bench.complete(&owner, &answer("done")).await, Ok(()));
    }
}

pub(super) async fn admin_stuck_leaves_out_the_rest(bench: &Bench) {
    bench.completed("done").await;
    bench.released().await;
    bench.elapse(LEASE + MARGIN).await;
    bench.charging(Repeat::Never).await;
    assert_eq!(stuck(bench, 10).await, []);
}

pub(super) async fn admin_stuck_lists_a_released_lease(bench: &Bench) {
    let (id, _) = bench.abandoned().await;
    assert_eq!(ids(&stuck(bench, 10).await), [&id]);
    let taker = bench.take(&id).await;
    assert_eq!(stuck(bench, 10).await, [], "a new owner is at work");
    bench.renew(&taker, Duration::ZERO).await.expect("renew");
    assert_eq!(ids(&stuck(bench, 10).await), [&id]);
}

pub(super) async fn admin_stuck_leads_to_the_record(bench: &Bench) {
    let (id, owner) = bench.fresh().await;
    for renewals in 2..4 {
        bench.release_lease(&owner).await;
        let listed = stuck(bench, 10).await;
        let found = listed[0].find(&*bench.other).await.expect("find answers");
        assert_eq!(
            (found.as_ref().map(|record| record.version), &found),
            (Some(renewals), &bench.record(&id).await)
        );
    }
    let listed = stuck(bench, 10).await;
    bench.renew(&owner, LEASE).await.expect("renew");
    assert_eq!(listed[0].find(&*bench.other).await.ok(), Some(None), "its owner is at work again");
}

pub(super) async fn admin_stuck_changes_nothing(bench: &Bench) {
    let (id, _) = bench.charging(Repeat::Never).await;
    bench.elapse(LEASE + MARGIN).await;
    let before = bench.record(&id).await;
    for _ in 0..20 {
        assert_eq!(stuck(bench, 10).await.len(), 1);
    }
    assert_eq!(bench.record(&id).await, before);
}

pub(super) async fn admin_notice_of_an_end_changes_nothing(bench: &Bench) {
    let (id, owner) = bench.fresh().await;
    let before = bench.record(&id).await;
    bench.store.ended(&owner).await;
    assert_eq!(bench.record(&id).await, before);
    assert_eq!(bench.complete(&owner, &answer("done")).await, Ok(()), "the claim is still valid");
    let before = bench.record(&id).await;
    bench.store.ended(&owner).await;
    assert_eq!(bench.record(&id).await, before);
    let replay = bench.claim(&request(&id)).await;
    assert!(matches!(replay, Ok(idem_core::store::ClaimOutcome::Completed(_))), "{replay:?}");
}
