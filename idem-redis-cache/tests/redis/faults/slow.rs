//! A Redis that accepts connections but answers late or never. It is worse than no Redis, because callers can wait for it.

use std::{sync::Arc, time::Duration};

use idem_conformance::Faulty;
use idem_memory::MemoryStore;
use idem_redis_cache::{Hints, NegativeCache};
use idem_test_support::{Cluster, Redis, Sentinel};
use metrics_util::debugging::DebuggingRecorder;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    runtime::Builder,
    time::sleep,
};

use super::{metrics_of, take};
use crate::rig::connect;

/// Commands without an answer cannot show that Redis is frozen. So the cache waits for every answer.
#[test]
fn a_frozen_redis_is_soon_left_alone() {
    let recorder = DebuggingRecorder::new();
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    metrics::with_local_recorder(&recorder, || {
        runtime.block_on(async {
            let server = Redis::own().await;
            let hints = Hints::open(&server.url()).and_then(|hints| hints.after(Duration::ZERO));
            let hints = hints.expect("in its limits");
            connect(&hints).await.expect("there is a Redis");
            let cache = NegativeCache::new(Faulty::new(Arc::new(MemoryStore::new())), hints);
            server.pause().await;
            for number in 0..20 {
                // The cache sends the hint, and then its end.
                let _claim = take(&cache, &format!("key {number}")).await;
            }
            server.resume().await;
        });
    });
    let errors = metrics_of(&recorder.snapshotter()).into_iter().find(|(name, _)| name.ends_with("error"));
    assert_eq!(errors.map(|(_, count)| count), Some(5), "five calls waited in vain");
}

/// Every answer comes too late. If the check ignored the time, the cache would reconnect to this Redis again and again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redis_that_is_too_slow_is_not_there() {
    let server = Redis::own().await;
    let hints = Hints::open(&far_away(server.addr()).await).expect("a URL");
    let hints = hints.call_timeout(Duration::from_millis(10)).expect("in its limits");
    assert!(hints.connect().await.is_err(), "ten times slower than the cache waits");
    let hints = hints.call_timeout(Duration::from_secs(1)).expect("in its limits");
    connect(&hints).await.expect("a cache that waits longer can use it");
}

/// The URL of a server that needs 100 ms for an answer.
async fn far_away(server: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!("redis://{}", listener.local_addr().expect("an address"));
    #[expect(clippy::disallowed_methods, reason = "it ends with the test")]
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(&server).await.expect("the server is there");
            let ((mut asks, mut hears), (mut answers, mut told)) = (client.into_split(), server.into_split());
            tokio::spawn(async move { tokio::io::copy(&mut asks, &mut told).await });
            tokio::spawn(async move {
                let mut answer = Vec::new();
                while let Ok(1..) = answers.read_buf(&mut answer).await {
                    sleep(Duration::from_millis(100)).await;
                    hears.write_all(&answer).await?;
                    answer.clear();
                }
                std::io::Result::Ok(())
            });
        }
    });
    url
}

/// When a host dies, its Sentinel dies too, and neither answers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_sentinel_hides_no_redis() {
    let group = Sentinel::start().await;
    let urls: Vec<_> = group.sentinels.iter().map(Redis::url).collect();
    let urls: Vec<_> = urls.iter().map(String::as_str).collect();
    let primary = format!("redis://{}", Sentinel::NAME);
    let known = Hints::sentinel(&urls, &primary).expect("URLs");
    connect(&known).await.expect("all are there");
    group.sentinels[0].pause().await;
    connect(&known).await.expect("the others know as well");
    connect(&Hints::sentinel(&urls, &primary).expect("URLs")).await.expect("a new client connects too");
    group.sentinels[0].resume().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_node_hides_no_cluster() {
    let cluster = Cluster::start().await;
    let urls: Vec<_> = cluster.nodes.iter().map(Redis::url).collect();
    let urls: Vec<_> = urls.iter().map(String::as_str).collect();
    cluster.nodes[0].pause().await;
    connect(&Hints::cluster(&urls).expect("URLs")).await.expect("two of three are there");
    cluster.nodes[0].resume().await;
}
