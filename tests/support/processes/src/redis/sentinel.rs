//! A primary that a test can lose.

use std::io;

use crate::{
    Redis,
    redis::{
        ask::{tell, until},
        program::RedisServer,
    },
    server::off_runtime,
};

/// A primary and its replica, watched by three Sentinels. Starting takes about two seconds.
///
/// ```no_run
/// # async fn test() {
/// let group = idem_test_support::Sentinel::start().await;
/// // … writes that reach the replica …
/// group.hold_back().await;
/// // … writes that will be lost …
/// group.fail_over().await;
/// # }
/// ```
#[derive(Debug)]
pub struct Sentinel {
    /// The first primary.
    pub primary: Redis,
    /// The replica, which becomes the primary after a failover.
    pub replica: Redis,
    /// The servers that know the current primary.
    pub sentinels: Vec<Redis>,
}

impl Sentinel {
    /// The name of the primary in the Sentinels.
    pub const NAME: &str = "primary";

    /// Starts the servers. All know each other when this returns.
    ///
    /// # Panics
    ///
    /// Panics if they do not start, with the reason and the package to install.
    pub async fn start() -> Self {
        off_runtime("start Sentinels", Self::launch).await
    }

    /// From now on the replica gets no more writes from the primary.
    ///
    /// # Panics
    ///
    /// Panics if one of the two has ended.
    pub async fn hold_back(&self) {
        let (primary, replica) = (self.primary.addr(), self.replica.addr());
        let part = move || {
            // A client that sends a password is refused if the server needs none.
            tell(&replica, &["CONFIG", "SET", "masterauth", "wrong"])?;
            tell(&primary, &["CLIENT", "KILL", "TYPE", "replica"])?;
            until(&replica, &["INFO", "replication"], &["master_link_status:down"])
        };
        off_runtime("separate the replica from its primary", part).await;
    }

    /// Kills the primary and lets the Sentinels promote the replica. Returns when all Sentinels name the new primary, after about
    /// a second.
    ///
    /// # Panics
    ///
    /// Panics if this takes longer than 30 seconds.
    pub async fn fail_over(&self) {
        self.primary.kill().await;
        let sentinels: Vec<_> = self.sentinels.iter().map(Redis::addr).collect();
        let replica = self.replica.addr();
        let promote = move || {
            // The Sentinels would also notice this by themselves, but later. One of them may first have to find the replica
            // again.
            let first = sentinels.first().map_or("", String::as_str);
            until(first, &["SENTINEL", "FAILOVER", Self::NAME], &["OK"])?;
            let named = replica.replace(':', " ");
            let ask = ["SENTINEL", "GET-MASTER-ADDR-BY-NAME", Self::NAME];
            sentinels.iter().try_for_each(|sentinel| until(sentinel, &ask, &[&named]))
        };
        off_runtime("promote the replica", promote).await;
    }

    fn launch() -> io::Result<Self> {
        let at_once = || Redis::run(RedisServer::with(&[("repl-diskless-sync-delay", "0")])?);
        let (primary, replica) = (at_once()?, at_once()?);
        let (addr, name) = (primary.addr(), Self::NAME);
        let (host, port) = addr.split_once(':').unwrap_or_default();
        tell(&replica.addr(), &["REPLICAOF", host, port])?;
        until(&replica.addr(), &["INFO", "replication"], &["master_link_status:up"])?;
        let watch =
            || Redis::run(RedisServer::sentinel(format!("sentinel monitor {name} {host} {port} 2\n"))?);
        let sentinels = vec![watch()?, watch()?, watch()?];
        for sentinel in &sentinels {
            let all = ["num-slaves 1", "num-other-sentinels 2"];
            until(&sentinel.addr(), &["SENTINEL", "MASTER", name], &all)?;
        }
        Ok(Self { primary, replica, sentinels })
    }
}
