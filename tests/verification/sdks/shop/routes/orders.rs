//! The routes that create and read an order. They move no money, so idem does not wrap them.

use axum::{
    Extension, Json,
    extract::{Path, State},
    http::StatusCode,
};
use idem::Problem;
use serde_json::{Value, json};
use uuid::Uuid;

use super::app::App;
use crate::account::Account;

pub(super) const TABLE: &str = "CREATE TABLE IF NOT EXISTS orders (
    id text PRIMARY KEY,
    account text NOT NULL,
    item text NOT NULL,
    cents bigint NOT NULL,
    state text NOT NULL, -- 'open', 'reserved' or 'paid'
    charge text,
    refunded bigint NOT NULL DEFAULT 0
)";

const CREATE: &str = "INSERT INTO orders (id, account, item, cents, state)
    SELECT $1, $2, name, cents, 'open' FROM items WHERE name = $3";

/// `POST /orders`. The browser names the item, and the price comes from the shop's own table.
pub(super) async fn create(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Json(item): Json<String>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    let id = Uuid::new_v4().to_string();
    let create = sqlx::query(CREATE).bind(&id).bind(&account).bind(&item);
    if create.execute(app.store.pool()).await?.rows_affected() == 0 {
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "There is no such item"));
    }
    Ok((StatusCode::CREATED, Json(json!({ "id": id }))))
}

const READ: &str = "SELECT item, cents, state FROM orders WHERE id = $1 AND account = $2";

/// `GET /orders/{id}`. Another account gets 404.
pub(super) async fn read(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(id): Path<String>,
) -> Result<Json<Value>, Problem> {
    let row = sqlx::query_as(READ).bind(&id).bind(&account).fetch_optional(app.store.pool()).await?;
    let (item, cents, state): (String, i64, String) =
        row.ok_or(Problem::new(StatusCode::NOT_FOUND, "There is no such order"))?;
    Ok(Json(json!({ "item": item, "cents": cents, "state": state })))
}
