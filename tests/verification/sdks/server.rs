//! A payment API for the real SDKs of `tests/verification/run sdks`. It prints its address.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use axum::{
    Json, Router,
    routing::{get, post},
};
use idem::{BoxError, Engine, Idempotency, MemoryStore, Scope};
use serde_json::{Value, json};

static CHARGES: AtomicUsize = AtomicUsize::new(0);

/// The answer has the members that Stripe's and Adyen's SDKs read.
#[expect(clippy::disallowed_methods, reason = "duplicates arrive while it works")]
async fn charge() -> Json<Value> {
    let id = format!("ch_{}", CHARGES.fetch_add(1, Ordering::SeqCst) + 1);
    tokio::time::sleep(Duration::from_millis(500)).await;
    Json(json!({ "id": id, "object": "charge", "pspReference": id, "resultCode": "Authorised" }))
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let idem = Idempotency::new(Engine::new(MemoryStore::new()), |_| Scope::new("shop").ok()).required();
    let app = Router::new()
        .route("/v1/charges", post(idem.at_most_once(charge)))
        .route("/v71/payments", post(idem.at_most_once(charge)))
        .route("/count", get(async || CHARGES.load(Ordering::SeqCst).to_string()));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?);
    Ok(axum::serve(listener, app).await?)
}
