//! A cluster: keys are distributed over several servers.

use std::io;

use crate::{
    Redis,
    redis::{
        ask::{tell, until},
        program::RedisServer,
    },
    server::off_runtime,
};

const SLOTS: usize = 16384;
const NODES: usize = 3;

/// Three nodes with a third of the keys each, without replicas. The keys of a killed node are lost, and the other nodes continue.
/// Starting takes about two seconds.
#[derive(Debug)]
pub struct Cluster {
    /// A test may kill each of them.
    pub nodes: Vec<Redis>,
}

impl Cluster {
    /// Starts a cluster. It accepts commands when this returns.
    ///
    /// # Panics
    ///
    /// Panics if the cluster does not start, with the reason and the package to install.
    pub async fn start() -> Self {
        off_runtime("start a cluster", Self::launch).await
    }

    fn launch() -> io::Result<Self> {
        let settings = [("cluster-enabled", "yes"), ("cluster-require-full-coverage", "no")];
        let nodes = (0..NODES).map(|_| Redis::run(RedisServer::with(&settings)?));
        let nodes = nodes.collect::<io::Result<Vec<_>>>()?;
        let addrs: Vec<_> = nodes.iter().map(Redis::addr).collect();
        for (number, addr) in addrs.iter().enumerate() {
            let slots = SLOTS * number / NODES..SLOTS * (number + 1) / NODES;
            let slots: Vec<_> = slots.map(|slot| slot.to_string()).collect();
            let add = ["CLUSTER", "ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str));
            tell(addr, &add.collect::<Vec<_>>())?;
            tell(addr, &["CLUSTER", "SET-CONFIG-EPOCH", &(number + 1).to_string()])?;
            for other in addrs.iter().take(number) {
                let (host, port) = other.split_once(':').unwrap_or_default();
                tell(addr, &["CLUSTER", "MEET", host, port])?;
            }
        }
        for addr in &addrs {
            let all = ["cluster_state:ok", "cluster_slots_ok:16384", "cluster_known_nodes:3"];
            until(addr, &["CLUSTER", "INFO"], &all)?;
        }
        Ok(Self { nodes })
    }
}
