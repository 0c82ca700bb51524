//! A TCP proxy in front of a Postgres. It loses, keeps and delays exactly the statements that a test names.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use sqlx::{
    PgPool,
    postgres::{PgConnectOptions, PgSslMode},
};
use tokio::{
    net::{TcpListener, TcpStream},
    runtime,
    sync::watch,
};

use crate::{
    Database, Fault, Planned,
    background::Background,
    connection::{Connection, Network},
    database,
    plan::{Plan, SharedPlan},
};

/// Listens on loopback and forwards to one server, on a thread of its own. So it works while the test's runtime is blocked or its
/// clock is stopped.
///
/// Faults are planned by SQL text. A prepared statement counts each time it *runs*, and preparing it does not count. The proxy
/// declines a request for TLS, so that it can read the messages. Dropping the proxy cuts all connections.
///
/// If an answer is lost, the client sees a closed connection and no error message from the server.
#[derive(Debug)]
pub struct Proxy {
    addr: SocketAddr,
    plan: SharedPlan,
    network: watch::Sender<Network>,
    open: Arc<AtomicUsize>,
    background: Background,
}

impl Proxy {
    /// Starts a proxy in front of `target` (`host:port`, as [`Postgres::addr`](crate::Postgres::addr) returns it).
    ///
    /// # Panics
    ///
    /// Panics if it cannot listen on loopback.
    pub async fn to(target: impl Into<String>) -> Self {
        let (background, listener, addr) = Background::listen().await;
        let plan = SharedPlan::default();
        let network = watch::Sender::new(Network::default());
        let open = Arc::new(AtomicUsize::new(0));
        let accept = Accept {
            target: target.into(),
            plan: Arc::clone(&plan),
            network: network.subscribe(),
            open: Arc::clone(&open),
        };
        background.handle().spawn(accept.run(listener));
        Self { addr, plan, network, open, background }
    }

    /// The options for a connection to `database` through the proxy.
    pub fn options(&self, database: &Database) -> PgConnectOptions {
        self.reroute(database.options())
    }

    /// The same options for a connection through the proxy.
    pub fn reroute(&self, options: PgConnectOptions) -> PgConnectOptions {
        let options = options.host(&self.addr.ip().to_string()).port(self.addr.port());
        options.ssl_mode(PgSslMode::Disable)
    }

    /// The URL of `database` through the proxy.
    pub fn url(&self, database: &Database) -> String {
        database::url(&self.options(database))
    }

    /// A pool of at most `max_connections` connections to `database` through the proxy.
    ///
    /// # Panics
    ///
    /// Panics if no connection can be made.
    pub async fn pool(&self, database: &Database, max_connections: u32) -> PgPool {
        database::pool(self.options(database), max_connections).await
    }

    /// Applies the fault to the next matching statement on any connection, and to no other.
    pub fn next(&self, matches: impl Fn(&str) -> bool + Send + Sync + 'static, fault: Fault) -> Planned {
        self.nth(1, matches, fault)
    }

    /// Applies the fault to the `nth` matching statement from now, counted from 1, and to no other.
    pub fn nth(
        &self,
        nth: usize,
        matches: impl Fn(&str) -> bool + Send + Sync + 'static,
        fault: Fault,
    ) -> Planned {
        self.plan.add(matches, (nth.saturating_sub(1), true), fault, self.background.handle())
    }

    /// Applies the fault to every matching statement.
    pub fn every(&self, matches: impl Fn(&str) -> bool + Send + Sync + 'static, fault: Fault) -> Planned {
        self.plan.add(matches, (0, false), fault, self.background.handle())
    }

    /// The SQL of every statement that clients have run so far, in the order of arrival. Statements with a fault are included.
    pub fn statements(&self) -> Vec<String> {
        self.plan.seen()
    }

    /// The number of these statements that match.
    pub fn count(&self, matches: impl Fn(&str) -> bool) -> usize {
        self.statements().iter().filter(|sql| matches(sql)).count()
    }

    /// The number of open connections.
    pub fn connections(&self) -> usize {
        self.open.load(Ordering::SeqCst)
    }

    /// Closes all connections on both sides. Bytes on their way are lost.
    pub fn cut_all(&self) {
        self.network.send_modify(|network| network.cuts += 1);
    }

    /// While `true`, new connections are closed at once. Open connections stay open.
    pub fn refuse(&self, refuse: bool) {
        self.network.send_modify(|network| network.refuse = refuse);
    }

    /// While `true`, no byte moves in either direction and no connection is closed, as if a cable was pulled. Afterwards the
    /// bytes on their way arrive, even from clients that have given up, as in TCP.
    pub fn black_hole(&self, frozen: bool) {
        self.network.send_modify(|network| network.frozen = frozen);
    }
}

/// Accepts the proxy's connections.
struct Accept {
    target: String,
    plan: Arc<Plan>,
    network: watch::Receiver<Network>,
    open: Arc<AtomicUsize>,
}

impl Accept {
    async fn run(self, listener: TcpListener) {
        // `accept` fails only if there are no file descriptors left. Then the test fails for the same reason.
        while let Ok((client, _)) = listener.accept().await {
            let Network { refuse, cuts, .. } = *self.network.borrow();
            if refuse {
                continue;
            }
            let open = Open::one_more(&self.open);
            let (target, plan, network) = (self.target.clone(), Arc::clone(&self.plan), self.network.clone());
            runtime::Handle::current().spawn(async move {
                let _open = open;
                // For the client, a missing server looks like a broken connection: closed.
                if let Ok(server) = TcpStream::connect(target).await {
                    Connection::new(client, server, plan, network, cuts).run().await;
                }
            });
        }
    }
}

/// Counts one open connection until it is dropped.
struct Open(Arc<AtomicUsize>);

impl Open {
    fn one_more(count: &Arc<AtomicUsize>) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(count))
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}
