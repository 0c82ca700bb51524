//! A draining engine sends its clients away.

use std::time::Duration;

use idem::{Engine, MemoryStore, Scope};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    time::timeout,
};

#[tokio::test(flavor = "multi_thread")]
async fn the_refusal_of_a_draining_engine_closes_its_connection() {
    let engine = Engine::new(MemoryStore::new());
    let ours = idem::Idempotency::new(engine.clone(), |_| Scope::new(42).ok());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let axum = listener.local_addr().unwrap();
    let app = axum::Router::new().route("/", axum::routing::post(ours.at_most_once(async || "paid")));
    tokio::spawn(axum::serve(listener, app).into_future());
    let theirs = idem::actix::Idempotency::new(engine.clone(), |_| Scope::new(42).ok());
    let app = move || {
        actix_web::App::new().route("/", actix_web::web::post().to(theirs.at_most_once(async || "paid")))
    };
    let server =
        actix_web::HttpServer::new(app).workers(1).disable_signals().keep_alive(Duration::from_hours(1));
    let server = server.bind("127.0.0.1:0").unwrap();
    let actix = server.addrs()[0];
    tokio::spawn(server.run());

    engine.drain(Duration::ZERO).await;
    for address in [axum, actix] {
        let (mut client, mut answer) = (TcpStream::connect(address).await.unwrap(), String::new());
        client
            .write_all(b"POST / HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nContent-Length: 0\r\n\r\n")
            .await
            .unwrap();
        timeout(Duration::from_secs(30), client.read_to_string(&mut answer)).await.unwrap().unwrap();
        assert!(answer.starts_with("HTTP/1.1 503") && answer.contains("connection: close"), "{answer}");
    }
}
