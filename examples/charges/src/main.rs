//! A small payment API with idempotency keys, and a demo that tries to make it charge twice.
//!
//! ```text
//! cargo run -p charges                 serves, with keys in memory; prints curl lines to try
//! cargo run -p charges -- --demo       sends requests over TCP, kills servers, and prints the answers and the
//!                                      charges, with keys in a temporary SQLite file
//!
//! cargo run -p charges --features postgres -- --demo --store postgres://…
//!                                      the same with keys in your Postgres. It adds the
//!                                      keys' table, and terminates no connection but its own.
//! ```
//!
//! `api` is an example of a service, and `server` shows how to connect its parts. `provider` is the payment gateway, a server
//! with its own ledger. The other modules simulate clients and failures.

#![expect(clippy::print_stdout, reason = "it prints for its user")]

mod api;
mod client;
mod demo;
mod gateway;
mod intent;
mod process;
mod provider;
mod scenarios;
mod server;
mod world;

use std::{net::SocketAddr, time::Duration};

// Only lets `cargo test` reuse this build. Leave it out of your service.
use clap::Parser;
use idem::BoxError;
use idem_shared_features as _;
use tokio::io::AsyncReadExt as _;

use provider::Provider;
use server::Setup;

/// A server prints this when it is ready, followed by its address.
pub(crate) const READY: &str = "listening on ";

/// A small payment API with idempotency keys.
#[derive(Debug, Parser)]
struct Arguments {
    /// Where to store keys: a sqlite:// or postgres:// URL; without one, in memory, or for the demo in a
    /// temporary SQLite file
    #[arg(long, value_name = "URL")]
    store: Option<String>,
    /// Send requests, print the answers, and fail if an answer is wrong
    #[arg(long)]
    demo: bool,
    /// Where to serve
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    listen: SocketAddr,
    /// How long a key stays claimed after its process has died, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 90_000)]
    lease: u64,
    /// The gateway for the demo's server processes; with this option the server ends when its standard input closes
    #[arg(long, hide = true)]
    gateway: Option<SocketAddr>,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments = Arguments::parse();
    if arguments.demo {
        return Box::pin(demo::play(arguments.store)).await;
    }
    if let Some(gateway) = arguments.gateway {
        // The demo holds the other end of the standard input. When the demo dies, this server ends too.
        let closed = async { drop(tokio::io::stdin().read_to_end(&mut Vec::new()).await) };
        return server::serve(arguments.setup(gateway), |address| println!("{READY}{address}"), closed).await;
    }
    let provider = Provider::open().await?;
    let interrupted = async { drop(tokio::signal::ctrl_c().await) };
    server::serve(arguments.setup(provider.address), print_what_to_try, interrupted).await
}

impl Arguments {
    fn setup(self, gateway: SocketAddr) -> Setup {
        let lease = Duration::from_millis(self.lease);
        Setup { store: self.store, gateway, listen: self.listen, lease }
    }
}

fn print_what_to_try(address: SocketAddr) {
    println!(
        r#"{READY}{address}

Charge; then send it again, then with another amount, then as "Bearer eight", then without a key:

curl -i http://{address}/charges -H 'authorization: Bearer seven' -H 'idempotency-key: a3f7b9d1' \
     -H 'content-type: application/json' -d '{{"reference":"order 42","amount":1000,"currency":"usd"}}'
"#
    );
}
