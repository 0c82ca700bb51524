//! The time that idem adds to an axum route: `cargo bench -p idem-benches --bench route`.
//!
//! The same handler answers the same requests in the same run, without and with idem. Keys are in memory, and no socket is used.
//! The printed figure is the difference: the additional time for each request.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod neighbours;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use axum::{
    Router,
    body::{Body, to_bytes},
    http::{Request, StatusCode},
    routing::{MethodRouter, post},
};
use idem::{Engine, Idempotency, MemoryStore, Operation, Problem, Reply, Scope, StoredResponse};
use tower::ServiceExt as _;

use figures::{Spread, rate, take_turns};

const BODY: [u8; 200] = [b'x'; 200];

fn main() {
    figures::run("route", Plan { rounds: 21, requests: 20_000 }, Plan { rounds: 1, requests: 64 }, measure);
}

/// The size of the measurement.
struct Plan {
    rounds: usize,
    /// For each way in each round.
    requests: usize,
}

/// A route, and the number of keys that its requests share.
struct Way {
    name: &'static str,
    route: fn(&Idempotency) -> MethodRouter,
    keys: u64,
}

const WAYS: [Way; 6] = [
    Way { name: "bare", route: |_| post(charge), keys: u64::MAX },
    Way { name: "at_most_once", route: |idem| post(idem.at_most_once(charge)), keys: u64::MAX },
    Way { name: "repeatable", route: |idem| post(idem.repeatable(charge)), keys: u64::MAX },
    Way {
        name: "resumable",
        route: |idem| post(idem.clone().never_finished().resumable(complete)),
        keys: u64::MAX,
    },
    Way { name: "a layer", route: |idem| post(charge).layer(idem.layer()), keys: u64::MAX },
    Way { name: "a replay", route: |idem| post(idem.at_most_once(charge)), keys: 1 },
];

async fn charge(order: String) -> (StatusCode, String) {
    (StatusCode::CREATED, order)
}

async fn complete(op: Operation, order: String) -> Result<Reply, Problem> {
    Ok(op.complete(StoredResponse::new(201, order)?).await?.into())
}

async fn measure(plan: Plan) {
    neighbours::measure(plan.rounds.min(7), plan.requests / 40).await;
    if std::env::args().any(|argument| argument == "neighbours") {
        return;
    }
    println!(
        "\nmicroseconds a request adds to the bare route: median and quartiles of {} rounds",
        plan.rounds
    );
    for in_flight in [1, 64] {
        let rates = take_turns(plan.rounds, &WAYS, async |way| {
            let idem = Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new("the bench").ok());
            let app = Router::new().route("/", (way.route)(&idem));
            let (count, keys) = (Arc::new(AtomicU64::new(0)), way.keys);
            let send = move || {
                let (app, key) = (app.clone(), count.fetch_add(1, Ordering::Relaxed) % keys);
                async move {
                    let request =
                        Request::post("/").header("idempotency-key", key).body(Body::from(&BODY[..]));
                    let answer = app.oneshot(request.expect("a request")).await.expect("an answer");
                    assert_eq!(answer.status(), 201);
                    assert_eq!(to_bytes(answer.into_body(), BODY.len()).await.expect("a body"), BODY[..]);
                }
            };
            rate(plan.requests, in_flight, send).await
        });
        let [bare, wrapped @ ..] = rates.await.map(|rates| rates.iter().map(|rate| 1e6 / rate).collect());
        println!(
            "\n  {in_flight} in flight; the bare route takes {:.1}",
            Spread::of(Vec::clone(&bare)).median
        );
        for (way, times) in WAYS[1..].iter().zip(&wrapped) {
            let added = Spread::of(times.iter().zip(&bare).map(|(time, bare)| time - bare).collect());
            println!("  {:<16} {:>6.1}   ({:.1} to {:.1})", way.name, added.median, added.low, added.high);
        }
    }
}
