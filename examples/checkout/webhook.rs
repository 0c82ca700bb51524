//! The route for the provider's events.
//!
//! An event only says which session to fetch, so its order and its repeats do not matter, and it needs no inbox.

use axum::{
    body::Bytes,
    extract::State,
    http::{HeaderMap, StatusCode},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use idem::Problem;
use serde::Deserialize;
use sha2::Sha256;

use super::{
    app::App,
    outcome::{book, outcome_of},
};

const RESERVED_ORDER: &str = "SELECT id FROM orders WHERE session = $1 AND state = 'reserved'";

#[derive(Deserialize)]
struct Event {
    data: Data,
}

#[derive(Deserialize)]
struct Data {
    object: Object,
}

#[derive(Deserialize)]
struct Object {
    /// Some objects have none, such as a balance. No order has the id of anything but a session.
    id: Option<String>,
}

fn verify(secret: &str, headers: &HeaderMap, body: &[u8]) -> Option<()> {
    let signature = BASE64_STANDARD.decode(headers.get("signature")?).ok()?;
    let mac = Hmac::<Sha256>::new_from_slice(secret.as_bytes()).ok()?.chain_update(body);
    mac.verify_slice(&signature).ok()
}

pub(crate) async fn receive(app: State<App>, headers: HeaderMap, body: Bytes) -> Result<StatusCode, Problem> {
    if verify(&app.webhook_secret, &headers, &body).is_none() {
        return Ok(StatusCode::UNAUTHORIZED);
    }
    let Ok(event) = serde_json::from_slice::<Event>(&body) else { return Ok(StatusCode::BAD_REQUEST) };
    if let Some(session) = event.data.object.id {
        book_session(&app, &session).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

async fn book_session(app: &App, session: &str) -> Result<(), Problem> {
    let order = sqlx::query_scalar::<_, String>(RESERVED_ORDER).bind(session);
    // An event that comes before its session is stored needs no resend, since the deadline asks anyway.
    let Some(order) = order.fetch_optional(app.store.pool()).await? else { return Ok(()) };
    let session = app.provider.fetch(session).await.map_err(Problem::from_error)?;
    let Some(outcome) = outcome_of(&session) else { return Ok(()) };

    let mut tx = app.store.pool().begin().await?;
    if let Some(job) = book(&mut tx, &order, outcome).await? {
        app.store.outbox().add(&mut tx, job).await?;
    }
    Ok(app.store.commit(tx).await?)
}
