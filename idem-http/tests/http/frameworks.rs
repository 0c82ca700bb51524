//! The same requests over sockets to axum and to actix-web.

use std::{io, sync::Arc, time::Duration};

use actix_web::{HttpResponse, web};
use axum::{body::Body, http::Version};
use bytes::Bytes;
use futures_util::{Stream, future::join_all, stream};
use idem_core::Policy;
use idem_http::Idempotency;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::Semaphore,
};

use crate::{
    bench::{Bench, charges, work_for},
    connection::{Server, in_time, unkeyed, with_key},
};

const HEADERS: [(&str, &str); 2] = [("location", "/charges/1"), ("set-cookie", "a=b")];

fn limits(idem: Idempotency) -> Idempotency {
    idem.max_request(2000).policy(Policy::default().max_response(1024))
}

/// Answers with the body of the request, in pieces.
async fn echo(bench: Bench, gate: Arc<Semaphore>, body: Bytes) -> impl Stream<Item = io::Result<Bytes>> {
    bench.run();
    drop(gate.acquire().await);
    stream::iter(body.chunks(7).map(|chunk| Ok(Bytes::copy_from_slice(chunk))).collect::<Vec<_>>())
}

async fn serve(is_actix: bool, bench: &Bench, gate: &Arc<Semaphore>) -> Server {
    let (axum, actix) = (limits(bench.idem()), bench.actix().settings(limits));
    let (bench, gate) = (bench.clone(), Arc::clone(gate));
    let echo = move |body| echo(bench.clone(), Arc::clone(&gate), body);
    if !is_actix {
        let handler = move |body: Bytes| async move { (HEADERS, Body::from_stream(echo(body).await)) };
        return Server::start(Version::HTTP_11, charges(axum.at_most_once(handler))).await;
    }
    let handler = actix.at_most_once(move |body: Bytes| {
        let chunks = echo(body);
        async {
            HttpResponse::Ok().insert_header(HEADERS[0]).insert_header(HEADERS[1]).streaming(chunks.await)
        }
    });
    Server::actix(move || web::to(handler.clone()))
}

#[tokio::test]
async fn both_frameworks_give_the_same_answers() {
    let (large, huge) = ("x".repeat(1500), "x".repeat(100_000));
    for is_actix in [false, true] {
        let (bench, gate) = (Bench::new(), Arc::new(Semaphore::new(1)));
        let server = serve(is_actix, &bench, &gate).await;
        // the request, its body, the status, the marker, the problem
        let table = [
            (with_key("a"), "a book and a pen", 200, Some("false"), ""),
            (with_key("\"a\""), "a book and a pen", 200, Some("true"), ""),
            (with_key("a"), "a pen", 422, None, "mismatch"),
            (with_key("a").uri("/charges?x=1"), "a book and a pen", 422, None, "mismatch"),
            (with_key("a").method("PUT"), "a book and a pen", 422, None, "mismatch"),
            (with_key("a").header("neighbour", "1"), "a pen", 200, Some("false"), ""),
            (with_key("empty"), "", 200, Some("false"), ""),
            (with_key("empty"), "", 200, Some("true"), ""),
            (unkeyed(), &huge, 200, None, ""),
            (with_key(""), "", 400, None, "malformed-key"),
            (with_key("é"), "", 400, None, "malformed-key"),
            (with_key("b").header("idempotency-key", "c"), "", 400, None, "malformed-key"),
            (unkeyed().header("x-idempotency-key", "b"), "", 400, None, "malformed-key"),
            (with_key("b").header("early-data", "1"), "", 425, None, "early-data"),
            (with_key("b"), &huge, 413, None, "body-too-large"),
            (with_key("b"), &large, 200, Some("false"), ""),
            (with_key("b"), &large, 409, Some("true"), "response-not-kept"),
        ];
        for (row, (head, body, status, marker, problem)) in table.into_iter().enumerate() {
            let got = server.send(head, body.to_owned()).await;
            assert_eq!(
                (got.status, got.marker(), got.whole),
                (status, marker, true),
                "{is_actix}, row {row}"
            );
            if problem.is_empty() {
                assert_eq!((got.text(), got.header("location")), (body, Some("/charges/1")));
                assert_eq!(got.header("set-cookie").is_none(), got.is_replay());
            } else {
                assert_eq!(got.problem(), problem);
            }
        }
        let other = serve(!is_actix, &bench, &gate).await;
        assert!(other.send(with_key("a"), "a book and a pen").await.is_replay());
        assert_eq!(bench.runs(), 5);
    }
}

#[tokio::test]
async fn a_hang_up_stops_an_upload_and_not_the_work() {
    let head = "POST /charges HTTP/1.1\r\nhost: a\r\nidempotency-key: k\r\n";
    for is_actix in [false, true] {
        let (bench, gate) = (Bench::new(), Arc::new(Semaphore::new(0)));
        let server = serve(is_actix, &bench, &gate).await;
        let uploads = [
            ("content-length: 4\r\n\r\nbo", 0),
            ("transfer-encoding: chunked\r\n\r\n2\r\nbo\r\n", 0),
            ("content-length: 4\r\n\r\nbook", 1),
        ];
        for (rest, runs) in uploads {
            let mut stream = server.connect().await;
            stream.write_all([head, rest].concat().as_bytes()).await.unwrap();
            in_time(async {
                while bench.runs() < runs {
                    work_for(Duration::from_millis(5)).await;
                }
                stream.shutdown().await.unwrap();
                drop(stream.read_to_end(&mut Vec::new()).await);
            })
            .await;
        }
        gate.add_permits(1);
        for got in join_all((0..50).map(|_| server.send(with_key("k"), "book"))).await {
            assert_eq!((got.text(), got.marker()), ("book", Some("true")), "{is_actix}");
        }
        assert_eq!(bench.runs(), 1);
    }
}
