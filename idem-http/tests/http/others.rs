//! Tests of layers from other crates, around a wrapped handler and inside an idempotency layer.

use std::{convert::Infallible, time::Duration};

use axum::{
    BoxError, Json, Router,
    body::Body,
    error_handling::HandleErrorLayer,
    http::{Method, Request, StatusCode, header},
    routing::post,
};
use bytes::Bytes;
use idem_conformance::Call;
use idem_core::{Operation, admin::Admin as _};
use idem_http::{EXPOSED_HEADERS, IDEMPOTENCY_KEY};
use serde_json::Value;
use tower::ServiceBuilder;
use tower_http::{
    catch_panic::CatchPanicLayer, compression::CompressionLayer, cors::CorsLayer,
    decompression::RequestDecompressionLayer, timeout::TimeoutLayer,
};

use crate::bench::{Bench, charge, keyed, send, status, work_for};

const SECOND: Duration = Duration::from_secs(1);

fn with_body(key: &str, body: impl Into<Body>) -> Request<Body> {
    charge().header("idempotency-key", key).body(body.into()).expect("a request")
}

#[tokio::test(start_paused = true)]
async fn a_timeout_around_the_handler_answers_its_client_while_the_work_goes_on() {
    for code in [408, 504] {
        let bench = Bench::new();
        let counting = bench.clone();
        let slow = async move || {
            counting.run();
            work_for(8 * SECOND).await;
            (status(201), "charged")
        };
        let route = post(bench.idem().at_most_once(slow));
        let app = Router::new()
            .route("/charges", route.layer(TimeoutLayer::with_status_code(status(code), 5 * SECOND)));
        let late = send(&app, keyed("k")).await;
        assert_eq!((late.status, late.marker()), (code, None));
        let retry = send(&app, keyed("k")).await;
        assert_eq!((retry.status, retry.text(), retry.marker()), (201, "charged", Some("true")));
        assert_eq!(bench.runs(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timeout_inside_the_layer_leaves_the_charge_in_doubt() {
    for code in [408, 504] {
        let bench = Bench::new();
        let slow = post(async || work_for(8 * SECOND).await);
        let limited = slow.layer::<_, Infallible>(TimeoutLayer::with_status_code(status(code), 5 * SECOND));
        let app = Router::new().route("/charges", limited.layer(bench.idem().layer()));
        assert_eq!(send(&app, keyed("k")).await.status, code);
        assert_eq!(send(&app, keyed("k")).await.problem(), "in-doubt");
        let stuck = bench.store.stuck(9).await.expect("listed");
        assert!(stuck.len() == 1 && stuck[0].in_doubt, "an operator finds it: {stuck:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_shed_leaves_its_key_free() {
    let bench = Bench::new();
    let route = post(bench.idem().at_most_once(async || "charged"));
    let overloaded = HandleErrorLayer::new(async |_: BoxError| StatusCode::SERVICE_UNAVAILABLE);
    let limits = ServiceBuilder::new().layer(overloaded).load_shed().concurrency_limit(1);
    let app = Router::new().route("/charges", route.layer(limits)).with_state(());
    let mut held = bench.store.hold(Call::Complete);
    let (first, shed) = tokio::join!(send(&app, keyed("first")), async {
        held.arrived().await;
        let shed = send(&app, keyed("k")).await;
        held.release();
        shed
    });
    assert_eq!((first.status, shed.status, shed.marker()), (200, 503, None));
    assert_eq!(send(&app, with_body("k", "another body")).await.text(), "charged");
}

#[tokio::test(start_paused = true)]
async fn a_request_over_the_rate_limit_leaves_its_key_free() {
    let bench = Bench::new();
    let route = post(bench.idem().at_most_once(async || "charged"));
    let too_many = HandleErrorLayer::new(async |_: BoxError| StatusCode::TOO_MANY_REQUESTS);
    let limits = ServiceBuilder::new().layer(too_many).buffer(8).load_shed().rate_limit(1, SECOND);
    let app = Router::new().route("/charges", route.layer(limits)).with_state(());
    assert_eq!(send(&app, keyed("first")).await.status, 200);
    let refused = send(&app, keyed("k")).await;
    assert_eq!((refused.status, refused.marker()), (429, None));
    work_for(SECOND).await;
    assert_eq!(send(&app, with_body("k", "another body")).await.text(), "charged");
}

const TEXT: &str = "a text that is long enough to be worth the work of a compression layer";

fn accepting(encoding: &str) -> Request<Body> {
    let request = charge().header("idempotency-key", "k").header(header::ACCEPT_ENCODING, encoding);
    request.body(TEXT.into()).expect("a request")
}

/// Returns the text in the encoding of a compression layer.
async fn gzipped() -> Bytes {
    let app = Router::new().route("/charges", post(async || TEXT)).layer(CompressionLayer::new());
    send(&app, accepting("gzip")).await.body
}

#[tokio::test(start_paused = true)]
async fn compression_around_the_handler_encodes_each_retry_as_it_asks() {
    let bench = Bench::new();
    let app = bench.app(bench.idem(), |_| TEXT).layer(CompressionLayer::new());
    let (plain, gzipped) = (Bytes::from(TEXT), gzipped().await);
    assert_ne!(plain, gzipped);
    for (encoding, body, marker) in
        [("gzip", &gzipped, "false"), ("identity", &plain, "true"), ("gzip", &gzipped, "true")]
    {
        let got = send(&app, accepting(encoding)).await;
        assert_eq!((&got.body, got.marker()), (body, Some(marker)), "{encoding}");
        assert_eq!(got.header("content-encoding"), (encoding == "gzip").then_some("gzip"));
    }
}

#[tokio::test(start_paused = true)]
async fn decompression_around_the_handler_makes_an_encoded_retry_the_same_request() {
    let bench = Bench::new();
    let encoded = async || {
        let request = charge().header("idempotency-key", "k").header(header::CONTENT_ENCODING, "gzip");
        request.body(gzipped().await.into()).expect("a request")
    };
    let echo = post(bench.idem().at_most_once(async |text: String| text));
    let bare = Router::new().route("/charges", echo.clone());
    let app = Router::new().route("/charges", echo.layer(RequestDecompressionLayer::new()));
    assert_eq!(send(&app, with_body("k", TEXT)).await.text(), TEXT);
    let retry = send(&app, encoded().await).await;
    assert_eq!((retry.text(), retry.marker()), (TEXT, Some("true")));
    assert_eq!(
        send(&bare, encoded().await).await.problem(),
        "mismatch",
        "without the layer, the encoded retry is refused and not replayed"
    );
}

#[tokio::test(start_paused = true)]
async fn cors_around_the_handler_shows_answers_replays_and_rejections_to_scripts() {
    let bench = Bench::new();
    let idem = bench.idem();
    let origin = header::HeaderValue::from_static("https://shop.example");
    let cors = CorsLayer::new().allow_origin(origin.clone()).allow_headers([IDEMPOTENCY_KEY]);
    let cors = cors.expose_headers(EXPOSED_HEADERS);
    let app = bench.app(idem.required(), |_| "charged").layer(cors);
    let from = |mut request: Request<Body>| {
        request.headers_mut().insert(header::ORIGIN, origin.clone());
        request
    };
    let preflight =
        charge().method(Method::OPTIONS).header("access-control-request-headers", "idempotency-key");
    let allowed = send(&app, from(preflight.body(Body::empty()).expect("a request"))).await;
    assert_eq!(
        (allowed.status, allowed.header("access-control-allow-headers")),
        (200, Some("idempotency-key"))
    );
    assert_eq!(bench.store.seen(Call::Claim), 0, "a preflight request needs no key");
    for (request, status, marker) in [
        (keyed("k"), 200, Some("false")),
        (keyed("k"), 200, Some("true")),
        (with_body("k", "another body"), 422, None),
        (keyed("\""), 400, None),
        (charge().body(Body::empty()).expect("a request"), 400, None),
    ] {
        let got = send(&app, from(request)).await;
        assert_eq!((got.status, got.marker()), (status, marker));
        assert_eq!(got.header("access-control-expose-headers"), Some("idempotent-replayed,retry-after"));
        let origins: Vec<_> = got.headers.get_all("access-control-allow-origin").iter().collect();
        assert_eq!(origins, ["https://shop.example"]);
    }
}

#[tokio::test(start_paused = true)]
async fn catching_panics_around_the_handler_is_for_requests_without_a_key() {
    let bench = Bench::new();
    let app = bench.app(bench.idem(), |_| -> &'static str { panic!("planned by the test") });
    let app = app.layer(CatchPanicLayer::new());
    assert_eq!(send(&app, charge().body(Body::empty()).expect("a request")).await.status, 500);
    assert_eq!(send(&app, keyed("k")).await.problem(), "outcome-unknown");
    assert_eq!(send(&app, keyed("k")).await.problem(), "in-doubt", "at once");
}

#[tokio::test(start_paused = true)]
async fn a_corrected_body_is_taken_under_the_key_of_the_malformed_one() {
    let bench = Bench::new();
    let once = post(bench.idem().at_most_once(async |Json(order): Json<Value>| order.to_string()));
    let resumable =
        post(bench.idem().resumable(async |_: Operation, Json(order): Json<Value>| order.to_string()));
    for (key, route) in [("once", once), ("resumable", resumable)] {
        let app = Router::new().route("/charges", route);
        for (body, status, marker) in [
            ("{\"amount\":", 400, None),
            ("{\"amount\":5}", 200, Some("false")),
            ("{\"amount\":5}", 200, Some("true")),
        ] {
            let mut request = with_body(key, body);
            request
                .headers_mut()
                .insert(header::CONTENT_TYPE, header::HeaderValue::from_static("application/json"));
            let got = send(&app, request).await;
            assert_eq!((got.status, got.marker()), (status, marker), "{key}: {body}");
        }
    }
}
