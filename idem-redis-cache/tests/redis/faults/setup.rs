//! A Redis that takes no hints, and one that two stores share.

use std::{assert_matches, fs, time::Duration};

use idem_conformance::{Faulty, Harness as _, MemoryHarness, RedisHarness};
use idem_core::{
    Fingerprint,
    admin::Admin,
    store::{ClaimOutcome, ClaimRequest},
};
use idem_memory::MemoryStore;
use idem_redis_cache::{Hints, NegativeCache};
use idem_test_support::{Cluster, Redis, Sentinel};
use redis::AsyncTypedCommands as _;
use tokio::time::{interval, timeout};

use super::{Arc, LEASE, ask, behind, faults, id, is_busy, is_spared, take, tell};
use crate::rig::{connect, postgres::Postgres};

fn hints(server: &Redis) -> Hints {
    let hints = Hints::open(&server.url()).and_then(|hints| hints.call_timeout(Duration::from_secs(1)));
    hints.and_then(|hints| hints.after(Duration::ZERO)).expect("in its limits").always_ask()
}

#[tokio::test]
async fn a_redis_that_takes_no_hints_is_reported_with_its_reason() {
    // With a single subscriber, tracing lets the thread of another test decide that a log line is unused.
    let _second = tracing::Dispatch::new(tracing_subscriber::fmt().finish());
    let primary = Redis::own().await;
    for (fault, reason) in [
        ("ACL SETUSER default resetkeys ~other:*", "NOPERM"),
        ("ACL SETUSER default -setrange", "NOPERM"),
        ("ACL SETUSER default -evalsha", "NOPERM"),
        ("CONFIG SET maxmemory 1", "OOM"),
        ("CONFIG SET min-replicas-to-write 1", "NOREPLICAS"),
        ("CONFIG SET requirepass secret", "NOAUTH"),
        (&format!("REPLICAOF {}", primary.addr().replace(':', " ")), "replica"),
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_writer(file.reopen().unwrap()).finish();
        let _logging = tracing::subscriber::set_default(subscriber);
        let log = || fs::read_to_string(file.path()).unwrap();
        // The replica must not be loading its data when it is asked.
        let server = Redis::with(&[("masteruser", "nobody"), ("masterauth", "wrong")]).await;
        tell(&mut faults::connect(&server.url()).await, fault).await;
        assert!(hints(&server).connect().await.is_err(), "{fault}");
        let cache = NegativeCache::new(Faulty::new(Arc::new(MemoryStore::new())), hints(&server));
        let warned = async {
            let mut often = interval(Duration::from_millis(5));
            while log().is_empty() {
                drop(ask(&cache, "key").await);
                often.tick().await;
            }
        };
        timeout(Duration::from_mins(1), warned).await.unwrap();
        assert!(log().lines().count() == 1 && log().contains(reason), "{fault}: {}", log());
    }
}

/// Gives the user `shop` on each server only the rights that the documentation of `Hints` names.
async fn add_user(servers: impl IntoIterator<Item = &Redis>) {
    let source = include_str!("../../../src/hints.rs");
    let (_, rules) = source.split_once("`~idem:*").expect("the documentation has the rules");
    let (rights, _) = rules.split_once('`').expect("the rules end");
    for server in servers {
        let user = format!("ACL SETUSER shop on >secret -@all ~idem:*{rights}");
        tell(&mut faults::connect(&server.url()).await, &user).await;
    }
}

async fn spares_the_store(hints: Hints) {
    let (cache, store) = behind(hints).await;
    let _running = take(&cache, "key").await;
    // One reader a second asks the store.
    assert!(is_spared(&cache, &store, "key").await || is_spared(&cache, &store, "key").await);
}

#[tokio::test]
async fn the_documented_rights_are_enough() {
    let server = Redis::own().await;
    add_user([&server]).await;
    for database in ["", "/1"] {
        spares_the_store(Hints::open(&format!("redis://shop:secret@{}{database}", server.addr())).unwrap())
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_rights_are_enough_in_a_cluster() {
    let cluster = Cluster::start().await;
    add_user(&cluster.nodes).await;
    let urls: Vec<_> = cluster.nodes.iter().map(|it| format!("redis://shop:secret@{}", it.addr())).collect();
    let urls: Vec<_> = urls.iter().map(String::as_str).collect();
    spares_the_store(Hints::cluster(&urls).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_rights_are_enough_behind_sentinels() {
    let group = Sentinel::start().await;
    add_user([&group.primary, &group.replica]).await;
    let urls: Vec<_> = group.sentinels.iter().map(Redis::url).collect();
    let urls: Vec<_> = urls.iter().map(String::as_str).collect();
    let primary = format!("redis://shop:secret@{}", Sentinel::NAME);
    spares_the_store(Hints::sentinel(&urls, &primary).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn processes_share_hints_only_if_they_share_the_store() {
    let (server, live, staging) = tokio::join!(Redis::own(), Postgres::start(), Postgres::start());
    let hints = hints(&server);
    connect(&hints).await.unwrap();
    let cache = |store: Arc<dyn Admin>| {
        let store = Faulty::new(store);
        (NegativeCache::new(store.clone(), hints.clone()), store)
    };
    let _running = take(&cache(live.store()).0, "key").await;
    let (second, store) = cache(live.second().await);
    assert!(is_spared(&second, &store, "key").await || is_spared(&second, &store, "key").await);
    let _elsewhere = take(&cache(staging.store()).0, "key").await;
}

#[tokio::test]
async fn the_published_harness_ages_its_own_hints_only() {
    let server = Redis::own().await;
    let mut redis = faults::connect(&server.url()).await;
    redis.set("idem:foreign", 1).await.unwrap();
    let harness = RedisHarness::connect(&server.url(), MemoryHarness::start().await).await.unwrap();
    let request = ClaimRequest::new(id("key"), Fingerprint::of("job").finish(), LEASE, LEASE).unwrap();
    let _running = harness.store().claim(&request).await.unwrap();
    harness.elapse(LEASE / 2).await;
    assert_eq!(redis.keys("*").await.unwrap().len(), 2);
    assert!(is_busy(&harness.second().await.claim(&request.again()).await.unwrap()));
    harness.elapse(LEASE / 2).await;
    assert_eq!(redis.keys("*").await.unwrap(), ["idem:foreign"]);
    assert_matches!(harness.store().claim(&request.again()).await, Ok(ClaimOutcome::Claimed(_)));
}
