//! A handler for `repeatable`, which reserves nothing.

use axum::{
    Extension, Json,
    extract::{Path, State},
    http::StatusCode,
};
use idem::Problem;
use serde_json::json;
use uuid::Uuid;

use super::{
    app::App,
    payment::{BOOK, Form},
};
use crate::{account::Account, provider::Outcome};

pub(super) const TABLE: &str = "
    CREATE TABLE IF NOT EXISTS payments (id text PRIMARY KEY, order_id text, card text, declined boolean);
    CREATE UNIQUE INDEX IF NOT EXISTS one_payment ON payments (order_id) WHERE NOT declined";

/// Adds a payment, or returns the one that the order has and that is not declined.
const PAYMENT: &str = "INSERT INTO payments VALUES ($1, $2, $3, false)
    ON CONFLICT (order_id) WHERE NOT declined DO UPDATE SET card = payments.card RETURNING id, card";
const ORDER: &str = "SELECT cents, state FROM orders WHERE id = $1 AND account = $2";
const DECLINE: &str = "UPDATE payments SET declined = true WHERE id = $1";

pub(super) async fn pay(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(id): Path<String>,
    Json(Form { card }): Json<Form>,
) -> Result<StatusCode, Problem> {
    let pool = app.store.pool();
    let order = sqlx::query_as(ORDER).bind(&id).bind(&account).fetch_optional(pool).await?;
    let (cents, state): (i64, String) =
        order.ok_or(Problem::new(StatusCode::NOT_FOUND, "There is no such order"))?;
    // A tab from last week must not reach the provider, which has forgotten the key by now.
    if state == "paid" {
        return Ok(StatusCode::CREATED);
    }
    let payment = sqlx::query_as(PAYMENT).bind(Uuid::new_v4().to_string()).bind(&id).bind(&card);
    let (payment, card): (String, String) = payment.fetch_one(pool).await?;

    let body = json!({ "card": card, "cents": cents });
    match app.provider.create("charges", &format!("payment {payment}"), &body).await {
        Ok(Outcome::Done { id: charge }) => {
            sqlx::query(BOOK).bind(&id).bind(&charge).execute(pool).await?;
            Ok(StatusCode::CREATED)
        }
        Ok(Outcome::Declined) => {
            sqlx::query(DECLINE).bind(&payment).execute(pool).await?;
            Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "The card was declined"))
        }
        Ok(Outcome::GivenUp) | Err(_) => Err(Problem::new(StatusCode::BAD_GATEWAY, "No result yet")),
    }
}
