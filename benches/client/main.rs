//! The cost of writing an intent down before it is sent: `cargo bench -p idem-benches --bench client`.
//!
//! The same request goes to the same server in the same run: by reqwest alone, and through a client with its journal. They take
//! turns, so that the figures differ only by the journal. The server runs in this process and does nothing but answer.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

use std::{net::SocketAddr, path::Path, sync::Arc};

use async_trait::async_trait;
use axum::{Router, http::StatusCode, routing::post};
use http::Request;
use idem::client::{Client, Reqwest, Sent, SqliteJournal};
use tokio::net::TcpListener;
use uuid::Uuid;

use figures::{Spread, rate, take_turns};

/// The body of each request: 200 bytes.
static BODY: [u8; 200] = [b'x'; 200];

/// A way to send a request.
#[async_trait]
trait Way: Send + Sync {
    async fn send(&self);
}

struct Plain(reqwest::Client, String);

#[async_trait]
impl Way for Plain {
    async fn send(&self) {
        let request = self.0.post(&self.1).header("idempotency-key", Uuid::now_v7().to_string());
        let answer = request.body(BODY.to_vec()).send().await.expect("an answer");
        assert_eq!(answer.status(), 201);
        answer.bytes().await.expect("a body");
    }
}

struct Journaled(Client, String);

#[async_trait]
impl Way for Journaled {
    async fn send(&self) {
        let request = Request::post(&self.1).body(&BODY[..]).expect("a request");
        let intent = self.0.record(&Uuid::now_v7().to_string(), request).await.expect("it is recorded");
        let sent = self.0.send(intent).await.expect("it is sent");
        assert!(matches!(sent, Sent::Answered(answer) if answer.status() == 201));
    }
}

fn main() {
    figures::run("client", Plan { rounds: 11, requests: 640 }, Plan { rounds: 1, requests: 64 }, measure);
}

/// The size of the measurement.
struct Plan {
    rounds: usize,
    /// For each way in each round.
    requests: usize,
}

const WAYS: [&str; 2] = ["reqwest alone", "with a journal"];

async fn measure(plan: Plan) {
    let folder = tempfile::tempdir().expect("a folder");
    let ways = ways(&format!("http://{}/", serve().await), folder.path()).await;
    println!("\nrequests a second: median and quartiles of {} rounds", plan.rounds);
    for in_flight in [1, 64] {
        println!("\n  {in_flight} in flight{:>32}{:>34}", "", "/ reqwest alone");
        let requests = if in_flight == 1 { plan.requests / 8 } else { plan.requests };
        let rates = take_turns(plan.rounds, &ways, async |way| {
            let way = Arc::clone(way);
            let send = move || {
                let way = Arc::clone(&way);
                async move { way.send().await }
            };
            rate(requests, in_flight, send).await
        });
        let rates = rates.await;
        for (name, way) in WAYS.iter().zip(&rates) {
            let (rate, ratio) = (Spread::of(way.clone()), Spread::of_ratios(way, &rates[0]));
            println!(
                "  {name:<16} {:>8.0}   ({:.0} to {:.0})   {:>8.2}   ({:.2} to {:.2})",
                rate.median, rate.low, rate.high, ratio.median, ratio.low, ratio.high
            );
        }
    }
}

async fn ways(url: &str, folder: &Path) -> [Arc<dyn Way>; 2] {
    let journal = SqliteJournal::open(folder.join("intents.db")).await.expect("it opens");
    let sender = Reqwest::new(reqwest::Client::builder).expect("a client");
    [
        Arc::new(Plain(reqwest::Client::new(), url.to_owned())),
        Arc::new(Journaled(Client::new(journal, sender), url.to_owned())),
    ]
}

async fn serve() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let app = Router::new()
        .route("/", post(async || (StatusCode::CREATED, [("idempotent-replayed", "false")], "done")));
    #[expect(clippy::disallowed_methods, reason = "the server ends with the bench")]
    drop(tokio::spawn(async { axum::serve(listener, app).await }));
    address
}
