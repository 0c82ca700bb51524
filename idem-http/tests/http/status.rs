//! Asking for a key and cancelling it, with axum and with actix-web.

use std::time::Duration;

use actix_web::{HttpResponse, web};
use axum::{
    Router,
    http::{Version, request::Builder},
    routing::{any, post},
};
use bytes::Bytes;
use idem_core::{Scope, admin::Admin as _};
use serde_json::{Value, json};

use crate::{
    bench::{Bench, Got, keyed, send},
    connection::{Server, unkeyed, with_key},
};

/// The charge answers with its body, and fails without one.
async fn servers(is_actix: bool, bench: &Bench) -> [Server; 3] {
    let (axum, actix, bench) = (bench.idem(), bench.actix(), bench.clone());
    let status = move |body: &Bytes| if bench.run() > 0 && body.is_empty() { 500 } else { 201 };
    if is_actix {
        let charge = actix.at_most_once(move |body: Bytes| {
            let mut answer = HttpResponse::build(status(&body).try_into().expect("a status"));
            async move { answer.content_type("application/octet-stream").body(body) }
        });
        let (status, cancel) = (actix.clone(), actix);
        return [
            Server::actix(move || web::to(charge.clone())),
            Server::actix(move || web::to(status.status())),
            Server::actix(move || web::to(cancel.cancel())),
        ];
    }
    let charge =
        axum.at_most_once(move |body: Bytes| async move { (crate::bench::status(status(&body)), body) });
    let start = |route| Server::start(Version::HTTP_11, Router::new().route("/charges", route));
    [start(any(charge)).await, start(any(axum.status())).await, start(any(axum.cancel())).await]
}

fn document(got: &Got) -> Value {
    assert_eq!((got.header("cache-control"), got.marker()), (Some("no-store"), None));
    serde_json::from_str(got.text()).expect("JSON")
}

async fn state(server: &Server, request: Builder) -> (u16, String) {
    let got = server.send(request, "").await;
    (got.status, document(&got)["state"].as_str().expect("a state").to_owned())
}

#[tokio::test]
async fn a_client_asks_for_its_key_and_cancels_it() {
    for is_actix in [false, true] {
        let bench = Bench::new();
        let [charge, status, cancel] = &servers(is_actix, &bench).await;
        assert_eq!(state(status, with_key("a")).await, (200, "unknown".into()));
        assert_eq!(bench.record("a").await, None);
        for (key, body) in [("a", &b"a book"[..]), ("binary", &[0xff, 0]), ("failed", b"")] {
            charge.send(with_key(key), body).await;
        }
        let headers = json!([["content-type", "application/octet-stream"]]);
        for (key, member, body) in [("\"a\"", "body", "a book"), ("binary", "body_base64", "/wA=")] {
            let response = json!({ "status": 201, "headers": headers, member: body });
            let expected = json!({ "type": "urn:idem:key-status", "state": "done", "response": response });
            assert_eq!(document(&status.send(with_key(key), "").await), expected);
        }
        assert_eq!(state(status, with_key("a").header("neighbour", "1")).await, (200, "unknown".into()));
        assert_eq!(state(cancel, with_key("a")).await, (409, "done".into()));
        assert_eq!(state(cancel, with_key("failed")).await, (409, "in_doubt".into()));

        for server in [cancel, cancel, status] {
            assert_eq!(state(server, with_key("b")).await, (200, "cancelled".into()));
        }
        let late = charge.send(with_key("b"), "a pen").await;
        assert_eq!((late.status, late.problem(), late.marker()), (410, "cancelled".into(), Some("true")));
        assert_eq!(charge.send(with_key("b").header("neighbour", "1"), "a pen").await.status, 201);

        bench.store.drop_answers(Duration::ZERO, 1000).await.unwrap();
        bench.store.erase_scope(&Scope::new("acme").unwrap(), false).await.unwrap();
        let late = charge.send(with_key("a"), "a book").await;
        assert_eq!((late.status, late.problem(), late.marker()), (409, "expired".into(), None));
        assert_eq!((late.header("stripe-should-retry"), late.header("retry-after")), (Some("false"), None));
        assert_eq!(state(cancel, with_key("a")).await, (409, "expired".into()));
        assert_eq!(bench.runs(), 4);

        for server in [status, cancel] {
            assert_eq!(server.send(unkeyed().uri("/charges?key=c"), "").await.problem(), "missing-key");
            assert_eq!(server.send(with_key("undefined"), "").await.problem(), "malformed-key");
        }
    }
}

#[tokio::test]
async fn a_layer_around_the_question_does_not_use_up_the_key() {
    let bench = Bench::new();
    let app = Router::new().route("/charges", post(bench.idem().cancel())).route_layer(bench.idem().layer());
    assert_eq!(send(&app, keyed("a")).await.problem(), "not-done");
    assert_eq!(send(&bench.app(bench.idem(), |_| "charged"), keyed("a")).await.status, 200);
}

#[tokio::test]
async fn a_key_that_only_a_retry_continues_says_so() {
    let idem = Bench::new().idem();
    let notify = idem.resumable(async |mut op: idem_core::Operation, body: Bytes| {
        let call =
            async |_| if body.is_empty() { Err(std::io::Error::other("timed out").into()) } else { Ok(()) };
        op.effect("notify", idem_core::Effect::repeatable(), call).await?;
        Err::<(), _>(idem_http::Problem::from_error("the order could not be written"))
    });
    let start = |route| Server::start(Version::HTTP_11, Router::new().route("/charges", route));
    let (notify, status) = (start(any(notify)).await, start(any(idem.status())).await);
    // With a result, the operation stays in progress.
    for (key, body, needs_retry) in [("a", "", json!(true)), ("b", "works", Value::Null)] {
        assert!(notify.send(with_key(key), body).await.status >= 500);
        let document = document(&status.send(with_key(key), "").await);
        assert_eq!((&document["state"], &document["needs_retry"]), (&json!("running"), &needs_retry));
    }
}
