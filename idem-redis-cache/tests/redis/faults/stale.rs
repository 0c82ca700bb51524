//! Hints that contradict the record.

use std::{assert_matches, sync::Arc, time::Duration};

use idem_conformance::Faulty;
use idem_core::{
    Fingerprint, KeyStore as _,
    store::{ClaimOutcome, ClaimRequest, Origin},
};
use idem_memory::{ManualClock, MemoryStore};
use idem_redis_cache::{Hints, NegativeCache};
use idem_test_support::Redis;
use redis::AsyncCommands as _;

use super::{Cache, complete, id, is_done};
use crate::rig::{connect, faults};

/// A cache that writes its hints so long `after` a claim.
async fn cache(server: &Redis, after: Duration, clock: &ManualClock) -> Cache {
    let hints = Hints::open(&server.url()).and_then(|hints| hints.after(after));
    let hints = hints.and_then(|hints| hints.call_timeout(Duration::from_secs(1))).expect("in its limits");
    connect(&hints).await.expect("there is a Redis");
    let store = Arc::new(MemoryStore::with_clock(clock.clone()));
    NegativeCache::new(Faulty::new(store), hints.always_ask())
}

fn request(lease: Duration) -> ClaimRequest {
    ClaimRequest::new(id("key"), Fingerprint::of("faults").finish(), lease, lease).expect("valid spans")
}

/// A claim is sent again because its answer was lost, or that of its transaction. The hint of the first claim is not written yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_claim_that_was_sent_again_leaves_no_hint() {
    let server = Redis::own().await;
    let cache = cache(&server, Duration::from_secs(1), &ManualClock::new()).await;
    let mine = request(Duration::from_mins(10));
    assert_matches!(cache.claim(&mine).await, Ok(ClaimOutcome::Claimed(_)));
    let again = cache.claim(&mine).await.expect("an answer");
    let ClaimOutcome::Claimed(claim) = again else { panic!("it is mine: {again:?}") };
    assert_eq!(claim.origin(), Origin::Reissued);
    complete(&cache, &claim).await;
    let outcome = cache.claim(&mine.again()).await.expect("an answer");
    assert!(is_done(&outcome), "{outcome:?}");
}

/// Redis uses the clock of its host. If the clock is set back by ten minutes, every hint lives ten minutes longer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_is_set_back_blocks_no_key() {
    const LEASE: Duration = Duration::from_mins(1);
    let server = Redis::own().await;
    let clock = ManualClock::new();
    let cache = cache(&server, Duration::ZERO, &clock).await;
    assert_matches!(cache.claim(&request(LEASE)).await, Ok(ClaimOutcome::Claimed(_)));

    let mut redis = faults::connect(&server.url()).await;
    let names: Vec<String> = redis.keys("*").await.expect("names");
    let _: () = redis.pexpire(&names[0], 11 * 60_000).await.expect("it lives longer");
    clock.advance(LEASE);
    faults::age(&server.url(), "idem", LEASE).await;
    let outcome = cache.claim(&request(LEASE)).await.expect("an answer");
    assert_matches!(&outcome, ClaimOutcome::Claimed(claim) if claim.origin() == Origin::TakenOver, "its owner is dead, and the lease is over: {outcome:?}");
}

/// The database was restored from a backup: the record is gone, but its hint is still there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hint_without_a_record_blocks_no_claim() {
    let server = Redis::own().await;
    let clock = ManualClock::new();
    let lease = Duration::from_mins(10);
    let lost = cache(&server, Duration::ZERO, &clock).await;
    assert_matches!(lost.claim(&request(lease)).await, Ok(ClaimOutcome::Claimed(_)));
    let restored = cache(&server, Duration::ZERO, &clock).await;
    faults::age(&server.url(), "idem", Duration::from_secs(1)).await;
    let outcome = restored.claim(&request(lease)).await.expect("an answer");
    let ClaimOutcome::Claimed(claim) = outcome else { panic!("it has no owner: {outcome:?}") };
    assert_eq!(claim.origin(), Origin::New);
    let outcome = restored.claim(&request(lease)).await.expect("an answer");
    assert_matches!(outcome, ClaimOutcome::InProgress { .. }, "its owner is running: {outcome:?}");
}
