//! A server on a real socket, and clients for HTTP/1.1 and HTTP/2.

use std::{net::SocketAddr, time::Duration};

use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{Version, request::Builder},
    middleware,
};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::timeout,
};

use crate::bench::{Caller, Got, read};

pub(crate) const VERSIONS: [Version; 2] = [Version::HTTP_11, Version::HTTP_2];

pub(crate) struct Server {
    address: SocketAddr,
    version: Version,
    _task: JoinSet<()>,
}

impl Server {
    /// Serves the app. A request with the header `neighbour` is of another account.
    pub(crate) async fn start(version: Version, app: Router) -> Self {
        let app = app.layer(middleware::map_request(move |mut request: Request| async move {
            assert_eq!(request.version(), version);
            let caller = if request.headers().contains_key("neighbour") { "neighbour" } else { "acme" };
            request.extensions_mut().insert(Caller(caller));
            request
        }));
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let (address, mut task) = (listener.local_addr().expect("bound"), JoinSet::new());
        task.spawn(async move { axum::serve(listener, app).await.expect("serving") });
        Self { address, version, _task: task }
    }

    /// Serves `/charges` with actix-web, which drops the request of a client that hangs up.
    pub(crate) fn actix(route: impl Fn() -> actix_web::Route + Clone + Send + 'static) -> Self {
        let server = actix_web::HttpServer::new(move || actix_web::App::new().route("/charges", route()));
        let server = server.workers(2).disable_signals().h1_allow_half_closed(false);
        let server = server.bind("127.0.0.1:0").expect("a port");
        let (address, server, mut task) = (server.addrs()[0], server.run(), JoinSet::new());
        task.spawn(async move { server.await.expect("serving") });
        Self { address, version: Version::HTTP_11, _task: task }
    }

    pub(crate) async fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address).await.expect("the server listens");
        stream.set_nodelay(true).expect("open");
        stream
    }

    /// Sends a request on a new connection. Dropping the future hangs up.
    pub(crate) async fn send(&self, head: Builder, body: impl Into<Body>) -> Got {
        let request = head.body(body.into()).expect("a request");
        let (stream, mut task) = (TokioIo::new(self.connect().await), JoinSet::new());
        if self.version == Version::HTTP_2 {
            let (mut client, connection) =
                http2::handshake(TokioExecutor::new(), stream).await.expect("open");
            task.spawn(connection);
            read(in_time(client.send_request(request)).await.expect("an answer")).await
        } else {
            let (mut client, connection) = http1::handshake(stream).await.expect("open");
            task.spawn(connection);
            read(in_time(client.send_request(request)).await.expect("an answer")).await
        }
    }
}

pub(crate) fn unkeyed() -> Builder {
    Request::post("http://localhost/charges").header("host", "localhost")
}

pub(crate) fn with_key(key: &str) -> Builder {
    unkeyed().header("idempotency-key", key.as_bytes())
}

pub(crate) async fn in_time<T>(work: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(50), work).await.expect("in time")
}
