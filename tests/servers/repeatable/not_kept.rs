//! A success that is sent and not kept.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    body::Body,
    http::{Request, StatusCode},
    response::Redirect,
    routing::{get, post},
};
use futures_util::stream;
use idem::{
    KeyStore as _,
    prelude::*,
    testing::{Harness as _, SqliteHarness, Trial, crash_test},
};
use idem_console::__command::Query;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::time::Instant;
use tower::ServiceExt as _;

use crate::{
    keys::{DAY, Keys, LEASE, on_each_store},
    mishaps::crash_after,
    server::{FRONTS, Server, Wrapper, long_lease},
};

on_each_store! {
    its_key_stays_bound_but_no_operator_has_to_look_at_it
    its_retry_runs_under_a_claim
    a_record_that_has_ended_as_not_kept_never_runs_again
}

async fn its_key_stays_bound_but_no_operator_has_to_look_at_it(keys: Keys) {
    for front in FRONTS {
        let Server { client, .. } = &Server::repeatable(&keys, front);
        for run in ["303 run 1", "303 run 2"] {
            assert_eq!(client.pay("ended", "303").await, run);
        }
        // The process dies between the recovery point and the release.
        let writes = if keys.store.takes_start_records() { 2 } else { 3 };
        assert!(crash_after(&keys, front, "crashed", "303", writes).await);
        assert_eq!(keys.work().await.settled, 1);
        for key in ["ended", "crashed"] {
            assert_eq!(client.pay_more(key).await, "422 mismatch");
            assert_eq!(client.cancel(key).await, "409 needs_retry");
            let record = keys.record(front, key).await.unwrap();
            assert_eq!(record.point.unwrap().name(), "idem:answered", "{front:?} {key}");
            let Some(desk) = &keys.desk else { continue };
            let case = desk.find_one(&record.operation.to_string()).await.unwrap();
            assert_eq!(case.words(), "answered, not kept");
            let mut query = Query::default();
            "needs_retry".clone_into(&mut query.state);
            assert_eq!(desk.list(&query, 9, LEASE).await.unwrap().0.len(), 0);
        }
        assert_eq!(keys.waiting().await, 0);
        keys.elapse(31 * DAY).await;
        keys.work().await;
        assert_eq!([keys.record(front, "ended").await, keys.record(front, "crashed").await], [None, None]);
    }
}

async fn its_retry_runs_under_a_claim(keys: Keys) {
    for front in FRONTS {
        let settings = |idem| long_lease(idem).wait(Duration::ZERO);
        let Server { client, till, .. } =
            &Server::start(Arc::clone(&keys.store), front, Wrapper::Repeatable, settings);
        let first = client.payment("k", "large 201").send().await.unwrap();
        assert_eq!(first.headers()["idempotent-replayed"], "false", "idem's client needs this proof");
        let retry = tokio::spawn(client.pay("k", "hold 201"));
        till.holds().await;
        assert_eq!(client.pay("k", "201").await, "409 in-progress", "{front:?}");
        till.release();
        assert_eq!([retry.await.unwrap(), client.pay("k", "500").await], ["201 run 2"; 2]);
    }
}

async fn a_record_that_has_ended_as_not_kept_never_runs_again(keys: Keys) {
    for front in FRONTS {
        let before = Server::start(Arc::clone(&keys.store), front, Wrapper::AtMostOnce, long_lease);
        assert_eq!(before.client.pay("k", "large 201").await, "201 ");
        let Server { client, till, .. } = &Server::repeatable(&keys, front);
        assert_eq!((client.pay("k", "201").await.as_str(), till.runs()), ("409 response-not-kept", 0));
    }
}

fn wrapper(engine: Engine) -> Idempotency {
    Idempotency::new(engine, |_| Scope::new("ann").ok())
}

fn request(path: &str, key: &str) -> Request<String> {
    Request::post(path).header("idempotency-key", key).body(String::new()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_passed_on_at_once() {
    let silent = async || Body::from_stream(stream::pending::<std::io::Result<String>>());
    let router =
        Router::new().route("/pay", post(wrapper(Engine::new(MemoryStore::new())).repeatable(silent)));
    let began = Instant::now();
    assert_eq!(router.oneshot(request("/pay", "k")).await.unwrap().status(), 200);
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test]
async fn each_is_counted_by_its_route_and_not_as_a_failure() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let layer = wrapper(Engine::new(MemoryStore::new())).layer().repeatable();
    let form = || post(async || Redirect::to("/"));
    let router = Router::new().route("/a", form()).route("/b", form()).route_layer(layer);
    for path in ["/a", "/a", "/b"] {
        assert_eq!(router.clone().oneshot(request(path, path)).await.unwrap().status(), 303);
    }
    let mut counts = Vec::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        if let ("idem_not_kept_total" | "idem_ends_total", DebugValue::Counter(count)) =
            (key.key().name(), value)
        {
            let labels: Vec<_> = key.key().labels().map(metrics::Label::value).collect();
            counts.push(format!("{} {count}", labels.join(" ")));
        }
    }
    counts.sort();
    assert_eq!(counts, ["POST /a redirect 2", "POST /b redirect 1", "not_kept 3"]);
}

#[tokio::test]
async fn a_redirect_of_htmx_is_not_replayed() {
    for name in ["hx-redirect", "hx-location"] {
        let layer = wrapper(Engine::new(MemoryStore::new())).layer().repeatable();
        let form = post(async move || (StatusCode::NO_CONTENT, [(name, "/confirm")]));
        let router = Router::new().route("/a", form).route_layer(layer);
        for _ in 0..2 {
            let response = router.clone().oneshot(request("/a", "k")).await.unwrap();
            assert_eq!(response.headers()["idempotent-replayed"], "false", "{name}");
            assert_eq!(response.headers()[name], "/confirm");
        }
    }
}

async fn crash_test_of_a_form(provider_key: fn() -> String) {
    let pay = async |trial: &Trial<SqliteHarness>| {
        let bank = trial.provider("bank");
        let its_bank = bank.clone();
        let form = async move || {
            its_bank.call(&provider_key(), "900").await?;
            Ok::<_, Problem>(Redirect::to("/thanks"))
        };
        let router = Router::new().route("/pay", post(wrapper(trial.engine()).repeatable(form)));
        assert_eq!(trial.send(&router, &request("/pay", "k")).await.status(), 303);
        assert_eq!(bank.ledger().len(), 1);
        Ok::<_, BoxError>(())
    };
    assert!(crash_test(SqliteHarness::start().await, pay).await > 0);
}

#[tokio::test]
async fn a_safe_handler_that_redirects_passes_the_crash_test() {
    crash_test_of_a_form(|| "payment-7".to_owned()).await;
}

#[tokio::test]
#[should_panic(expected = "left: 2")]
async fn an_unsafe_one_fails_it() {
    crash_test_of_a_form(|| fastrand::u64(..).to_string()).await;
}

#[tokio::test]
async fn each_of_idems_errors_has_a_message() {
    let idem = wrapper(Engine::new(MemoryStore::new())).required();
    let router = Router::new().route("/pay", post(idem.repeatable(async || "paid")));
    let router = router.route("/cancel", get(idem.status()).post(idem.cancel()));
    router.clone().oneshot(request("/cancel", "k")).await.unwrap();
    for (key, status) in [("k", 410), ("", 400)] {
        let response = router.clone().oneshot(request("/pay", key)).await.unwrap();
        assert_eq!(response.status(), status);
        let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
        let problem: serde_json::Value = serde_json::from_slice(&body).unwrap();
        assert!(
            problem["message"].is_string() && problem["message"] == problem["error"]["message"],
            "{problem}"
        );
    }
}
