//! Faults of a real Redis: it is killed, frozen, full, replaced or made a replica while operations run.

mod limits;
mod owners;
mod setup;
mod slow;
mod stale;

use std::{ops::Range, sync::Arc, time::Duration};

use idem_conformance::{Call, Faulty};
use idem_core::{
    Fingerprint, KeyId, KeyStore as _, Scope, StoredResponse,
    store::{Claim, ClaimOutcome, ClaimRequest, MIN_LEASE},
};
use idem_memory::MemoryStore;
use idem_redis_cache::{Hints, NegativeCache};
use idem_test_support::{Cluster, Redis, Sentinel};
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};
use redis::{AsyncCommands as _, aio::MultiplexedConnection};
use tokio::{
    runtime::Builder,
    time::{interval, timeout},
};

use crate::rig::{connect, faults, unused_claim};

const LEASE: Duration = Duration::from_mins(10);

type Cache = NegativeCache<Faulty>;

/// A cache that always asks and waits long enough for a busy machine, and the store behind it.
async fn behind(hints: Hints) -> (Cache, Faulty) {
    let hints = hints.call_timeout(Duration::from_secs(1)).and_then(|hints| hints.after(Duration::ZERO));
    let hints = hints.expect("in its limits");
    connect(&hints).await.expect("there is a Redis");
    let store = Faulty::new(Arc::new(MemoryStore::new()));
    (NegativeCache::new(store.clone(), hints.always_ask()), store)
}

fn id(key: &str) -> KeyId {
    KeyId::new(Scope::new("tenant").expect("a scope"), key.parse().expect("a key"))
}

async fn ask(cache: &Cache, key: &str) -> ClaimOutcome {
    let same = Fingerprint::of("faults").finish();
    let request = ClaimRequest::new(id(key), same, LEASE, LEASE).expect("valid spans");
    cache.claim(&request).await.expect("the store answers, with any fault of Redis")
}

async fn take(cache: &Cache, key: &str) -> Claim {
    let outcome = ask(cache, key).await;
    let ClaimOutcome::Claimed(claim) = outcome else {
        panic!("{key} is free, and the answer is {outcome:?}")
    };
    // Redis handles the commands of one connection in order, so the hint is there after this call.
    cache.ended(&unused_claim()).await;
    claim
}

async fn complete(cache: &Cache, claim: &Claim) {
    let answer = StoredResponse::new(201, "charged").expect("an answer");
    cache.complete(claim, &answer, LEASE).await.expect("the store completes, with any fault of Redis");
}

fn is_busy(outcome: &ClaimOutcome) -> bool {
    matches!(outcome, ClaimOutcome::InProgress { .. })
}

fn is_done(outcome: &ClaimOutcome) -> bool {
    matches!(outcome, ClaimOutcome::Completed(_))
}

async fn tell(redis: &mut MultiplexedConnection, words: &str) {
    let (name, rest) = words.split_once(' ').unwrap_or((words, ""));
    let mut command = redis::cmd(name);
    command.arg(rest.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>());
    // A command that kills every connection gets no answer.
    let _answer = command.exec_async(redis).await;
}

/// Whether Redis alone answers a duplicate of a running key.
async fn is_spared(cache: &Cache, store: &Faulty, key: &str) -> bool {
    let asked = store.seen(Call::Claim);
    let outcome = ask(cache, key).await;
    assert!(is_busy(&outcome), "the key has an owner: {outcome:?}");
    store.seen(Call::Claim) == asked
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operations_continue_after_every_redis_error() {
    let server = Redis::own().await;
    let hints = Hints::open(&server.url()).expect("a URL");
    let (cache, store) = behind(hints.clone()).await;
    let mut redis = faults::connect(&server.url()).await;
    for (number, (fault, after)) in [
        ("SCRIPT FLUSH", "PING"),
        ("CLIENT KILL TYPE normal SKIPME no", "PING"),
        ("CONFIG SET maxmemory 1", "CONFIG SET maxmemory 0"),
        ("REPLICAOF 127.0.0.1 1", "REPLICAOF NO ONE"),
        ("FLUSHALL", "PING"),
    ]
    .into_iter()
    .enumerate()
    {
        let keys = [format!("before {number}"), format!("during {number}")];
        let before = take(&cache, &keys[0]).await;
        assert!(is_busy(&ask(&cache, &keys[0]).await), "{fault}");
        tell(&mut redis, fault).await;
        let during = take(&cache, &keys[1]).await;
        for (claim, key) in [(before, &keys[0]), (during, &keys[1])] {
            assert!(is_busy(&ask(&cache, key).await), "{fault}: {key}");
            cache.renew(&claim, LEASE).await.expect("it is renewed");
            complete(&cache, &claim).await;
            let outcome = ask(&cache, key).await;
            // A Redis that refuses writes keeps the hint. It is believed for a second at most.
            assert!(is_done(&outcome) || is_busy(&outcome), "{fault}: {key}: {outcome:?}");
        }
        redis = faults::connect(&server.url()).await;
        tell(&mut redis, after).await;
        faults::age(&server.url(), "idem", Duration::from_secs(1)).await;
        for key in &keys {
            let outcome = ask(&cache, key).await;
            assert!(is_done(&outcome), "after {fault}: {key}: {outcome:?}");
        }
        connect(&hints).await.expect("it is back");
        let key = format!("after {number}");
        let _running = take(&cache, &key).await;
        assert!(is_spared(&cache, &store, &key).await, "after {fault}");
    }
}

/// So no script can be flushed between its load and its call.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_script_has_to_be_loaded_first() {
    let server = Redis::own().await;
    tell(&mut faults::connect(&server.url()).await, "ACL SETUSER default -script").await;
    let (cache, store) = behind(Hints::open(&server.url()).expect("a URL")).await;
    let _running = take(&cache, "running").await;
    assert!(is_spared(&cache, &store, "running").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn breaker_opens_and_closes() {
    let server = Redis::own().await;
    let (cache, store) = behind(Hints::open(&server.url()).expect("a URL")).await;
    let _running = take(&cache, "running").await;
    assert!(is_spared(&cache, &store, "running").await);

    server.kill().await;
    let before = store.seen(Call::Claim);
    for _ in 0..100 {
        assert!(is_busy(&ask(&cache, "running").await));
    }
    assert_eq!(store.seen(Call::Claim) - before, 100, "the store answers them all");

    server.start().await;
    // Redis has lost its data, so only new claims can have a hint.
    let back = async {
        let mut often = interval(Duration::from_millis(10));
        for number in 0.. {
            often.tick().await;
            let key = format!("later {number}");
            let _running = take(&cache, &key).await;
            if is_spared(&cache, &store, &key).await {
                return;
            }
        }
    };
    // The unit test of the breaker shows on a paused clock that this takes five seconds at most.
    timeout(Duration::from_mins(1), back).await.expect("Redis is asked again");
}

/// The new primary was a replica that never heard of the answer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_promoted_replica_knows_less() {
    let group = Sentinel::start().await;
    let sentinels: Vec<_> = group.sentinels.iter().map(Redis::url).collect();
    let sentinels: Vec<_> = sentinels.iter().map(String::as_str).collect();
    let primary = format!("redis://{}", Sentinel::NAME);
    let hints = Hints::sentinel(&sentinels, &primary).expect("URLs");
    let (cache, store) = behind(hints.clone()).await;

    let done = take(&cache, "done").await;
    assert!(is_spared(&cache, &store, "done").await);
    let mut redis = faults::connect(&group.primary.url()).await;
    tell(&mut redis, "WAIT 1 1000").await;
    group.hold_back().await;
    complete(&cache, &done).await;
    let _running = take(&cache, "running").await;
    group.fail_over().await;

    connect(&hints).await.expect("the Sentinels name the new one");
    let _later = take(&cache, "later").await;
    assert!(is_spared(&cache, &store, "later").await);
    assert!(is_busy(&ask(&cache, "running").await), "a missing hint proves nothing");
    let outcome = ask(&cache, "done").await;
    assert!(is_done(&outcome) || is_busy(&outcome), "{outcome:?}");
    faults::age(&group.replica.url(), "idem", Duration::from_secs(1)).await;
    let outcome = ask(&cache, "done").await;
    assert!(is_done(&outcome), "an outdated hint is refuted within a second: {outcome:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_loses_a_node_and_its_hints() {
    const KEYS: usize = 60;
    let cluster = Cluster::start().await;
    let nodes: Vec<_> = cluster.nodes.iter().map(Redis::url).collect();
    let nodes: Vec<_> = nodes.iter().map(String::as_str).collect();
    let (cache, store) = behind(Hints::cluster(&nodes).expect("URLs")).await;
    let mut claims = Vec::new();
    let asked = async |numbers: Range<usize>| {
        let before = store.seen(Call::Claim);
        for number in numbers {
            assert!(is_busy(&ask(&cache, &format!("key {number}")).await), "key {number}");
        }
        store.seen(Call::Claim) - before
    };
    let mut all = 0;
    for number in 0..KEYS {
        claims.push(take(&cache, &format!("key {number}")).await);
        // At once, since the record has to confirm a hint that is a second old.
        all += asked(number..number + 1).await;
    }
    assert!(all <= KEYS / 4, "the store had to answer {all} of {KEYS}");
    cluster.nodes[0].kill().await;
    let rest = asked(0..KEYS).await;
    assert!(
        rest >= KEYS / 8,
        "the store had to answer only {rest} of {KEYS}, but a third of the hints is gone"
    );
    for claim in &claims {
        complete(&cache, claim).await;
    }
    for node in &cluster.nodes[1..] {
        // While Redis was not asked, it missed some ends. The record corrects that within a second.
        faults::age(&node.url(), "idem", Duration::from_secs(1)).await;
    }
    for number in 0..KEYS {
        assert!(is_done(&ask(&cache, &format!("key {number}")).await), "key {number}");
    }
}

#[test]
fn every_hint_is_counted() {
    let recorder = DebuggingRecorder::new();
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    metrics::with_local_recorder(&recorder, || {
        runtime.block_on(async {
            let server = Redis::own().await;
            let (cache, _) = behind(Hints::open(&server.url()).expect("a URL")).await;
            let outcome = ask(&cache, "key").await; // a miss
            let ClaimOutcome::Claimed(claim) = outcome else { panic!("it is free: {outcome:?}") };
            assert!(is_busy(&ask(&cache, "key").await)); // a hit
            let mut redis = faults::connect(&server.url()).await;
            let names: Vec<String> = redis.keys("*").await.expect("names");
            let hint: Vec<u8> = redis.get(&names[0]).await.expect("a hint");
            complete(&cache, &claim).await;
            let _: () = redis.pset_ex(&names[0], hint, 60_000).await.expect("it is back");
            assert!(is_done(&ask(&cache, "key").await)); // a miss and a contradiction
            server.kill().await;
            assert!(is_done(&ask(&cache, "key").await)); // an error
            assert!(is_done(&ask(&cache, "key").await)); // skipped
        });
    });
    assert_eq!(
        metrics_of(&recorder.snapshotter()),
        [
            ("idem_hints_breaker_open", 1),
            ("idem_hints_total contradiction", 1),
            ("idem_hints_total error", 1),
            ("idem_hints_total hit", 1),
            ("idem_hints_total miss", 2),
            ("idem_hints_total skipped", 1),
        ]
        .map(|(name, value)| (name.to_owned(), value))
    );
}

fn metrics_of(snapshotter: &Snapshotter) -> Vec<(String, u64)> {
    let metrics = snapshotter.snapshot().into_vec().into_iter().map(|(key, _, _, value)| {
        let labels = key.key().labels().map(|label| format!(" {}", label.value()));
        let value = match value {
            DebugValue::Counter(count) => count,
            DebugValue::Gauge(value) => u64::from(value.into_inner() > 0.0),
            DebugValue::Histogram(_) => panic!("there is none"),
        };
        (format!("{}{}", key.key().name(), labels.collect::<String>()), value)
    });
    let mut metrics: Vec<_> = metrics.collect();
    metrics.sort();
    metrics
}

/// The shortest lease gets no hint, because the hint would have no time to live.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_that_is_nearly_over_is_no_error() {
    let (cache, _) = behind(Hints::open(&idem_test_support::redis().url()).expect("a URL")).await;
    let same = Fingerprint::of("faults").finish();
    let request = ClaimRequest::new(id("short"), same, MIN_LEASE, LEASE).expect("valid spans");
    let outcome = cache.claim(&request).await.expect("an answer");
    let ClaimOutcome::Claimed(claim) = outcome else { panic!("{outcome:?}") };
    cache.renew(&claim, MIN_LEASE).await.expect("it is renewed");
}
