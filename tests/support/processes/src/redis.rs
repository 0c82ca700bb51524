//! The Redis or Valkey servers for tests.

mod ask;
pub(crate) mod cluster;
pub(crate) mod fake;
mod program;
mod question;
pub(crate) mod replies;
mod resp;
pub(crate) mod sentinel;

use std::{io, sync::OnceLock};

use program::RedisServer;

use crate::{daemon::Program, server::Server};

/// The server that all tests of this process share. The first call starts it, and it ends with the process. Use unique names for
/// keys. No test may flush, stop or kill this server: use [`Redis::own`] for that.
///
/// # Panics
///
/// Panics if there is no server. The message names the command that installs one.
pub fn redis() -> &'static Redis {
    static SHARED: OnceLock<io::Result<Redis>> = OnceLock::new();
    SHARED.get_or_init(Redis::find).as_ref().unwrap_or_else(|error| panic!("{error}"))
}

/// A Redis server. It stores nothing on disk: after a stop or a kill all its data is lost.
pub type Redis = Server<RedisServer>;

impl Redis {
    /// Like [`own`](Self::own), with settings as in `redis.conf`: `&[("maxmemory", "3mb"), ("maxmemory-policy", "allkeys-lru")]`.
    ///
    /// # Panics
    ///
    /// Panics if the server does not start, with the reason and the package to install.
    pub async fn with(settings: &[(&str, &str)]) -> Self {
        Self::start_by(RedisServer::with(settings)).await
    }

    /// Its address as `host:port`, for proxies in front of it.
    pub fn addr(&self) -> String {
        let url = self.url();
        let (_, addr, _) = split(&url);
        if addr.contains(':') { addr.to_owned() } else { format!("{addr}:{}", RedisServer::PORT) }
    }

    /// The same URL with another address.
    pub(crate) fn url_at(&self, addr: &str) -> String {
        let url = self.url();
        let (before, _, behind) = split(&url);
        format!("{before}{addr}{behind}")
    }
}

/// Splits `redis://[user:password@]host[:port][/database]` into the address and the parts before and after it.
fn split(url: &str) -> (&str, &str, &str) {
    let start = url.rfind('@').map(|at| at + 1).or_else(|| Some(url.find("://")? + 3));
    let (before, rest) = url.split_at(start.unwrap_or(0));
    let (addr, behind) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    (before, addr, behind)
}

#[cfg(test)]
mod tests {
    use super::split;

    #[test]
    fn a_url_has_an_address() {
        assert_eq!(split("redis://127.0.0.1:7000"), ("redis://", "127.0.0.1:7000", ""));
        assert_eq!(split("redis://me:pass@host/2"), ("redis://me:pass@", "host", "/2"));
    }
}
