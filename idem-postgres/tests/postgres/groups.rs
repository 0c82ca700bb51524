//! Calls that go to the server in one statement. Every call that can go in a group does so here.

use std::assert_matches;

use futures_util::future::join_all;
use idem_conformance::{linear, lockstep};
use idem_core::{
    KeyId, KeyStore as _, Scope, StoredResponse,
    error::StoreErrorKind,
    store::{ClaimOutcome, RecoveryPoint, Repeat},
};
use idem_test_support::{Fault, rounds};

use crate::{
    faults::Wire,
    rig::{RETENTION, answer, asks, claimed, id, kind},
};

type Grouped = crate::suite::Postgres<true>;

mod whole {
    idem_conformance::suite!(super::Grouped);
}

#[test]
fn groups_go_in_step_with_the_state_functions() {
    println!("{}", lockstep::run::<Grouped>(rounds(10, 30), 40));
}

#[test]
fn every_history_of_groups_is_explained_by_an_order_of_its_calls() {
    println!("{}", linear::run::<Grouped>(rounds(15, 50)));
}

/// A store behind a proxy that sends every call in a group.
async fn grouped() -> Wire {
    let wire = Wire::new().await;
    wire.store.always_group();
    wire
}

#[tokio::test]
async fn many_calls_at_once_need_few_statements() {
    const KEYS: usize = 400;
    let wire = grouped().await;
    let requests: Vec<_> = (0..KEYS).map(|number| asks(&id(&format!("key-{number}")))).collect();
    let claims = join_all(requests.iter().map(|request| wire.store.claim(request))).await;
    let claims: Vec<_> = claims.into_iter().map(claimed).collect();
    let answer = answer();
    let ends = join_all(claims.iter().map(|claim| wire.store.complete(claim, &answer, RETENTION))).await;
    assert!(ends.iter().all(Result::is_ok), "{ends:?}");
    let replays = join_all(requests.iter().map(|request| wire.store.claim(request))).await;
    assert!(replays.iter().all(|it| matches!(it, Ok(ClaimOutcome::Completed(sent)) if *sent == answer)));
    let sent = wire.proxy.statements().len();
    assert!(sent < 3 * KEYS / 4, "{sent} statements");
}

#[tokio::test]
async fn accounts_with_one_key_get_their_own_results_from_a_group() {
    let wire = grouped().await;
    let accounts = ["anna", "bo"];
    let ids = accounts.map(|it| KeyId::new(Scope::new(it).unwrap(), "order-1001".parse().unwrap()));
    let points = accounts.map(|it| RecoveryPoint::new(1, "here", it).unwrap());
    let responses = accounts.map(|it| StoredResponse::new(201, it).unwrap());
    let store = &wire.store;

    let claims = join_all(ids.iter().map(async |id| claimed(store.claim(&asks(id)).await))).await;
    let checkpoint = async |(claim, point)| store.checkpoint(claim, point, Repeat::Always).await.unwrap();
    join_all(claims.iter().zip(&points).map(checkpoint)).await;
    for (claim, point) in claims.iter().zip(&points) {
        let record = wire.rig.record(claim.id()).await.unwrap();
        assert_eq!(record.fence(), claim.fence());
        assert_eq!(record.point.as_ref(), Some(point));
    }
    let complete = async |(claim, response)| store.complete(claim, response, RETENTION).await.unwrap();
    join_all(claims.iter().zip(&responses).map(complete)).await;
    assert_eq!(wire.rig.count("SELECT count(DISTINCT xmin::text) FROM idempotency_key").await, 1, "a group");

    let replays = join_all(ids.iter().map(async |id| store.claim(&asks(id)).await.unwrap())).await;
    let looks = join_all(ids.iter().map(async |id| store.look(&asks(id)).await.unwrap().unwrap())).await;
    for outcomes in [replays, looks] {
        for (outcome, response) in outcomes.iter().zip(&responses) {
            assert_matches!(outcome, ClaimOutcome::Completed(sent) if sent == response);
        }
    }
}

#[tokio::test]
async fn a_group_that_was_lost_is_settled_by_its_calls() {
    for fault in [Fault::LoseRequest, Fault::LoseReply] {
        let wire = grouped().await;
        let requests: Vec<_> = (0..20).map(|number| asks(&id(&format!("key-{number}")))).collect();
        let lost = wire.strike("batch_of_claims", fault);
        let claims = join_all(requests.iter().map(|request| wire.store.claim(request))).await;
        assert_eq!(lost.count(), 1);
        let claims: Vec<_> = claims.into_iter().map(claimed).collect();
        let (lost, answer) = (wire.strike("batch_of_completions", fault), answer());
        let ends = join_all(claims.iter().map(|claim| wire.store.complete(claim, &answer, RETENTION))).await;
        assert_eq!(lost.count(), 1);
        assert!(ends.iter().all(Result::is_ok), "{ends:?}");
    }
}

#[tokio::test]
async fn a_lost_group_without_a_server_stays_unknown() {
    let wire = grouped().await;
    let claim = claimed(wire.store.claim(&asks(&id("k"))).await);
    let lost = wire.strike("batch_of_completions", Fault::LoseReply);
    wire.proxy.refuse(true);
    let answer = answer();
    let ending = wire.store.complete(&claim, &answer, RETENTION);
    let cutting = async {
        lost.struck().await;
        wire.proxy.cut_all();
    };
    let (ended, ()) = tokio::join!(ending, cutting);
    assert_eq!(kind(ended), StoreErrorKind::Unknown);
    wire.proxy.refuse(false);
    wire.store.complete(&claim, &answer, RETENTION).await.expect("it was recorded");
}

#[tokio::test]
async fn a_held_row_does_not_hold_up_the_others_of_its_group() {
    let wire = grouped().await;
    let requests: Vec<_> = (0..20).map(|number| asks(&id(&format!("key-{number}")))).collect();
    let claims = join_all(requests.iter().map(|request| wire.store.claim(request))).await;
    let mut claims: Vec<_> = claims.into_iter().map(claimed).collect();
    let last = claims.pop().expect("a claim");
    let mut holder = wire.rig.begin().await;
    let hold = "SELECT 1 FROM idempotency_key WHERE key = $1 FOR UPDATE";
    sqlx::query(hold).bind(last.id().key().as_str()).execute(&mut *holder).await.expect("the row is held");
    let answer = answer();
    let others = async {
        let ends = join_all(claims.iter().map(|claim| wire.store.complete(claim, &answer, RETENTION))).await;
        assert!(ends.iter().all(Result::is_ok), "{ends:?}");
        holder.rollback().await.expect("the row is unlocked");
    };
    let (ended, ()) = tokio::join!(wire.store.complete(&last, &answer, RETENTION), others);
    ended.expect("the row became free");
}
