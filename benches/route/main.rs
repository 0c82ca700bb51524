//! The time that idem adds to a route of axum or actix-web: `cargo bench -p idem-benches --bench route`.
//!
//! The same handler answers the same requests in the same run, without and with idem. Keys are in memory, and no socket is used.
//! The printed figure is the difference: the additional time for each request.

#![expect(clippy::expect_used, reason = "a bench that cannot measure ends with the reason")]
#![expect(clippy::print_stdout, reason = "it prints its figures")]

mod actix;
mod charge;
mod neighbours;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use axum::{
    Router,
    body::{Body, Bytes, to_bytes},
    http::{Request, StatusCode},
    routing::{MethodRouter, post},
};
use idem::{Engine, Idempotency, MemoryStore, Operation, Problem, Reply, Scope, StoredResponse};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tower::ServiceExt as _;

use figures::{Spread, rate, take_turns};

const JSON: (&str, &str) = ("content-type", "application/json");
/// The items of an order, which make a body of about 200 bytes and one of ten times that.
const ITEMS: [usize; 2] = [5, 50];

fn main() {
    figures::run("route", Plan { rounds: 21, requests: 10_000 }, Plan { rounds: 1, requests: 64 }, measure);
}

/// The size of the measurement.
struct Plan {
    rounds: usize,
    /// For each way in each round.
    requests: usize,
}

/// A route, and the number of keys that its requests share.
struct Way<R> {
    name: &'static str,
    route: R,
    keys: u64,
}

/// The extension of each request, as a middleware would have added it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Member(u64);

type Routing = fn(&Idempotency) -> MethodRouter;

const WAYS: [Way<Routing>; 6] = [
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
    let is_asked = |table: &str| std::env::args().any(|argument| argument == table);
    if is_asked("charge") {
        return charge::measure(&plan).await;
    }
    neighbours::measure(plan.rounds.min(7), plan.requests / 20).await;
    if is_asked("neighbours") {
        return;
    }
    println!(
        "\nmicroseconds a request adds to the bare route: median and quartiles of {} rounds",
        plan.rounds
    );
    for items in ITEMS {
        let item = |number| json!({ "sku": format!("book-{number:04}"), "cents": 1250, "n": 1 });
        let body = Bytes::from(json!({ "items": (0..items).map(item).collect::<Vec<_>>() }).to_string());
        for in_flight in [1, 64] {
            let measure = async |way: &_| on_axum(way, body.clone(), plan.requests, in_flight).await;
            let rates = take_turns(plan.rounds, &WAYS, measure).await;
            print(&format!("axum, {} bytes, {in_flight} in flight", body.len()), &WAYS, &rates);
        }
        let requests = u32::try_from(plan.requests).expect("a small number");
        let measure = async |way: &_| actix::rate(way, body.clone(), requests).await;
        let rates = take_turns(plan.rounds, &actix::WAYS, measure).await;
        print(&format!("actix-web, {} bytes, 1 in flight", body.len()), &actix::WAYS, &rates);
    }
    charge::measure(&plan).await;
}

/// Requests per second.
async fn on_axum(
    way: &Way<fn(&Idempotency) -> MethodRouter>,
    body: Bytes,
    requests: usize,
    in_flight: usize,
) -> f64 {
    let idem = Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new("the bench").ok());
    let app = Router::new().route("/", (way.route)(&idem));
    let (count, keys) = (Arc::new(AtomicU64::new(0)), way.keys);
    let send = move || {
        let (app, body, key) = (app.clone(), body.clone(), count.fetch_add(1, Ordering::Relaxed) % keys);
        async move {
            let request = Request::post("/").header("idempotency-key", key).header(JSON.0, JSON.1);
            let request = request.extension(Member(7)).body(Body::from(body.clone())).expect("a request");
            let answer = app.oneshot(request).await.expect("an answer");
            assert_eq!(answer.status(), 201);
            assert_eq!(to_bytes(answer.into_body(), body.len()).await.expect("a body"), body);
        }
    };
    rate(requests, in_flight, send).await
}

/// The first way is the baseline.
fn print<R>(title: &str, ways: &[Way<R>], rates: &[Vec<f64>]) {
    let micros = |rates: &Vec<f64>| rates.iter().map(|rate| 1e6 / rate).collect::<Vec<_>>();
    let bare = micros(rates.first().expect("the baseline"));
    println!("\n  {title}; the baseline takes {:.1}", Spread::of(bare.clone()).median);
    for (way, rates) in ways.iter().zip(rates).skip(1) {
        let added = Spread::of(micros(rates).iter().zip(&bare).map(|(time, bare)| time - bare).collect());
        println!("  {:<16} {:>6.1}   ({:.1} to {:.1})", way.name, added.median, added.low, added.high);
    }
}
