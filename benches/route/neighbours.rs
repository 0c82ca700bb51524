//! The latency of a quiet account while another one floods the engine with calls that hang.

use std::time::Duration;

use axum::{Router, body::Body, http::Request, routing::post};
use figures::{Spread, take_turns};
use idem::{Engine, Idempotency, MemoryStore, Scope};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};
use tower::ServiceExt as _;

const PLACES: usize = 32;
/// More than the places and the queue of their scope. Each hangs up when its next request is due.
const FLOODERS: u32 = 100;
/// Requests of the flood in a second.
const RATES: [u32; 3] = [0, 100, 1000];
const WORK: Duration = Duration::from_millis(2);

pub(crate) async fn measure(rounds: usize, requests: usize) {
    let times = take_turns(rounds, &RATES, async |rate| {
        let mut served = round(Some(4), *rate, requests).await;
        assert_eq!(served.len(), requests, "the quiet account is always served");
        served.sort();
        served.get(requests * 99 / 100).expect("a request").as_secs_f64() * 1e3
    });
    let times = times.await;
    println!(
        "\np99 of a quiet account: median and quartiles of {rounds} rounds, all {requests} served in each"
    );
    for (rate, beside) in RATES.iter().zip(&times) {
        let Spread { low, median, high } = Spread::of_ratios(beside, &times[0]);
        let time = Spread::of(beside.clone()).median;
        println!("  flood of {rate:>4}/s  {time:>5.1} ms  ratio {median:.2} ({low:.2} to {high:.2})");
    }
    let few = requests.min(10);
    println!("  without a limit for each scope: {} of {few} served", round(None, 1000, few).await.len());
}

/// Returns the times of the quiet account's requests that were served.
async fn round(per_scope: Option<usize>, rate: u32, requests: usize) -> Vec<Duration> {
    let gap = Duration::from_secs(1) / rate.max(1);
    let hang_up = gap * FLOODERS;
    let engine = Engine::new(MemoryStore::new()).max_running(PLACES);
    let engine = per_scope.into_iter().fold(engine, Engine::max_running_per_scope);
    let idem = Idempotency::new(engine, |parts| Scope::new(parts.uri.path()).ok()).wait(5 * hang_up);
    let (_round, mut ended) = watch::channel(());
    let app = Router::new()
        .route("/quiet", post(idem.at_most_once(|| sleep_until(Instant::now() + WORK))))
        .route("/flood", post(idem.at_most_once(move || async move { ended.changed().await.unwrap_or(()) })));
    let (mut flood, mut start) = (JoinSet::new(), Instant::now());
    for caller in 0..FLOODERS.min(rate) as usize {
        start += gap;
        let (app, mut next) = (app.clone(), start);
        flood.spawn(async move {
            for key in (caller..).step_by(FLOODERS as usize) {
                sleep_until(next).await;
                next += hang_up;
                let _hung_up = timeout(hang_up, is_served(&app, "/flood", key)).await;
            }
        });
    }
    sleep_until(start).await;
    let mut served = Vec::new();
    for key in 0..requests {
        let asked = Instant::now();
        if is_served(&app, "/quiet", key).await {
            served.push(asked.elapsed());
        }
    }
    served
}

async fn is_served(app: &Router, path: &str, key: usize) -> bool {
    let request = Request::post(path).header("idempotency-key", key).body(Body::empty()).expect("a request");
    app.clone().oneshot(request).await.expect("an answer").status().is_success()
}
