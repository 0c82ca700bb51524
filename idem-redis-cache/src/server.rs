//! The address of Redis, and a connection to it.

use std::{panic::AssertUnwindSafe, time::Duration};

use futures_util::FutureExt as _;
use idem_core::error::Invalid;
use redis::{
    AsyncConnectionConfig, Client, Cmd, ConnectionAddr, ErrorKind, FromRedisValue, IntoConnectionInfo as _,
    RedisResult, TlsMode,
    aio::MultiplexedConnection,
    cluster::ClusterClient,
    cluster_async::ClusterConnection,
    io::tcp::TcpSettings,
    sentinel::{SentinelClient, SentinelNodeConnectionInfo, SentinelServerType},
};
use tokio::sync::Mutex;

/// So many commands may wait for the connection before a caller has to wait.
const QUEUE: usize = 1024;
/// The time in which a node of a cluster has to accept a connection. The other nodes are available meanwhile.
const NODE: Duration = Duration::from_millis(500);
const URL: &str = "redis://[user:password@]host[:port][/database]; rediss:// needs a TLS feature of `redis`";
pub(crate) const NO_TLS: &str = "the client panicked while connecting; for rediss:// with rustls, call \
    CryptoProvider::install_default first";

pub(crate) enum Server {
    One(Client),
    /// Each connection asks the Sentinels again, because the primary may have changed.
    Sentinel(Mutex<SentinelClient>),
    Cluster(ClusterClient),
}

impl Server {
    pub(crate) fn one(url: &str) -> Result<Self, Invalid> {
        Ok(Self::One(open("url", url)?))
    }

    pub(crate) fn sentinel(sentinels: &[&str], primary: &str) -> Result<Self, Invalid> {
        let named = open("primary", primary)?;
        let (name, tls) = match named.get_connection_info().addr() {
            ConnectionAddr::Tcp(name, _) => (name.clone(), None),
            ConnectionAddr::TcpTls { host, insecure: false, .. } => (host.clone(), Some(TlsMode::Secure)),
            ConnectionAddr::TcpTls { host, .. } => (host.clone(), Some(TlsMode::Insecure)),
            ConnectionAddr::Unix(_) | _ => return Err(Invalid::new("primary", URL)),
        };
        let login = named.get_connection_info().redis_settings().clone();
        let node =
            SentinelNodeConnectionInfo::default().set_redis_connection_info(login).set_tcp_settings(tcp());
        let node = tls.into_iter().fold(node, SentinelNodeConnectionInfo::set_tls_mode);
        let sentinels = infos("sentinels", sentinels)?;
        SentinelClient::build(sentinels, name, Some(node), SentinelServerType::Master)
            .map(|client| Self::Sentinel(Mutex::new(client)))
            .map_err(|_| Invalid::new("sentinels", URL))
    }

    pub(crate) fn cluster(nodes: &[&str]) -> Result<Self, Invalid> {
        // One retry is enough: the caller limits the time of a call, and a late call is useless.
        let client = ClusterClient::builder(infos("nodes", nodes)?)
            .tcp_settings(tcp())
            .retries(1)
            .connection_timeout(NODE)
            .build();
        client.map(Self::Cluster).map_err(|_| Invalid::new("nodes", URL))
    }

    /// Whether all calls go to one server. A cluster reconnects to lost nodes by itself, and has other nodes.
    pub(crate) fn is_one(&self) -> bool {
        !matches!(self, Self::Cluster(_))
    }

    /// rustls panics if the build has no crypto provider or two, and the application has not chosen one.
    pub(crate) async fn connect(&self, within: Duration) -> RedisResult<Connection> {
        let connected = AssertUnwindSafe(self.dial(within)).catch_unwind().await;
        connected.unwrap_or_else(|_| Err((ErrorKind::InvalidClientConfig, NO_TLS).into()))
    }

    async fn dial(&self, within: Duration) -> RedisResult<Connection> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(within))
            .set_response_timeout(None)
            .set_pipeline_buffer_size(QUEUE);
        match self {
            Self::One(client) => {
                client.get_multiplexed_async_connection_with_config(&config).await.map(Connection::One)
            }
            Self::Sentinel(client) => {
                client.lock().await.get_async_connection_with_config(&config).await.map(Connection::One)
            }
            Self::Cluster(client) => client.get_async_connection().await.map(Connection::Cluster),
        }
    }
}

fn infos(field: &'static str, urls: &[&str]) -> Result<Vec<redis::ConnectionInfo>, Invalid> {
    if urls.is_empty() {
        return Err(Invalid::new(field, "at least one URL").seen(0));
    }
    urls.iter().map(|url| Ok(open(field, url)?.get_connection_info().clone())).collect()
}

/// No error repeats the URL, because it may contain a password.
fn open(field: &'static str, url: &str) -> Result<Client, Invalid> {
    let client = url.into_connection_info().and_then(|info| Client::open(info.set_tcp_settings(tcp())));
    client.map_err(|_| Invalid::new(field, URL))
}

/// Calls share a connection, and Nagle's algorithm would hold each back until the one before is acknowledged.
fn tcp() -> TcpSettings {
    TcpSettings::default().set_nodelay(true)
}

/// One ordered connection, or one to each node of a cluster. Clones share it.
#[derive(Clone)]
pub(crate) enum Connection {
    One(MultiplexedConnection),
    Cluster(ClusterConnection),
}

impl Connection {
    pub(crate) async fn query<T: FromRedisValue>(&mut self, command: &Cmd) -> RedisResult<T> {
        match self {
            Self::One(connection) => command.query_async(connection).await,
            Self::Cluster(connection) => command.query_async(connection).await,
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn commands_are_sent_without_delay() {
        let client = super::open("url", "redis://localhost").unwrap();
        assert!(client.get_connection_info().tcp_settings().nodelay());
    }
}
