//! Several Redis servers, and the remaining data after one is lost.

use idem_test_support::{Cluster, Redis, Sentinel};
use redis::{
    Client, Cmd, RedisResult, cluster::ClusterClient, cluster_async::ClusterConnection, cmd, sentinel,
};

async fn set(server: &Redis, key: &str) {
    let client = Client::open(server.url()).unwrap();
    let mut connection = client.get_multiplexed_async_connection().await.unwrap();
    cmd("SET").arg(&[key, "1"]).exec_async(&mut connection).await.unwrap();
    // The replica has the key, or does not accept connections.
    let heard: u8 = cmd("WAIT").arg(&[1, 100]).query_async(&mut connection).await.unwrap();
    assert_eq!(heard, u8::from(key == "heard"));
}

#[tokio::test]
async fn a_promoted_replica_misses_what_it_did_not_hear() {
    let group = Sentinel::start().await;
    let urls: Vec<_> = group.sentinels.iter().map(Redis::url).collect();
    let role = sentinel::SentinelServerType::Master;
    let mut client = sentinel::SentinelClient::build(urls, Sentinel::NAME.to_owned(), None, role).unwrap();
    set(&group.primary, "heard").await;
    group.hold_back().await;
    set(&group.primary, "lost").await;
    let mut before = client.get_async_connection().await.unwrap();
    assert_eq!(Cmd::exists("lost").query_async(&mut before).await, Ok(1));

    group.fail_over().await;
    assert!(cmd("PING").exec_async(&mut before).await.is_err());
    let mut after = client.get_async_connection().await.unwrap();
    assert_eq!(Cmd::exists("heard").query_async(&mut after).await, Ok(1));
    assert_eq!(Cmd::exists("lost").query_async(&mut after).await, Ok(0));
    assert_eq!(cmd("SET").arg(&["new", "1"]).exec_async(&mut after).await, Ok(()));
}

/// The number of keys that can be written, out of a hundred keys over all slots.
async fn written(connection: &mut ClusterConnection) -> usize {
    let mut done = 0;
    for key in 0..100 {
        let set: RedisResult<()> = cmd("SET").arg(key).arg(1).exec_async(connection).await;
        done += usize::from(set.is_ok());
    }
    done
}

#[tokio::test]
async fn a_node_of_a_cluster_takes_only_its_own_keys_with_it() {
    let cluster = Cluster::start().await;
    let client = ClusterClient::builder(cluster.nodes.iter().map(Redis::url)).retries(0).build().unwrap();
    let mut connection = client.get_async_connection().await.unwrap();
    assert_eq!(written(&mut connection).await, 100);
    cluster.nodes[1].kill().await;
    let left = written(&mut connection).await;
    assert!((40..90).contains(&left), "{left}");
}
