use axum::{Json, body::Bytes, extract::State, http::HeaderMap, http::StatusCode};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use idem::Problem;
use serde_json::Value;

use crate::{App, settlement::settle};

fn verify(secret: &str, headers: &HeaderMap, body: &[u8]) -> Option<()> {
    let mac = Hmac::<sha2::Sha256>::new_from_slice(secret.as_bytes()).ok()?.chain_update(body);
    mac.verify_slice(&BASE64_STANDARD.decode(headers.get("signature")?).ok()?).ok()
}

pub async fn receive(app: State<App>, headers: HeaderMap, body: Bytes) -> Result<StatusCode, Problem> {
    if verify(&app.provider.webhook_secret, &headers, &body).is_none() {
        return Ok(StatusCode::UNAUTHORIZED);
    }
    let Ok(Json(event)) = Json::<Value>::from_bytes(&body) else { return Ok(StatusCode::BAD_REQUEST) };
    let state = match event["type"].as_str() {
        Some("charge.succeeded") => "paid",
        Some("charge.failed" | "charge.canceled" | "charge.expired") => "failed",
        _ => return Ok(StatusCode::NO_CONTENT),
    };
    let (Some(id), Some(charge)) = (event["id"].as_str(), event["charge"].as_str()) else {
        return Ok(StatusCode::BAD_REQUEST);
    };
    let row = sqlx::query("SELECT 1 FROM payments WHERE id = $1").bind(charge);
    if row.fetch_optional(app.store.pool()).await?.is_none() {
        return Ok(StatusCode::SERVICE_UNAVAILABLE); // not booked yet, so the provider has to send it again
    }
    let mut tx = app.store.pool().begin().await?;
    if app.store.inbox().once(&mut tx, "provider webhooks", id).await? {
        for message in settle(&mut tx, charge, state).await? {
            app.store.outbox().add(&mut tx, message).await?;
        }
    }
    app.store.commit(tx).await?;
    Ok(StatusCode::NO_CONTENT)
}
