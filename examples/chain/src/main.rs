//! A charge and all its later effects. Each part is a process of its own, and a demo kills them all.
//!
//! ```text
//! client -> API -> gateway             one key per operation, one charge
//!            |
//!            +-> order and message     one commit
//!                     |
//!                   relay -> NATS -> consumer      at least once, with an effect that happens once
//!
//! cargo run --release -p chain -- --demo
//! ```
//!
//! The program starts its own Postgres and NATS from the programs on this machine. `api` is an example of a service, `consumer`
//! an example of a consumer. `demo` starts the parts, kills them and counts the results.

#![expect(clippy::print_stdout, reason = "it prints for its user")]
#![expect(
    clippy::disallowed_methods,
    reason = "clients and consumers pause before they try again, and a gateway takes its time"
)]

mod api;
mod broker;
#[path = "../../charges/src"]
mod charges {
    use super::READY;

    #[expect(dead_code, reason = "the other example uses more of an answer")]
    pub(crate) mod client;
    pub(crate) mod gateway;
    pub(crate) mod process;
}
mod consumer;
mod demo;
mod parts;
mod provider;
mod relay;
mod shopper;
mod verdict;

use std::{net::SocketAddr, path::PathBuf};

use charges::{client, gateway, process};
use clap::{CommandFactory as _, Parser, Subcommand};
use idem::BoxError;
use tokio::io::AsyncReadExt as _;

/// A part prints this when it is ready, followed by its address.
const READY: &str = "listening on ";

/// A charge and all its later effects, while every part is killed.
#[derive(Debug, Parser)]
struct Arguments {
    /// Start every part, kill each part many times, count the results, and fail if an effect is missing or happened twice
    #[arg(long)]
    demo: bool,
    /// Number of charges in the demo
    #[arg(long, default_value_t = 600)]
    operations: usize,
    /// Number of kills in the demo
    #[arg(long, default_value_t = 72)]
    kills: usize,
    #[command(subcommand)]
    role: Option<Role>,
}

/// The parts of the demo. Each process runs one of them.
#[derive(Clone, Debug, Subcommand)]
#[command(hide = true)]
enum Role {
    /// Takes charges over HTTP
    Api {
        #[arg(long)]
        database: String,
        #[arg(long)]
        gateway: SocketAddr,
        #[arg(long)]
        listen: SocketAddr,
    },
    /// Books the charges
    Gateway {
        #[arg(long)]
        ledger: PathBuf,
        #[arg(long)]
        listen: SocketAddr,
    },
    /// Publishes committed messages
    Relay {
        #[arg(long)]
        database: String,
        #[arg(long)]
        broker: String,
    },
    /// Sends a mail for each charge
    Consumer {
        #[arg(long)]
        database: String,
        #[arg(long)]
        broker: String,
    },
    /// Requests charges until each is answered
    Client {
        #[arg(long, value_delimiter = ',')]
        apis: Vec<SocketAddr>,
        #[arg(long)]
        folder: PathBuf,
        #[arg(long)]
        first: usize,
        #[arg(long)]
        count: usize,
    },
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments = Arguments::parse();
    match arguments.role {
        Some(role) => {
            // The parent process holds the other end of the standard input. If the parent dies, this process ends too.
            let closed = async { drop(tokio::io::stdin().read_to_end(&mut Vec::new()).await) };
            tokio::select! {
                ended = play(role) => ended,
                () = closed => Ok(()),
            }
        }
        None if arguments.demo => demo::play(arguments.operations, arguments.kills).await,
        None => Ok(Arguments::command().print_help()?),
    }
}

async fn play(role: Role) -> Result<(), BoxError> {
    match role {
        Role::Api { database, gateway, listen } => api::serve(&database, gateway, listen, ready).await,
        Role::Gateway { ledger, listen } => provider::serve(&ledger, listen, ready).await,
        Role::Relay { database, broker } => relay::run(&database, &broker, ready).await,
        Role::Consumer { database, broker } => consumer::run(&database, &broker, ready).await,
        Role::Client { apis, folder, first, count } => {
            shopper::run(&apis, &folder, first..first + count, ready).await
        }
    }
}

fn ready(address: SocketAddr) {
    println!("{READY}{address}");
}
