//! Wrong wiring shows with the first request of a route, and right wiring lets the worker finish.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use actix_web::{App, HttpMessage as _, dev::Service as _, test as app, web};
use axum::{Extension, Router, extract::Request, middleware::from_fn, routing::post};
use idem_core::{Operation, worker::Handler};
use tokio::{io::AsyncWriteExt as _, task::LocalSet};
use tower::ServiceBuilder;
use tracing::{Dispatch, subscriber::DefaultGuard};

use crate::{
    bench::{Bench, Caller, charges, keyed, send, work_for},
    connection::in_time,
    layered::{BOTH, Fails, Framework, Layer, Shop},
};

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        io::Write::write(&mut *self.0.lock().expect("no panic inside"), bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Log {
    fn start() -> (Self, (DefaultGuard, Dispatch)) {
        let log = Self::default();
        let writer = log.clone();
        let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish();
        // With only one subscriber, a thread without it could switch a log line off for all.
        (log, (tracing::subscriber::set_default(subscriber), Dispatch::new(tracing_subscriber::registry())))
    }

    fn complaints(&self) -> Vec<String> {
        let text = String::from_utf8_lossy(&self.0.lock().expect("no panic inside")).into_owned();
        text.lines().filter(|line| line.contains("could not finish")).map(Into::into).collect()
    }
}

/// Returns what is logged after two requests to `server`.
async fn complaints(server: &Router, _finisher: Handler) -> Vec<String> {
    let (log, _guard) = Log::start();
    for key in ["a", "b"] {
        assert_eq!(send(server, keyed(key)).await.status, 200);
        work_for(Duration::from_secs(5)).await;
    }
    log.complaints()
}

#[tokio::test(start_paused = true)]
async fn the_first_request_shows_wrong_wiring_once_and_runs_no_handler_again() {
    let authenticate = from_fn(async |request: Request, next: axum::middleware::Next| {
        if request.extensions().get::<Caller>().is_some() {
            Ok(next.run(request).await)
        } else {
            Err(crate::bench::status(401))
        }
    });
    for (mistake, cause) in [("", ""), ("restore", "`restore`"), ("layer", "401"), ("nest", "nested after")] {
        for is_resumable in [false, true] {
            let bench = Bench::new();
            let (idem, own) = (bench.idem().store_requests(), bench.clone());
            let other = bench.clone();
            let handler = async move |_: Extension<Caller>| own.run().to_string();
            let route = if is_resumable {
                post(idem.resumable(move |_: Operation, _: Extension<Caller>| {
                    std::future::ready(other.run().to_string())
                }))
            } else {
                post(idem.at_most_once(handler))
            };
            let server = Router::new().route("/charges", route.clone());
            let restoring = idem.clone().restore(|_, extensions| {
                extensions.insert(Caller("acme"));
            });
            let finisher = match mistake {
                "restore" => idem.finisher_of(&server),
                "layer" => idem.finisher_of(&server.clone().layer(authenticate.clone())),
                "nest" => restoring.finisher_of(&Router::new().route("/", route)),
                _ => restoring.finisher_of(&server),
            };
            let logged = complaints(&server, finisher).await;
            assert_eq!(
                (logged.len(), bench.runs()),
                (usize::from(!cause.is_empty()), 2),
                "{mistake}: {logged:?}"
            );
            assert!(
                logged.iter().all(|line| line.contains(cause) && line.contains("POST /charges")),
                "{logged:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_layer_of_idem_is_right_wiring_and_a_buffer_is_reported() {
    let bench = Bench::new();
    let (idem, own) = (bench.idem().store_requests(), bench.clone());
    let server = charges(async move || own.run().to_string()).route_layer(idem.layer());
    assert_eq!((complaints(&server, idem.finisher_of(&server)).await, bench.runs()), (vec![], 2));

    let idem = Bench::new().idem().store_requests();
    let failing = axum::error_handling::HandleErrorLayer::new(async |_: tower::BoxError| "");
    let server =
        charges(idem.at_most_once(async || "")).layer(ServiceBuilder::new().layer(failing).buffer(1));
    assert!(complaints(&server, idem.finisher_of(&server)).await[0].contains("buffer"));
}

/// The guard reads a header that is not stored, so the worker's request would get the plain handler.
fn guarded(shop: &Shop, idem: &idem_http::actix::Idempotency, config: &mut web::ServiceConfig) {
    let (own, other) = (shop.clone(), shop.clone());
    let wrapped = idem.resumable(move |op, cents| own.clone().charge(op, http::HeaderMap::new(), cents));
    config.route("/charges", web::post().guard(actix_web::guard::Header("api-version", "2")).to(wrapped));
    config.route("/charges", web::post().to(move || std::future::ready(other.plain())));
}

#[tokio::test]
async fn a_guard_of_actix_web_leads_neither_the_check_nor_the_worker_to_a_plain_handler() {
    let (log, _guard) = Log::start();
    let shop = Shop::new(Framework::Actix, Layer::Passes);
    let idem = shop.for_actix();
    let (own, routes) = (shop.clone(), idem.clone());
    let application = move || App::new().configure(|config| guarded(&own, &routes, config));
    let finisher = idem.finisher_of(application.clone());
    shop.seen().fails.push(Fails::LosesReply);
    let serving = async {
        let service = app::init_service(application()).await;
        for (key, status) in [("k", 503), ("another", 200)] {
            let request = Shop::actix_request("a").insert_header(("idempotency-key", key));
            assert_eq!(app::call_service(&service, request.to_request()).await.status(), status);
        }
        while log.complaints().is_empty() {
            work_for(Duration::from_millis(5)).await;
        }
    };
    in_time(LocalSet::new().run_until(serving)).await;
    assert!(log.complaints()[0].contains("no wrapped handler"), "{:?}", log.complaints());
    assert!(!shop.pass_of(finisher).await);
    assert_eq!(shop.seen().plain_runs, 0);
}

#[tokio::test]
async fn a_server_of_actix_web_under_tokio_reports_a_missing_restore() {
    let (log, _guard) = Log::start();
    let idem = Bench::new().actix().settings(idem_http::Idempotency::store_requests);
    let handler = idem.at_most_once(|_: web::ReqData<Caller>, text: String| async { text });
    let application = move || App::new().route("/charges", web::post().to(handler.clone()));
    let _finisher = idem.finisher_of(application.clone());
    let server = actix_web::HttpServer::new(move || {
        application().wrap_fn(|request, routes| {
            request.extensions_mut().insert(Caller("acme"));
            routes.call(request)
        })
    });
    let server = server.workers(1).disable_signals().bind("127.0.0.1:0").expect("a port");
    let (address, server) = (server.addrs()[0], server.run());
    let asking = async {
        let mut stream = tokio::net::TcpStream::connect(address).await.expect("it listens");
        let request = "POST /charges HTTP/1.1\r\nhost: a\r\nidempotency-key: k\r\ncontent-length: 1\r\n\r\n5";
        stream.write_all(request.as_bytes()).await.expect("sent");
        while log.complaints().is_empty() {
            work_for(Duration::from_millis(5)).await;
        }
    };
    let handle = server.handle();
    let asking = async {
        in_time(asking).await;
        handle.stop(false).await;
    };
    tokio::join!(server, asking).0.expect("it has served");
    assert!(log.complaints()[0].contains("an extractor answered"), "{:?}", log.complaints());
}

#[tokio::test(start_paused = true)]
async fn a_layer_that_hangs_does_not_keep_the_key() {
    let shop = Shop::new(Framework::Axum, Layer::Passes);
    shop.abandon(Fails::LosesReply).await;
    let idem = shop.for_axum();
    let hangs = from_fn(async |_: Request, _: axum::middleware::Next| std::future::pending::<()>().await);
    assert!(!shop.pass_of(idem.finisher_of(&shop.router(&idem).layer(hangs))).await);
    assert_eq!(shop.send("second").await.0, 200);
}

#[tokio::test]
async fn a_stored_header_reaches_the_worker_and_may_differ_in_a_retry() {
    for framework in BOTH {
        let mut shop = Shop::new(framework, Layer::Passes);
        shop.set = |idem| idem.store_header("x-forwarded-for".parse().expect("a name"));
        shop.abandon(Fails::LosesReply).await;
        assert!(shop.pass().await);
        assert_eq!(shop.seen().headers[1]["x-forwarded-for"], "first");
        assert_eq!(shop.send("second").await.0, 200);
    }
}

#[tokio::test]
async fn a_nested_service_is_entered_only_for_a_wrapper_that_is_known() {
    let shop = Shop::new(Framework::Axum, Layer::Passes);
    let nested = |routes: Router| Router::new().nest_service("/charges", routes);
    let release = |is_moved: bool| {
        let (idem, shop) = (shop.for_axum(), shop.clone());
        let handler = move |op, headers, cents| shop.charge(op, headers, cents);
        // A deploy moves the code.
        let moved = is_moved.then(|| post(idem.resumable(handler.clone())));
        let route = moved.unwrap_or_else(|| post(idem.resumable(handler)));
        (idem, nested(Router::new().route("/", route)))
    };
    shop.seen().fails = vec![Fails::LosesReply; 2];
    assert_eq!(send(&release(false).1, Shop::request("a")).await.status, 503);
    let (idem, app) = release(false);
    assert!(!shop.pass_of(idem.finisher_of(&app)).await);
    assert_eq!(shop.seen().calls.len(), 2, "the same code runs it");
    let (idem, app) = release(true);
    assert!(!shop.pass_of(idem.finisher_of(&app)).await);
    assert!(shop.cause().await.contains("nested service"));
    assert_eq!(send(&app, keyed("another")).await.status, 200);
    assert!(shop.pass_of(idem.finisher_of(&app)).await, "a client has shown that the route is wrapped");
}

#[tokio::test]
async fn actix_web_without_async_middleware_is_searched_exactly() {
    let shop = Shop::new(Framework::Actix, Layer::Passes);
    shop.abandon(Fails::LosesReply).await;
    let (idem, own) = (shop.for_actix(), shop.clone());
    let handler = idem.resumable(move |op, cents| own.clone().charge(op, http::HeaderMap::new(), cents));
    let app = move || {
        let routes = web::scope("").route("/charges", web::post().to(handler.clone()));
        App::new().service(routes).wrap(actix_web::middleware::DefaultHeaders::new())
    };
    assert!(shop.pass_of(idem.finisher_of(app)).await);
}

#[tokio::test(start_paused = true)]
async fn a_layer_that_demands_the_key_is_right_wiring() {
    let idem = Bench::new().idem().store_requests();
    let demands = from_fn(async |request: Request, next: axum::middleware::Next| {
        if request.headers().contains_key("idempotency-key") {
            Ok(next.run(request).await)
        } else {
            Err(crate::bench::status(400))
        }
    });
    let server = charges(idem.at_most_once(async || "")).layer(demands);
    assert_eq!(complaints(&server, idem.finisher_of(&server)).await, [""; 0]);
}
