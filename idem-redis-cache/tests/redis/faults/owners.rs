//! Several owners of one key, and the answers for its duplicates.

use std::{assert_matches, sync::Arc, time::Duration};

use idem_conformance::{Call, Faulty};
use idem_core::{
    Fingerprint, KeyStore,
    admin::{Admin as _, Decided, Decision},
    store::{ClaimOutcome, ClaimRequest, RecoveryPoint, Repeat},
};
use idem_memory::{ManualClock, MemoryStore};
use idem_redis_cache::{Hints, NegativeCache};
use idem_test_support::{BadReply, FakeRedis, Redis};
use redis::AsyncCommands as _;
use tokio::task::JoinSet;

use super::{Cache, LEASE, ask, behind, complete, id, is_busy, is_done, is_spared, take};
use crate::rig::{connect, faults};

/// A cache with default settings, except that it waits long enough for Redis and writes its hints so long `after` a claim.
async fn plain(server: &Redis, after: Duration, store: Faulty) -> Cache {
    let hints = Hints::open(&server.url()).and_then(|hints| hints.after(after));
    let hints = hints.and_then(|hints| hints.call_timeout(Duration::from_secs(1))).expect("in its limits");
    connect(&hints).await.expect("there is a Redis");
    NegativeCache::new(store, hints)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_one_duplicate_redis_answers_the_others() {
    let server = Redis::own().await;
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    let cache = plain(&server, Duration::ZERO, store.clone()).await;
    let _running = take(&cache, "key").await;
    assert!(!is_spared(&cache, &store, "key").await, "the first duplicate does not ask Redis");
    assert!(is_spared(&cache, &store, "key").await, "the second duplicate asks Redis");
}

/// Most operations end before their hint would be written. When duplicates are likely, the hint is written at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hint_is_written_at_once_if_duplicates_duplicates_likely() {
    let server = Redis::own().await;
    let clock = ManualClock::new();
    let store = Faulty::new(Arc::new(MemoryStore::with_clock(clock.clone())));
    let cache = plain(&server, Duration::from_secs(1), store.clone()).await;
    let first = take(&cache, "key").await;
    assert!(is_busy(&ask(&cache, "key").await));
    complete(&cache, &first).await;
    clock.advance(3 * LEASE);
    assert_eq!(cache.sweep(9).await.expect("it is swept"), 1);
    // By then, the hint of the first owner has expired.
    faults::age(&server.url(), "idem", LEASE).await;
    let _later = take(&cache, "key").await;
    // The store always answers the first duplicate.
    assert!(is_busy(&ask(&cache, "key").await));
    assert!(is_spared(&cache, &store, "key").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_owner_has_a_hint_too() {
    let server = Redis::own().await;
    let (cache, store) = behind(Hints::open(&server.url()).expect("a URL")).await;
    let first = take(&cache, "key").await;
    cache.release(&first, LEASE).await.expect("it is released");
    let _second = take(&cache, "key").await;
    assert!(is_spared(&cache, &store, "key").await);
}

/// Redis was not told that the first owner had ended. The next owner tells Redis, even if it ends soon itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_removes_the_hint_of_the_previous_owner_too() {
    let server = Redis::own().await;
    let (asking, store) = behind(Hints::open(&server.url()).expect("a URL")).await;
    let first = take(&asking, "key").await;
    store.release(&first, LEASE).await.expect("it is released");
    let cache = plain(&server, Duration::from_secs(1), store).await;
    let second = take(&cache, "key").await;
    complete(&cache, &second).await;
    let outcome = ask(&asking, "key").await;
    assert!(is_done(&outcome), "{outcome:?}");
}

/// While the secret of the fingerprints changes, retries carry a fingerprint for each secret.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_is_known_by_any_of_its_fingerprints() {
    let server = Redis::own().await;
    let (cache, store) = behind(Hints::open(&server.url()).expect("a URL")).await;
    let _running = take(&cache, "key").await;
    let (new, old) = (Fingerprint::of("changed").finish(), Fingerprint::of("faults").finish());
    let request = ClaimRequest::new(id("key"), new.accept(old.current()), LEASE, LEASE).expect("valid spans");
    let asked = store.seen(Call::Claim);
    let outcome = cache.claim(&request).await.expect("an answer");
    assert!(is_busy(&outcome) && store.seen(Call::Claim) == asked, "{outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_decision_ends_a_hint_too() {
    let server = Redis::own().await;
    let clock = ManualClock::new();
    let store = Faulty::new(Arc::new(MemoryStore::with_clock(clock.clone())));
    let hints = Hints::open(&server.url()).and_then(|hints| hints.after(Duration::ZERO));
    let hints = hints.and_then(|hints| hints.call_timeout(Duration::from_secs(1))).expect("in its limits");
    connect(&hints).await.expect("there is a Redis");
    let cache = NegativeCache::new(store, hints.always_ask());
    let claim = take(&cache, "key").await;
    let point = RecoveryPoint::new(1, "charge", "").expect("a point");
    cache.checkpoint(&claim, &point, Repeat::Never).await.expect("it is marked");
    clock.advance(LEASE);
    let stuck = cache.stuck(9).await.expect("listed").pop().expect("one");
    let seen = stuck.find(&cache).await.expect("found").expect("as it was listed");
    cache
        .resolve(
            &seen,
            &Decision::NotDone,
            &Decided::new("anna", "the gateway was asked").expect("valid"),
            LEASE,
        )
        .await
        .expect("it is decided");
    let outcome = ask(&cache, "key").await;
    assert_matches!(outcome, ClaimOutcome::Claimed(_), "the key is free: {outcome:?}");
}

/// An end in a transaction is reported by `ended`, to every cache in front of the store.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_behind_a_cache_hears_of_the_end() {
    let server = Redis::own().await;
    let (inner, store) =
        behind(Hints::open(&server.url()).and_then(|hints| hints.prefix("inner")).expect("a URL")).await;
    let hints = Hints::open(&server.url()).and_then(|hints| hints.prefix("outer")).expect("a URL");
    connect(&hints).await.expect("there is a Redis");
    let outer = NegativeCache::new(inner.clone(), hints);
    let claim = take(&inner, "key").await;
    store.release(&claim, LEASE).await.expect("it is released");
    outer.ended(&claim).await;
    let outcome = ask(&inner, "key").await;
    assert_matches!(outcome, ClaimOutcome::Claimed(_), "the key is free: {outcome:?}");
}

/// A hint contains the time until which it counts, and Redis knows how long it lives. Both may be wrong.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_client_is_told_to_wait_for_a_year() {
    let server = Redis::own().await;
    let (cache, store) = behind(Hints::open(&server.url()).expect("a URL")).await;
    assert_matches!(ask(&cache, "key").await, ClaimOutcome::Claimed(_));
    let mut redis = faults::connect(&server.url()).await;
    let names: Vec<String> = redis.keys("*").await.expect("names");
    let year = Duration::from_hours(24 * 365).as_millis();
    // The hint counts for half a second more.
    let _: usize = redis.setrange(&names[0], 114, format!("{:013}", year - 500)).await.expect("it says so");
    let _: () = redis.pexpire(&names[0], i64::try_from(year).expect("a year")).await.expect("it lives");
    assert!(!is_spared(&cache, &store, "key").await);
}

/// Five calls wait for a connection that does not answer any more. There is a new connection before they give up.
#[tokio::test]
async fn reports_of_an_old_connection_are_ignored() {
    let server = Redis::own().await;
    let fake = FakeRedis::before(&server, 0).await;
    fake.only(&[]);
    let hints = Hints::open(&fake.url()).expect("a URL");
    let (cache, store) = behind(hints.clone()).await;
    let _running = take(&cache, "key").await;
    fake.only(&[BadReply::Silence]);
    let mut waiting = JoinSet::new();
    for _ in 0..8 {
        let cache = cache.clone();
        waiting.spawn(async move { ask(&cache, "key").await });
    }
    while fake.count(BadReply::Silence) == 0 {
        tokio::task::yield_now().await;
    }
    fake.only(&[]);
    connect(&hints).await.expect("another connection");
    assert!(waiting.join_all().await.iter().all(is_busy));
    // It is time to ask the record again, so one call does. Redis answers the next one.
    let _asks_the_record = ask(&cache, "key").await;
    assert!(is_spared(&cache, &store, "key").await, "Redis is there");
}
