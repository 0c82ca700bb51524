use axum::{Json, body::Bytes, extract::State, http::HeaderMap, http::StatusCode};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use idem::{Problem, outbox::Message};
use serde_json::{Value, json};

use crate::{App, receipt::RECEIPT};

/// A customer can still pay after a failure, so only `paid` is final.
pub const SETTLE: &str = "UPDATE payments SET state = $1 WHERE id = $2 AND state NOT IN ('paid', $1)";
/// Changes no row if another payment has the order.
pub const TAKE_ORDER: &str = "INSERT INTO orders SELECT account, order_id, id FROM payments WHERE id = $1
    ON CONFLICT (account, id) DO UPDATE SET payment = $1 WHERE orders.payment = $1";
pub const FREE_ORDER: &str = "DELETE FROM orders WHERE payment = $1";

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
    if app.store.inbox().once(&mut tx, "provider webhooks", id).await?
        && sqlx::query(SETTLE).bind(state).bind(charge).execute(&mut *tx).await?.rows_affected() > 0
    {
        let update = sqlx::query(if state == "paid" { TAKE_ORDER } else { FREE_ORDER }).bind(charge);
        let has_order = update.execute(&mut *tx).await?.rows_affected() > 0;
        let change = if state == "paid" && !has_order { "duplicate" } else { state };
        let message = Message::json(format!("payment.{change}"), &json!({ "id": charge, "state": state }))?;
        app.store.outbox().add(&mut tx, message.ordered_by(charge)?).await?;
        if state == "paid" {
            app.store.outbox().add(&mut tx, RECEIPT.message(charge, charge.to_owned())?).await?;
        }
    }
    app.store.commit(tx).await?;
    Ok(StatusCode::NO_CONTENT)
}
