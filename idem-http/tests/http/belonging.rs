//! Under default settings, a response is replayed whole, and only to the request that it belongs to.

use std::time::Duration;

use axum::{
    Router,
    body::Body,
    extract::Request,
    routing::{delete, post},
};
use http::{Method, Uri};
use idem_core::{
    Effect, Fault, Fingerprint, Operation, Scope,
    fingerprint::{Comparison, Fingerprints},
    worker::Worker,
};
use idem_http::{Idempotency, Problem};
use serde::{Deserialize, Serialize};
use tower::{Layer as _, ServiceExt as _, service_fn, util::MapRequestLayer};

use crate::bench::{Bench, charge, charges, keyed, send};

fn to(method: Method, path: &str, key: &str) -> Request {
    charge().method(method).uri(path).header("idempotency-key", key).body(Body::empty()).expect("a request")
}

/// What a router of another version than axum 0.8 leaves of the path.
#[derive(Clone)]
struct SentPath(String);

/// Like such a router's `nest("/orders/:id", …)`.
fn nested(mut request: Request) -> Request {
    let sent = SentPath(request.uri().path().to_owned());
    request.extensions_mut().insert(sent);
    *request.uri_mut() = Uri::from_static("/pay");
    request
}

fn with_layer(bench: &Bench, layer: &idem_http::IdempotencyLayer) -> Router {
    let bench = bench.clone();
    let pay = layer.layer(post(async move || bench.run().to_string()));
    let without_router = service_fn(move |mut request: Request| {
        request.extensions_mut().remove::<axum::extract::OriginalUri>();
        pay.clone().oneshot(nested(request))
    });
    Router::new().fallback_service(without_router)
}

#[tokio::test]
async fn a_layer_that_cannot_know_the_whole_path_runs_no_request_with_a_key() {
    let bench = Bench::new();
    let app = with_layer(&bench, &bench.idem().layer());
    assert_eq!(send(&app, to(Method::POST, "/orders/1/pay", "k")).await.problem(), "misconfigured");
    assert_eq!((bench.runs(), bench.state("k").await), (0, "none"));
    assert_eq!(send(&app, charge().body(Body::empty()).expect("a request")).await.status, 200);
}

#[tokio::test]
async fn the_whole_path_tells_two_orders_apart_and_records_of_its_end_still_replay() {
    let bench = Bench::new();
    let of_end = with_layer(&bench, &bench.idem().layer().whole_path(|request| Some(request.uri.path())));
    let layer = bench.idem().layer().whole_path(|request| Some(&request.extensions.get::<SentPath>()?.0));
    let app = with_layer(&bench, &layer);
    let pay = async |app, order, key| send(app, to(Method::POST, &format!("/orders/{order}/pay"), key)).await;

    assert_eq!(pay(&app, 1, "k").await.text(), "1");
    assert_eq!(pay(&app, 2, "k").await.problem(), "mismatch");
    assert!(pay(&app, 1, "k").await.is_replay());
    assert_eq!(pay(&of_end, 1, "old").await.text(), "2");
    assert!(pay(&app, 1, "old").await.is_replay());

    let [new, old] =
        [bench.record("k").await, bench.record("old").await].map(|it| it.expect("a record").fingerprint);
    assert_eq!((new.version(), old.version()), (2, 1));
    assert_eq!(Fingerprints::new(old).compare(new), Comparison::NotComparable, "so an old process gives 503");
}

#[tokio::test]
async fn a_layer_that_rewrites_the_path_inside_a_router_confuses_no_two_orders() {
    let bench = Bench::new();
    let own = bench.clone();
    let pay =
        Router::new().route("/pay", post(bench.idem().at_most_once(async move || own.run().to_string())));
    let normalized = MapRequestLayer::new(|mut request: Request| {
        *request.uri_mut() = request.uri().path().trim_end_matches('/').parse().expect("a path");
        request
    });
    let app = Router::new().nest_service("/orders/{id}", normalized.layer(pay));
    assert_eq!(send(&app, to(Method::POST, "/orders/7/pay/", "k")).await.text(), "1");
    assert_eq!(send(&app, to(Method::POST, "/orders/8/pay/", "k")).await.problem(), "mismatch");
    assert!(send(&app, to(Method::POST, "/orders/7/pay/", "k")).await.is_replay());
}

#[test]
fn the_order_of_a_form_counts_if_a_name_repeats() {
    let form = |pairs: &str| {
        Fingerprint::of("any").content(Some("application/x-www-form-urlencoded"), pairs.as_bytes()).finish()
    };
    assert!(!form("sku=A&sku=B&gift=on").accepts(form("sku=A&gift=on&sku=B").current()));
    assert!(form("sku=A&gift=on").accepts(form("gift=on&sku=A").current()));
}

#[tokio::test]
async fn a_layer_covers_each_unsafe_method_that_has_a_key() {
    let bench = Bench::new();
    let own = bench.clone();
    let app =
        Router::new().fallback(async move || own.run().to_string()).layer(bench.idem().required().layer());
    for (method, runs) in [(Method::DELETE, 1), (Method::PUT, 2), (Method::GET, 4)] {
        for _ in 0..2 {
            assert_eq!(send(&app, to(method.clone(), "/payments/7", method.as_str())).await.status, 200);
        }
        assert_eq!(bench.runs(), runs, "{method}");
    }
    let without_key = charge().method("DELETE").body(Body::empty()).expect("a request");
    assert_eq!(send(&app, without_key).await.status, 200);
}

#[tokio::test]
async fn a_layer_finds_the_key_of_a_put_in_its_body() {
    let bench = Bench::new();
    let (own, idem) = (bench.clone(), bench.idem().required().key_in_body("idempotency_key"));
    let app = Router::new().fallback(async move || own.run().to_string()).layer(idem.layer());
    for (body, runs) in [(r#"{"idempotency_key":"k"}"#, 1), ("{}", 3)] {
        for _ in 0..2 {
            let put = charge().method("PUT").header("content-type", "application/json");
            assert_eq!(send(&app, put.body(body.into()).expect("a request")).await.status, 200);
        }
        assert_eq!(bench.runs(), runs, "{body}");
    }
}

#[tokio::test]
async fn a_cancel_route_inside_the_layer_fails_and_uses_up_no_key() {
    let bench = Bench::new();
    let idem = bench.idem();
    let app = Router::new().route("/keys", delete(idem.cancel())).route("/charges", post(async || "paid"));
    let app = app.layer(idem.layer());
    assert_eq!(send(&app, to(Method::DELETE, "/keys", "k")).await.status, 503);
    assert_eq!(send(&app, keyed("k")).await.text(), "paid");
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Customer(u64);

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Merchant(u64);

#[test]
#[should_panic = "keep the text of each scope"]
fn one_engine_has_one_type_of_account() {
    let engine = Bench::new().engine;
    drop(Idempotency::for_account::<Customer>(engine.clone()));
    drop(idem_http::actix::Idempotency::for_account::<Customer>(engine.clone()));
    drop(Idempotency::for_account::<Merchant>(engine));
}

/// The wiring that the changelog gives for a second type of account.
#[tokio::test]
async fn a_second_type_of_account_is_restored_from_its_scope() {
    let bench = Bench::new();
    drop(Idempotency::for_account::<Merchant>(bench.engine.clone()));
    let idem = Idempotency::recommended(bench.engine.clone(), |request| {
        Scope::new(request.extensions.get::<Customer>()?).ok()
    })
    .restore(|scope, extensions| {
        if let Ok(customer) = serde_json::from_str::<Customer>(scope.as_str()) {
            extensions.insert(customer);
        }
    });
    let own = bench.clone();
    let pay = idem.resumable(async move |mut op: Operation, axum::Extension(Customer(id))| {
        let call = async |_| if own.run() == 1 { Err(Fault::unknown("timed out")) } else { Ok(()) };
        op.effect("charge", Effect::keyed(Duration::from_hours(6)), call).await?;
        Ok::<_, Problem>(format!("paid by {id}"))
    });
    let worker = Worker::new(&bench.store).route("POST /charges", &pay, ());
    let app = charges(pay).layer(axum::Extension(Customer(7)));
    assert_eq!(send(&app, keyed("k")).await.status, 503);
    bench.clock.advance(Worker::GRACE);
    assert_eq!(worker.pass().await.expect("a pass").settled, 1);
    assert_eq!((send(&app, keyed("k")).await.text(), bench.runs()), ("paid by 7", 2));
}

#[tokio::test]
async fn a_replay_has_every_header_but_those_with_names_like_secrets() {
    let replayed = ["operation-location", "x-payment-id", "x-carbon-footprint", "x-author-id", "x-auth-code"];
    let secret = [
        "x-jwt",
        "x-otp",
        "x-totp-seed",
        "x-nonce",
        "x-signature",
        "x-credential",
        "x-token",
        "x-authorization",
        "set-cookie",
    ];
    let bench = Bench::new();
    let idem = bench.idem().keep_header("x-auth-code".parse().expect("a name"));
    let app = bench.app(idem, move |_| (replayed.map(|it| (it, "1")), secret.map(|it| (it, "1")), "paid"));
    for is_replay in [false, true] {
        let got = send(&app, keyed("k")).await;
        assert_eq!(replayed.map(|name| got.header(name).is_some()), [true; 5]);
        assert_eq!(secret.map(|name| got.header(name).is_some()), [!is_replay; 9]);
    }
}

#[tokio::test]
async fn a_replay_lacks_a_sensitive_header_and_the_trace_of_the_first_request() {
    let traces =
        ["x-trace-id", "traceresponse", "x-amzn-trace-id", "x-b3-traceid", "sentry-trace", "server-timing"];
    let mut marked = http::HeaderValue::from_static("1");
    marked.set_sensitive(true);
    let marked = ["x-access-key", "x-voucher"].map(|name| (name, marked.clone()));
    let bench = Bench::new();
    let idem = bench.idem().keep_header("x-voucher".parse().expect("a name"));
    let app = bench.app(idem, move |_| (traces.map(|it| (it, "1")), marked.clone(), "paid"));
    for is_replay in [false, true] {
        let got = send(&app, keyed("k")).await;
        assert_eq!(traces.map(|name| got.header(name).is_some()), [!is_replay; 6]);
        let key = got.headers.get("x-access-key").map(http::HeaderValue::is_sensitive);
        assert_eq!((key, got.header("x-voucher")), ((!is_replay).then_some(true), Some("1")));
    }
}

#[tokio::test(flavor = "local")]
async fn a_replay_of_actix_web_lacks_a_sensitive_header() {
    use actix_web::{App, HttpResponse, http::header::HeaderValue, test, web};
    let idem = idem_http::actix::Idempotency::new(Bench::new().engine, |_| Scope::new("acme").ok());
    let handler = async || {
        let mut marked = HeaderValue::from_static("1");
        marked.set_sensitive(true);
        HttpResponse::Ok().insert_header(("x-access-key", marked)).finish()
    };
    let app = test::init_service(App::new().route("/", web::post().to(idem.at_most_once(handler)))).await;
    for is_replay in [false, true] {
        let request = test::TestRequest::post().insert_header(("idempotency-key", "k"));
        let got = test::call_service(&app, request.to_request()).await;
        let key = got.headers().get("x-access-key").map(HeaderValue::is_sensitive);
        assert_eq!(key, (!is_replay).then_some(true));
    }
}

#[tokio::test]
async fn a_header_does_not_hide_another_key_in_the_body() {
    let bench = Bench::new();
    let app = bench.app(bench.idem().key_in_body("idempotency_key"), |_| "paid");
    let with = |header: &str, body: &'static str| {
        charge()
            .header("idempotency-key", header)
            .header("content-type", "application/json")
            .body(body.into())
    };
    for (header, body, status) in [
        ("of the library", r#"{"idempotency_key":"k"}"#, 400),
        ("k", r#"{"idempotency_key":"k"}"#, 200),
        ("only here", r#"{"order":{"idempotency_key":"nested"}}"#, 200),
    ] {
        assert_eq!(send(&app, with(header, body).expect("a request")).await.status, status, "{header}");
    }
    assert_eq!(bench.runs(), 2);
}
