//! Tests of uploads that end early, at a place where the part is a valid request.

use std::{convert::Infallible, time::Duration};

use axum::{
    Router,
    body::{Body, to_bytes},
    extract::Request,
    http::Version,
    middleware::{Next, from_fn, map_request},
};
use futures_util::{StreamExt as _, stream};
use h2::Reason;
use http_body_util::BodyExt as _;
use idem_conformance::Call;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::mpsc,
    task::JoinSet,
};
use tower_http::timeout::RequestBodyTimeoutLayer;

use crate::{
    bench::{Bench, charges, keyed, send},
    connection::{Server, in_time, with_key},
};

fn echo(bench: &Bench) -> Router {
    charges(bench.idem().at_most_once(async |body: String| body))
}

/// Resets an upload after `amount=10`, and returns the answer to the whole request.
async fn after_a_reset(app: Router, has_length: bool, reason: Reason) -> String {
    let (requests, mut arrived) = mpsc::unbounded_channel();
    let app = app.layer(from_fn(move |request: Request, next: Next| {
        // The channel reports each frame, and closes when the server is done with the request.
        let (frames, seen) = mpsc::unbounded_channel();
        requests.send(seen).expect("the test listens");
        let alive = frames.clone();
        let request =
            request.map(|body| Body::new(body.inspect_frame(move |_| frames.send(()).unwrap_or(()))));
        async move {
            let _alive = alive;
            next.run(request).await
        }
    }));
    let server = Server::start(Version::HTTP_2, app).await;
    let (mut client, connection) = h2::client::handshake(server.connect().await).await.expect("open");
    let mut task = JoinSet::new();
    task.spawn(connection);
    let head = || if has_length { with_key("k").header("content-length", 11) } else { with_key("k") };
    let (_answer, mut upload) = client.send_request(head().body(()).expect("valid"), false).expect("sent");
    upload.send_data("amount=10".into(), false).expect("sent");
    let mut seen = in_time(arrived.recv()).await.expect("a request");
    in_time(seen.recv()).await.expect("a frame");
    upload.send_reset(reason);
    while in_time(seen.recv()).await.is_some() {}
    let whole = Body::from_stream(stream::iter(["amount=10", "00"].map(Ok::<_, Infallible>)));
    server.send(head(), whole).await.text().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_http2_upload_never_runs() {
    let layers: [fn(Router) -> Router; 3] = [
        |app| app,
        // It hides the length and the end of the stream.
        |app| app.layer(RequestBodyTimeoutLayer::new(Duration::from_mins(1))),
        // As a check of a signature does, it reads the body first.
        |app| {
            app.layer(map_request(async |request: Request| {
                let (parts, body) = request.into_parts();
                let body = to_bytes(body, 99).await.map_err(|_| "broken")?;
                Ok::<_, &str>(Request::from_parts(parts, Body::from(body)))
            }))
        },
    ];
    for (nth, layer) in layers.iter().enumerate() {
        for has_length in [true, false] {
            for reason in [Reason::NO_ERROR, Reason::CANCEL] {
                let answer = after_a_reset(layer(echo(&Bench::new())), has_length, reason).await;
                assert_eq!(answer, "amount=1000", "layer {nth}, length {has_length}, {reason:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_length_protects_a_request_that_a_layer_has_moved_into_another_task() {
    #[expect(clippy::disallowed_methods, reason = "the server must not be able to drop it")]
    let detach = from_fn(async |request: Request, next: Next| {
        tokio::spawn(next.run(request)).await.expect("no panic")
    });
    let hidden = echo(&Bench::new()).layer(RequestBodyTimeoutLayer::new(Duration::from_mins(1)));
    for app in [echo(&Bench::new()), hidden] {
        assert_eq!(after_a_reset(app.layer(detach.clone()), true, Reason::NO_ERROR).await, "amount=1000");
    }
}

#[tokio::test]
async fn a_layer_may_shorten_a_body_and_leave_its_header() {
    let shorten = map_request(async |request: Request| request.map(|_| Body::from("short")));
    let server = Server::start(Version::HTTP_2, echo(&Bench::new()).layer(shorten)).await;
    assert_eq!(server.send(with_key("k"), "a longer body").await.text(), "short");
}

#[tokio::test]
async fn a_closed_http1_upload_never_runs() {
    for rest in
        ["Content-Length: 11\r\n\r\namount=10", "Transfer-Encoding: chunked\r\n\r\n9\r\namount=10\r\n"]
    {
        let server = Server::start(Version::HTTP_11, echo(&Bench::new())).await;
        let mut stream = server.connect().await;
        let request = format!("POST /charges HTTP/1.1\r\nHost: x\r\nIdempotency-Key: k\r\n{rest}");
        stream.write_all(request.as_bytes()).await.expect("sent");
        stream.shutdown().await.expect("closed");
        let _reset_or_end = in_time(stream.read_to_end(&mut Vec::new())).await;
        assert_eq!(server.send(with_key("k"), "amount=1000").await.text(), "amount=1000");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_upload_ends_and_frees_its_bytes() {
    let bench = Bench::new();
    let app = bench.app(bench.idem().max_buffered(18), |_| "ran");
    let silent = stream::iter([Ok::<_, Infallible>("amount=10")]).chain(stream::pending());
    let got = send(&app, keyed("k").map(|_| Body::from_stream(silent))).await;
    assert_eq!((got.problem().as_str(), bench.store.seen(Call::Claim)), ("incomplete-body", 0));
    assert_eq!(send(&app, keyed("k")).await.text(), "ran");
}
