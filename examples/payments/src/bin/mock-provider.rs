//! Plays the payment provider, the mail service and the receiver of events, and prints what it does.
//!
//! It declines the card `declined`, and refuses a charge without a card. For an amount of 13 cents it does the work, and
//! then returns 504 once. It charges the card `slow` at once, and responds five seconds later.
//! A charge of the card `pending` succeeds later, if `WEBHOOK_SECRET` is set: the event goes to `WEBHOOK_URL`.
//! So does one of the card `late`, which fails at first. One of the card `abandoned` stays pending until it is cancelled.
//!
//! `GET /export/charges` and `GET /export/refunds` list each call with its current status, as CSV.
//! After `POST /charges/{id}/chargeback`, the export has that charge as `disputed`.

use std::{
    collections::HashSet,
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

/// A charge or a refund.
struct Entry {
    what: String,
    key: String,
    request: Value,
    id: String,
    status: &'static str,
    is_charged_back: bool,
}

impl Entry {
    fn response(&self) -> Value {
        json!({ "id": self.id, "status": self.status })
    }
}

type Ledger = State<Arc<Mutex<Vec<Entry>>>>;

type Refusal = (StatusCode, Json<Value>);

fn refusal(status: StatusCode, code: &str) -> Refusal {
    println!("refused with {}: {code}", status.as_u16());
    (status, Json(json!({ "code": code })))
}

async fn create(
    Path(what): Path<String>,
    ledger: Ledger,
    headers: HeaderMap,
    Json(body): Json<Value>,
) -> Result<Json<Value>, Refusal> {
    let key = headers.get("idempotency-key").and_then(|key| key.to_str().ok());
    let key = key.ok_or_else(|| refusal(StatusCode::BAD_REQUEST, "missing_key"))?;
    if body["card"] == "" {
        return Err(refusal(StatusCode::BAD_REQUEST, "missing_card"));
    }
    let response = carry_out(what, key, &body, &ledger);
    if body["card"] == "slow" {
        tokio::time::sleep(Duration::from_secs(5)).await;
    }
    response
}

fn carry_out(what: String, key: &str, body: &Value, ledger: &Ledger) -> Result<Json<Value>, Refusal> {
    let mut ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    // Only charges are recognised by their key.
    if let Some(known) = ledger.iter().find(|it| it.key == key && what == "charges") {
        return Ok(Json(known.response()));
    }
    if body["card"] == "declined" {
        return Err(refusal(StatusCode::PAYMENT_REQUIRED, "card_declined"));
    }
    // From the key, so that a restarted mock repeats no id.
    let id = format!("{}_{:.8}", if what == "charges" { "ch" } else { "re" }, key);
    println!("{id}: {} cents", body["cents"]);
    let status = match body["card"].as_str() {
        Some("pending" | "abandoned") => "pending",
        Some("late") => "failed",
        _ => "succeeded",
    };
    let mut entry =
        Entry { what, key: key.to_owned(), request: body.clone(), id, status, is_charged_back: false };
    let created = entry.response();
    if let (Some("pending" | "late"), Ok(secret)) = (body["card"].as_str(), env::var("WEBHOOK_SECRET")) {
        entry.status = "succeeded";
        tokio::spawn(notify(entry.id.clone(), secret));
    }
    ledger.push(entry);
    if body["cents"] == 13 {
        Err((StatusCode::GATEWAY_TIMEOUT, Json(Value::Null)))
    } else {
        Ok(Json(created))
    }
}

/// Sends the event at once, and then each second until it is acknowledged, for ten minutes.
async fn notify(charge: String, secret: String) -> Option<()> {
    let event =
        json!({ "id": format!("evt_{charge}"), "type": "charge.succeeded", "charge": charge }).to_string();
    let mac = Hmac::<sha2::Sha256>::new_from_slice(secret.as_bytes()).ok()?;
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
    let charge = ledger.iter_mut().find(|it| it.id == id).ok_or(StatusCode::NOT_FOUND)?;
    if charge.status != "pending" {
        return Err(StatusCode::BAD_REQUEST);
    }
    println!("{id}: cancelled");
    charge.status = "canceled";
    Ok(Json(charge.response()))
}

async fn charge_back(Path(id): Path<String>, ledger: Ledger) -> StatusCode {
    let mut ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(charge) = ledger.iter_mut().find(|it| it.id == id && it.status == "succeeded") else {
        return StatusCode::NOT_FOUND;
    };
    println!("{id}: charged back");
    charge.is_charged_back = true;
    StatusCode::NO_CONTENT
}

async fn fetch(Path(id): Path<String>, ledger: Ledger) -> Result<Json<Value>, StatusCode> {
    let ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    Ok(Json(ledger.iter().find(|it| it.id == id).ok_or(StatusCode::NOT_FOUND)?.response()))
}

async fn find(Path((_, key)): Path<(String, String)>, ledger: Ledger) -> Json<Value> {
    let ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    Json(ledger.iter().filter(|it| it.key == key).map(Entry::response).collect())
}

async fn export(Path(what): Path<String>, ledger: Ledger) -> String {
    let ledger = ledger.lock().unwrap_or_else(PoisonError::into_inner);
    let refunded: HashSet<_> = ledger.iter().filter_map(|it| it.request["charge"].as_str()).collect();
    let row = |entry: &Entry| {
        let status = if entry.is_charged_back {
            "disputed"
        } else if refunded.contains(&*entry.id) {
            "refunded"
        } else {
            entry.status
        };
        format!("{},{status},{},{}\n", entry.id, entry.request["cents"], entry.key)
    };
    let rows: String = ledger.iter().filter(|it| it.what == what).map(row).collect();
    format!("id,status,cents,key\n{rows}")
}

pub(crate) fn router() -> Router {
    Router::new()
        .route("/export/{what}", get(export))
        .route("/{what}", post(create))
        .route("/{what}/{key}", get(find))
        .route("/charges/{id}/cancel", post(cancel))
        .route("/charges/{id}/chargeback", post(charge_back))
        .route("/charges/{id}/status", get(fetch))
        .route("/mails", post(async |body: String| println!("mail: {body}")))
        .route(
            "/events/{topic}",
            post(async |Path(topic): Path<String>, body: String| println!("{topic}: {body}")),
        )
        .with_state(Arc::default())
}

#[tokio::main]
async fn main() -> std::io::Result<()> {
    let address = env::var("LISTEN").unwrap_or_else(|_| "127.0.0.1:3001".to_owned());
    let listener = tokio::net::TcpListener::bind(address).await?;
    println!("listening on {}", listener.local_addr()?);
    axum::serve(listener, router()).await
}
