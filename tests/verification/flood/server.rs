//! A slow service with the default budget, for `tests/verification/run flood`. It prints its port.

use std::time::Duration;

use axum::{Router, routing::post};
use bytes::Bytes;
use idem::{BoxError, Engine, Idempotency, MemoryStore, Scope};
use tokio::net::TcpSocket;

#[expect(clippy::disallowed_methods, reason = "requests pile up while it works")]
async fn import(body: Bytes) -> String {
    tokio::time::sleep(Duration::from_secs(3)).await;
    body.len().to_string()
}

// The allocator reserves address space for each thread, and the cap counts it.
#[tokio::main(worker_threads = 2)]
async fn main() -> Result<(), BoxError> {
    let engine = Engine::new(MemoryStore::new()).max_running(8);
    let idem = Idempotency::new(engine, |parts| Scope::new(parts.uri.query()?).ok());
    let socket = TcpSocket::new_v4()?;
    socket.bind("127.0.0.1:0".parse()?)?;
    let listener = socket.listen(8192)?;
    println!("{}", listener.local_addr()?.port());
    Ok(axum::serve(listener, Router::new().route("/", post(idem.at_most_once(import)))).await?)
}
