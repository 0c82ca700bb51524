//! The rules for a cache, with any fault of Redis. The cases do not depend on the format of a hint.

use std::{assert_matches, time::Duration};

use idem_core::store::{ClaimOutcome, Origin};
use idem_test_support::Redis;
use redis::AsyncCommands as _;

use super::bench::{Bench, LEASE, RETENTION, ask, complete, id, is_busy, is_the_answer, request, take};
use crate::rig::unused_claim;

/// A missing hint proves nothing: an owner is running, and its hint was lost.
pub(crate) async fn absent_lie(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (_claim, name) = bench.take_and_find(&cache, &id).await;
    let _: () = bench.redis().await.del(&name).await.expect("it is gone");
    let outcome = ask(&cache, &id).await;
    assert!(is_busy(&outcome), "{outcome:?}");
}

/// A hint proves little: the operation has ended, and its hint came back.
pub(crate) async fn present_lie(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (claim, name) = bench.take_and_find(&cache, &id).await;
    let hint: Vec<u8> = bench.redis().await.get(&name).await.expect("a hint");
    complete(&cache, &claim).await;
    let _: () = bench.redis().await.pset_ex(&name, hint, 60_000).await.expect("it is back");
    let outcome = ask(&cache, &id).await;
    assert!(is_busy(&outcome) || is_the_answer(&outcome), "neither busy nor the answer: {outcome:?}");
}

/// An outdated hint can make a client wait until the hint expires, but no longer.
pub(crate) async fn false_409_ends_within_hint_ttl(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (claim, name) = bench.take_and_find(&cache, &id).await;
    let hint: Vec<u8> = bench.redis().await.get(&name).await.expect("a hint");
    complete(&cache, &claim).await;
    let _: () = bench.redis().await.pset_ex(&name, hint, 60_000).await.expect("it is back");
    if let ClaimOutcome::InProgress { retry_after } = ask(&cache, &id).await {
        assert!(retry_after <= Duration::from_mins(1), "{retry_after:?}");
    }
    bench.elapse(Duration::from_mins(1)).await;
    let outcome = ask(&cache, &id).await;
    assert!(is_the_answer(&outcome), "{outcome:?}");
}

/// No hint lives longer than its lease.
pub(crate) async fn hint_dies_with_its_lease(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (claim, name) = bench.take_and_find(&cache, &id).await;
    let most = i64::try_from(LEASE.as_millis()).expect("a few minutes");
    let life: i64 = bench.redis().await.pttl(&name).await.expect("a life");
    assert!((1..=most).contains(&life), "{life} ms");
    cache.renew(&claim, LEASE).await.expect("it is renewed");
    let life: i64 = bench.redis().await.pttl(&name).await.expect("a life");
    assert!((1..=most).contains(&life), "{life} ms after a renewal");
    bench.elapse(LEASE).await;
    assert_eq!(take(&cache, &id).await.origin(), Origin::TakenOver);
}

/// When an owner ends, the hint of the next owner stays.
pub(crate) async fn only_its_owner_removes_a_hint(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (former, _) = bench.take_and_find(&cache, &id).await;
    bench.elapse(LEASE).await;
    let (_claim, name) = bench.take_and_find(&cache, &id).await;
    cache.ended(&former).await;
    let left: bool = bench.redis().await.exists(&name).await.expect("an answer");
    assert!(left, "the next owner's hint is gone");
    let (asked, outcome) = (bench.asked(), ask(&cache, &id).await);
    assert!(is_busy(&outcome) && bench.asked() == asked, "{outcome:?} by the store");
}

/// Two keys never share a hint, even if scope and key join to the same text.
pub(crate) async fn names_do_not_meet(bench: &Bench) {
    let cache = bench.cache().await;
    let _claim = take(&cache, &id("a", "b:c")).await;
    for (scope, key) in [("a:b", "c"), ("a", "b"), ("a", "B:C"), ("ab", ":c"), ("b", "b:c"), ("a", "b:c ")] {
        let outcome = ask(&cache, &id(scope, key)).await;
        assert_matches!(outcome, ClaimOutcome::Claimed(_), "{scope:?} {key:?}: {outcome:?}");
    }
}

/// Another request with the same key is refused at once, not after the lease of the first one.
pub(crate) async fn mismatch_beats_busy(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let _running = bench.take_and_find(&cache, &id).await;
    let outcome = cache.claim(&request(&id, "pay 99")).await;
    assert_matches!(outcome, Ok(ClaimOutcome::Mismatch));
}

/// If the answer to a claim was lost, the owner sends the claim again and gets the key.
pub(crate) async fn owner_is_not_told_to_wait(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let mine = request(&id, "pay 10");
    assert_matches!(cache.claim(&mine).await, Ok(ClaimOutcome::Claimed(_)));
    cache.ended(&unused_claim()).await;
    let again = cache.claim(&mine).await;
    assert_matches!(&again, Ok(ClaimOutcome::Claimed(claim)) if claim.origin() == Origin::Reissued);
}

/// After an operation has ended, every connection can read its answer.
pub(crate) async fn answer_is_there_at_once(bench: &Bench) {
    let (one, other) = (bench.cache().await, bench.cache().await);
    for number in 0..200 {
        let id = id("tenant", &format!("key-{number}"));
        let claim = take(&one, &id).await;
        match number % 4 {
            0 => complete(&one, &claim).await,
            1 => complete(&other, &claim).await,
            2 => one.release(&claim, RETENTION).await.expect("it is released"),
            _ => one.renew(&claim, Duration::ZERO).await.expect("the lease is released"),
        }
        let outcome = ask(&other, &id).await;
        let is_right = if number % 4 < 2 {
            is_the_answer(&outcome)
        } else {
            matches!(outcome, ClaimOutcome::Claimed(_))
        };
        assert!(is_right, "{number}: {outcome:?}");
    }
}

/// A value that this crate did not write.
pub(crate) async fn garbage(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (claim, name) = bench.take_and_find(&cache, &id).await;
    let hint: Vec<u8> = bench.redis().await.get(&name).await.expect("a hint");
    complete(&cache, &claim).await;
    let (half, _) = hint.split_at(hint.len() / 2);
    let garbage =
        [Vec::new(), vec![0xff; 200], half.to_vec(), [&*hint, b"0"].concat(), vec![b'1'; hint.len()]];
    for value in garbage {
        let _: () = bench.redis().await.pset_ex(&name, &value, 60_000).await.expect("it is written");
        let outcome = ask(&cache, &id).await;
        assert!(is_the_answer(&outcome), "{value:?}: {outcome:?}");
    }
}

/// A key of another type.
pub(crate) async fn wrong_type(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (claim, name) = bench.take_and_find(&cache, &id).await;
    let mut redis = bench.redis().await;
    let _: () = redis.del(&name).await.expect("it is gone");
    let _: () = redis.lpush(&name, "a list").await.expect("it is a list");
    assert!(is_busy(&ask(&cache, &id).await));
    cache.renew(&claim, LEASE).await.expect("it is renewed");
    complete(&cache, &claim).await;
    assert!(is_the_answer(&ask(&cache, &id).await));
}

/// The hint of another tenant's key, under the name of this one.
pub(crate) async fn other_tenant_value(bench: &Bench) {
    let (cache, mine, theirs) = (bench.cache().await, id("tenant 1", "key"), id("tenant 2", "key"));
    let (claim, name) = bench.take_and_find(&cache, &mine).await;
    complete(&cache, &claim).await;
    let (_running, other) = bench.take_and_find(&cache, &theirs).await;
    let mut redis = bench.redis().await;
    let hint: Vec<u8> = redis.get(&other).await.expect("a hint");
    let _: () = redis.pset_ex(&name, hint, 60_000).await.expect("it is copied");
    let outcome = ask(&cache, &mine).await;
    assert!(is_the_answer(&outcome), "{outcome:?}");
}

/// A hint that never expires, or not for years, is not valid.
pub(crate) async fn endless_hint(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (claim, name) = bench.take_and_find(&cache, &id).await;
    let hint: Vec<u8> = bench.redis().await.get(&name).await.expect("a hint");
    complete(&cache, &claim).await;
    let _: () = bench.redis().await.set(&name, &hint).await.expect("it has no end");
    assert!(is_the_answer(&ask(&cache, &id).await), "a hint without an end");
    let _: () = bench.redis().await.set_ex(&name, &hint, 86_400 * 365).await.expect("it lives for a year");
    assert!(is_the_answer(&ask(&cache, &id).await), "a hint of a year");
}

/// Redis loses all its data between any two calls.
pub(crate) async fn flush_mid_flight(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let flush = async || {
        let mut redis = bench.redis().await;
        for name in bench.names().await {
            let _: () = redis.del(name).await.expect("it is gone");
        }
        redis::cmd("SCRIPT").arg("FLUSH").exec_async(&mut redis).await.expect("the scripts too");
    };
    let (claim, _) = bench.take_and_find(&cache, &id).await;
    flush().await;
    assert!(is_busy(&ask(&cache, &id).await));
    cache.renew(&claim, LEASE).await.expect("it is renewed");
    flush().await;
    complete(&cache, &claim).await;
    flush().await;
    assert!(is_the_answer(&ask(&cache, &id).await));
}

/// Everything works without a Redis.
pub(crate) async fn absent_redis_is_no_error(bench: &Bench) {
    let (cache, id) = (bench.cache_at("redis://127.0.0.1:1").await, id("tenant", "key"));
    let claim = take(&cache, &id).await;
    assert!(is_busy(&ask(&cache, &id).await));
    cache.renew(&claim, LEASE).await.expect("it is renewed");
    complete(&cache, &claim).await;
    assert!(is_the_answer(&ask(&cache, &id).await));
}

/// No call waits for a Redis that does not answer.
pub(crate) async fn timeout_falls_through(bench: &Bench) {
    let server = Redis::own().await;
    let (cache, id) = (bench.cache_at(&server.url()).await, id("tenant", "key"));
    let claim = take(&cache, &id).await;
    server.pause().await;
    assert!(is_busy(&ask(&cache, &id).await));
    complete(&cache, &claim).await;
    assert!(is_the_answer(&ask(&cache, &id).await));
    server.resume().await;
}

/// The memory of a process may be outdated. Without Redis, only the store knows the answer.
pub(crate) async fn remembers_nothing_itself(bench: &Bench) {
    let server = Redis::own().await;
    let (one, other) = (bench.cache_at(&server.url()).await, bench.cache_at(&server.url()).await);
    let id = id("tenant", "key");
    let claim = take(&one, &id).await;
    assert!(is_busy(&ask(&one, &id).await));
    server.stop().await;
    complete(&other, &claim).await;
    let outcome = ask(&one, &id).await;
    assert!(is_the_answer(&outcome), "{outcome:?}");
}

/// The purpose of the cache: few duplicates of a running key reach the store.
pub(crate) async fn spares_the_store(bench: &Bench) {
    let (cache, id) = (bench.cache().await, id("tenant", "key"));
    let (_claim, _) = bench.take_and_find(&cache, &id).await;
    let (before, began) = (bench.asked(), tokio::time::Instant::now());
    for _ in 0..1000 {
        let outcome = ask(&cache, &id).await;
        assert!(is_busy(&outcome), "{outcome:?}");
    }
    let asked = bench.asked() - before;
    // The record confirms the hint each second.
    assert!(asked as u64 <= 20 + began.elapsed().as_secs(), "{asked} of 1000 came to the store");
}
