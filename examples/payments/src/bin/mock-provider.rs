//! Plays the payment provider and the receiver of events, and prints what it does.
//!
//! It declines the card `declined`. For an amount of 13 cents it does the work, and then returns 504 once.
//! A charge of the card `pending` succeeds later, if `WEBHOOK_SECRET` is set: the event goes to `WEBHOOK_URL`.
//! So does one of the card `late`, which fails at first. One of the card `abandoned` stays pending until it is cancelled.

use std::{
    env,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use axum::{
    Json, Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode},
    routing::{get, post},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use serde_json::{Value, json};

/// The key and the response of each charge and refund.
type Ledger = State<Arc<Mutex<Vec<(String, Value)>>>>;

async fn create(
    Path(what): Path<String>,
    ledger: Ledger,
    headers: HeaderMap,
    Json(body): Json<Value>,
) -> Result<Json<Value>, StatusCode> {
    let key =
        headers.get("idempotency-key").and_then(|key| key.to_str().ok()).ok_or(StatusCode::BAD_REQUEST)?;
    let mut ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    // Only charges are recognised by their key.
    if let Some((_, created)) = ledger.iter().find(|(known, _)| known == key && what == "charges") {
        return Ok(Json(created.clone()));
    }
    if body["card"] == "declined" {
        return Err(StatusCode::PAYMENT_REQUIRED);
    }
    // From the key, so that a restarted mock repeats no id.
    let id = format!("{}_{:.8}", if what == "charges" { "ch" } else { "re" }, key);
    println!("{id}: {} cents", body["cents"]);
    let status = match body["card"].as_str() {
        Some("pending" | "abandoned") => "pending",
        Some("late") => "failed",
        _ => "succeeded",
    };
    let created = json!({ "id": id, "status": status });
    if matches!(body["card"].as_str(), Some("pending" | "late")) {
        tokio::spawn(notify(id));
    }
    ledger.push((key.to_owned(), created.clone()));
    if body["cents"] == 13 { Err(StatusCode::GATEWAY_TIMEOUT) } else { Ok(Json(created)) }
}

/// Sends the event at once, and then each second until it is acknowledged, for ten minutes.
async fn notify(charge: String) -> Option<()> {
    let event =
        json!({ "id": format!("evt_{charge}"), "type": "charge.succeeded", "charge": charge }).to_string();
    let mac = Hmac::<sha2::Sha256>::new_from_slice(env::var("WEBHOOK_SECRET").ok()?.as_bytes()).ok()?;
    let signature = BASE64_STANDARD.encode(mac.chain_update(&event).finalize().into_bytes());
    let url = env::var("WEBHOOK_URL").unwrap_or_else(|_| "http://127.0.0.1:3000/webhook".to_owned());
    let request = reqwest::Client::new().post(url).header("signature", signature).body(event);
    for _ in 0..600 {
        if request.try_clone()?.send().await.is_ok_and(|response| response.status().is_success()) {
            return Some(());
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    None
}

async fn cancel(Path(id): Path<String>, ledger: Ledger) -> Result<Json<Value>, StatusCode> {
    let mut ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    let (_, charge) = ledger.iter_mut().find(|(_, it)| it["id"] == *id).ok_or(StatusCode::NOT_FOUND)?;
    if charge["status"] == "pending" {
        println!("{id}: cancelled");
        charge["status"] = "canceled".into();
    }
    Ok(Json(charge.clone()))
}

async fn find(Path((_, key)): Path<(String, String)>, ledger: Ledger) -> Json<Value> {
    let ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    Json(ledger.iter().filter(|(known, _)| *known == key).map(|(_, created)| created.clone()).collect())
}

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let app = Router::new()
        .route("/{what}", post(create))
        .route("/{what}/{key}", get(find))
        .route("/charges/{id}/cancel", post(cancel))
        .route(
            "/events/{topic}",
            post(async |Path(topic): Path<String>, body: String| println!("{topic}: {body}")),
        )
        .with_state(Arc::default());
    let address = env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:3001".to_owned());
    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("listening on {}", listener.local_addr()?);
    axum::serve(listener, app).await
}
