//! A webhook that arrives too early, twice, and forged: the inbox lets each real event change the rows once.
//!
//! ```text
//! cargo run --example webhook
//! ```

#![expect(clippy::print_stdout, reason = "it shows what happens")]

use axum::{
    Router,
    body::{Body, Bytes},
    extract::State,
    http::{HeaderMap, Request, StatusCode},
    routing::post,
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use idem::{BoxError, Problem, SqliteStore};
use serde::Deserialize;
use sha2::Sha256;
use tower::ServiceExt as _;

/// A real service reads the provider's secret from its configuration.
const SECRET: &[u8] = b"a secret of the example";

const TABLES: &str = "
    CREATE TABLE payments (id text PRIMARY KEY, state text);
    CREATE TABLE shipments (payment text)";
const MARK_PAID: &str = "UPDATE payments SET state = 'paid' WHERE id = $1 AND state = 'pending'";

#[derive(Deserialize)]
#[serde(tag = "type")]
enum Event {
    #[serde(rename = "charge.succeeded")]
    ChargeSucceeded { id: String, charge: String },
    #[serde(other)]
    Other,
}

fn verify(headers: &HeaderMap, body: &[u8]) -> Option<()> {
    let signature = BASE64_STANDARD.decode(headers.get("signature")?).ok()?;
    let mac = Hmac::<Sha256>::new_from_slice(SECRET).ok()?.chain_update(body);
    mac.verify_slice(&signature).ok()
}

/// The route needs no `Idempotency`: the inbox recognises a repeat in the transaction of the rows.
async fn receive(store: State<SqliteStore>, headers: HeaderMap, body: Bytes) -> Result<StatusCode, Problem> {
    // The signature comes first. Otherwise anybody could use up the id of a real event.
    if verify(&headers, &body).is_none() {
        return Ok(StatusCode::UNAUTHORIZED);
    }
    let Ok(event) = serde_json::from_slice::<Event>(&body) else {
        return Ok(StatusCode::BAD_REQUEST);
    };
    // Only a success ships goods. Other events get a 2xx too, or the provider keeps sending them.
    let Event::ChargeSucceeded { id, charge } = event else {
        return Ok(StatusCode::NO_CONTENT);
    };

    let mut tx = store.pool().begin().await?;
    if store.inbox().once(&mut tx, "provider webhooks", &id).await? {
        let payment = sqlx::query("SELECT 1 FROM payments WHERE id = $1").bind(&charge);
        if payment.fetch_optional(&mut *tx).await?.is_none() {
            // The charge is not booked yet. Without a commit, the inbox forgets the event, and takes its
            // resend.
            return Ok(StatusCode::SERVICE_UNAVAILABLE);
        }
        // The condition on the state also stops a second event about the same change.
        if sqlx::query(MARK_PAID).bind(&charge).execute(&mut *tx).await?.rows_affected() > 0 {
            sqlx::query("INSERT INTO shipments VALUES ($1)").bind(&charge).execute(&mut *tx).await?;
        }
    }
    store.commit(tx).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delivers an event as the provider would. Returns the status.
async fn deliver(router: &Router, what: &str, body: &'static str, secret: &[u8]) -> Result<u16, BoxError> {
    let signature = Hmac::<Sha256>::new_from_slice(secret)?.chain_update(body).finalize().into_bytes();
    let request = Request::post("/webhook")
        .header("signature", BASE64_STANDARD.encode(signature))
        .body(Body::from(body))?;
    let status = router.clone().oneshot(request).await?.status();
    println!("{what}: {status}");
    Ok(status.as_u16())
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().init();
    let folder = tempfile::tempdir()?;
    let store = SqliteStore::connect(&format!("sqlite://{}/shop.db", folder.path().display())).await?;
    store.migrate().await?;
    store.check().await?;
    sqlx::raw_sql(TABLES).execute(store.pool()).await?;
    let router = Router::new().route("/webhook", post(receive)).with_state(store.clone());

    let succeeded = r#"{"id": "evt_1", "type": "charge.succeeded", "charge": "ch_1"}"#;
    assert_eq!(deliver(&router, "before the payment is booked", succeeded, SECRET).await?, 503);
    sqlx::query("INSERT INTO payments VALUES ('ch_1', 'pending')").execute(store.pool()).await?;
    assert_eq!(deliver(&router, "with a wrong signature", succeeded, b"a guess").await?, 401);
    assert_eq!(deliver(&router, "the provider's resend", succeeded, SECRET).await?, 204);
    assert_eq!(deliver(&router, "the same event again", succeeded, SECRET).await?, 204);

    sqlx::query("INSERT INTO payments VALUES ('ch_2', 'pending')").execute(store.pool()).await?;
    let failed = r#"{"id": "evt_2", "type": "charge.failed", "charge": "ch_2"}"#;
    assert_eq!(deliver(&router, "another charge has failed", failed, SECRET).await?, 204);
    let unrelated = r#"{"id": "evt_3", "type": "customer.created"}"#;
    assert_eq!(deliver(&router, "an event without a charge", unrelated, SECRET).await?, 204);

    let shipped: Vec<String> =
        sqlx::query_scalar("SELECT payment FROM shipments").fetch_all(store.pool()).await?;
    println!("shipped: {shipped:?}");
    assert_eq!(shipped, ["ch_1"]);
    Ok(())
}

#[test]
fn the_order_is_shipped_once() -> Result<(), BoxError> {
    main()
}
