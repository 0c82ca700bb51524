//! A full store, without a worker that sweeps it.

use std::{assert_matches, time::Duration};

use idem_core::{
    Fingerprint, KeyId, KeyStore as _, Scope, StoredResponse,
    admin::Admin as _,
    error::StoreErrorKind,
    store::{Claim, ClaimOutcome, ClaimRequest, RecoveryPoint, Repeat, StoredRequest},
};
use idem_memory::{ManualClock, MemoryStore};

const DAY: Duration = Duration::from_hours(24);

fn request(key: u32) -> ClaimRequest {
    let id = KeyId::new(Scope::new("s").unwrap(), key.to_string().parse().unwrap());
    ClaimRequest::new(id, Fingerprint::of("room").finish(), Duration::from_secs(90), DAY).unwrap()
}

async fn take(store: &MemoryStore, request: ClaimRequest) -> Claim {
    let outcome = store.claim(&request).await;
    let Ok(ClaimOutcome::Claimed(claim)) = outcome else { panic!("{outcome:?}") };
    claim
}

async fn complete(store: &MemoryStore, claim: &Claim, bytes: usize) {
    store.complete(claim, &StoredResponse::new(201, vec![0; bytes]).unwrap(), DAY).await.unwrap();
}

async fn is_full(store: &MemoryStore, request: ClaimRequest, limit: &str) {
    let error = store.claim(&request).await.unwrap_err();
    assert_eq!(error.kind(), StoreErrorKind::Unavailable);
    assert!(error.to_string().contains(limit), "{error}");
}

#[tokio::test]
async fn only_expired_records_make_room() {
    let clock = ManualClock::new();
    let store = MemoryStore::with_clock(clock.clone()).max_records(100);
    let running = take(&store, request(0)).await;
    for round in [100, 200, 300] {
        for key in round..round + 99 {
            complete(&store, &take(&store, request(key)).await, 1).await;
        }
        is_full(&store, request(1), "max_records=100").await;
        assert_matches!(store.claim(&request(round)).await, Ok(ClaimOutcome::Completed(_)));
        clock.advance(DAY * 30);
    }
    complete(&store, &running, 1).await;
}

#[tokio::test]
async fn answers_fill_the_store_and_a_running_operation_still_ends() {
    let clock = ManualClock::new();
    let store = MemoryStore::with_clock(clock.clone()).max_bytes(1_000_000);
    for round in [100, 200, 300] {
        let running = take(&store, request(round + 50)).await;
        for key in round..round + 10 {
            complete(&store, &take(&store, request(key)).await, 100_000).await;
        }
        is_full(&store, request(1), "max_bytes=1000000").await;
        complete(&store, &running, 100_000).await;
        assert_matches!(store.claim(&request(round + 50)).await, Ok(ClaimOutcome::Completed(_)));
        clock.advance(DAY * 2);
    }
    assert_eq!(store.sweep(100).await.unwrap(), 11);
}

#[tokio::test]
async fn requests_and_journals_count_while_they_are_kept() {
    let store = MemoryStore::new().max_bytes(1000);
    let large = |key| request(key).with_request(StoredRequest::new("r", vec![0; 600]).unwrap());
    let first = take(&store, large(1)).await;
    is_full(&store, large(2), "max_bytes").await;
    complete(&store, &first, 1).await;
    let second = take(&store, large(2)).await;
    store.release(&take(&store, request(3)).await, Duration::ZERO).await.unwrap();
    let point = RecoveryPoint::new(1, "p", vec![0; 600]).unwrap();
    store.checkpoint(&second, &point, Repeat::Always).await.unwrap();
    // A new operation needs room even if it replaces a record.
    is_full(&store, request(3), "max_bytes").await;
}

#[tokio::test]
async fn a_clock_that_steps_back_keeps_records_for_longer() {
    let clock = ManualClock::new();
    let store = MemoryStore::with_clock(clock.clone()).max_records(1);
    complete(&store, &take(&store, request(0)).await, 1).await;
    clock.step_back(DAY * 2);
    clock.advance(DAY * 2);
    is_full(&store, request(1), "max_records=1").await;
    clock.advance(DAY * 2);
    complete(&store, &take(&store, request(1)).await, 1).await;
}
