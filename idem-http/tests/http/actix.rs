//! What only actix-web has: handlers that are not `Send`, and its own errors and extensions.

use std::{assert_matches, future::pending, io, rc::Rc, time::Duration};

use actix_web::{App, HttpResponse, Route, dev::ServiceResponse, error, rt, test as app, web};
use axum::{body::Body, http::Request, response::Response};
use bytes::Bytes;
use futures_util::stream;
use idem_core::{BoxError, Effect, Operation, StoredResponse, worker::Worker};
use idem_http::{Problem, Rejection, Reply, take_operation};
use tokio::{sync::mpsc, task::LocalSet};

use crate::bench::{Bench, PAST_LEASE};

async fn send(route: Route) -> ServiceResponse {
    let service = app::init_service(App::new().service(web::scope("/v1").route("/{id}", route))).await;
    let request = app::TestRequest::post().uri("/v1/7").insert_header(("idempotency-key", "k"));
    app::call_service(&service, request.set_payload("book").to_request()).await
}

async fn send_locally(route: Route) -> ServiceResponse {
    LocalSet::new().run_until(send(route)).await
}

async fn failing(mut op: Operation) -> Result<Reply, Problem> {
    op.effect("charge", Effect::repeatable(), async |_| Ok(())).await?;
    Err(io::Error::other("the disk is full").into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_handler_stays_on_its_thread_and_middleware_sees_its_error() {
    let handler = |id: web::Path<u32>| async move {
        let id = Rc::new(*id);
        Err::<String, _>(error::ErrorGone(rt::spawn(async move { *id }).await.unwrap()))
    };
    let answer = send_locally(web::to(Bench::new().actix().at_most_once(handler))).await;
    assert_eq!(answer.status(), 410);
    assert_eq!(answer.response().error().unwrap().to_string(), "7");
}

#[tokio::test(start_paused = true)]
async fn an_extractor_cannot_refuse_after_an_effect() {
    let bench = Bench::new();
    assert_eq!(send_locally(web::to(bench.actix().resumable(failing))).await.status(), 500);
    let journal = bench.record("k").await.unwrap().point.unwrap();
    assert!(String::from_utf8_lossy(journal.data()).contains("POST /v1/{id}"));
    let stricter = |op: Operation, _: web::Json<u8>| failing(op);
    let answer = send_locally(web::to(bench.actix().resumable(stricter))).await;
    assert_matches!(answer.response().extensions().get(), Some(Rejection::Misconfigured(_)));
    assert!(bench.blocked().await.unwrap().contains("an extractor"));
}

#[tokio::test(start_paused = true)]
async fn a_draining_engine_drops_the_handler() {
    let (bench, (alive, mut signs)) = (Bench::new(), mpsc::channel(1));
    let handler = move |_: Operation| async move {
        alive.send(()).await.unwrap();
        pending::<String>().await
    };
    let draining = async {
        signs.recv().await.unwrap();
        assert_eq!(bench.engine.drain(Duration::from_secs(1)).await, 0);
        assert_eq!(crate::connection::in_time(signs.recv()).await, None);
    };
    let sending = async { send(web::to(bench.actix().resumable(handler))).await.status() };
    assert_eq!(LocalSet::new().run_until(async { tokio::join!(sending, draining).0 }).await, 503);
}

#[tokio::test(start_paused = true)]
async fn a_broken_stream_is_not_stored() {
    for panics in [false, true] {
        let handler = Bench::new().actix().at_most_once(move || async move {
            HttpResponse::Ok().streaming(stream::iter((0..2).map(move |number| {
                assert!(!panics || number == 0, "planned by the test");
                if number == 0 { Ok(Bytes::from("half")) } else { Err(io::Error::other("broken")) }
            })))
        });
        assert!(app::try_read_body(send_locally(web::to(handler.clone())).await).await.is_err());
        assert_eq!(send_locally(web::to(handler)).await.status(), 409);
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_finishes_a_request_through_a_service() {
    let bench = Bench::new();
    let idem = bench.actix().settings(|it| it.completable("charges"));
    assert_eq!(send_locally(web::to(idem.resumable(failing))).await.status(), 500);
    let finish = tower::service_fn(async |request: Request<Bytes>| {
        let mut op = take_operation(request.extensions())?.ok_or("no operation")?;
        op.effect("charge", Effect::repeatable(), async |_| Ok(())).await?;
        let _committed = op.complete(StoredResponse::new(201, request.into_body())?).await?;
        Ok::<_, BoxError>(Response::new(Body::empty()))
    });
    bench.clock.advance(PAST_LEASE);
    let worker = Worker::new(&bench.store).finish("charges", idem.as_ref().finisher(finish));
    assert_eq!(worker.pass().await.unwrap().settled, 1);
    assert_eq!(app::read_body(send_locally(web::to(idem.resumable(failing))).await).await, "book");
}
