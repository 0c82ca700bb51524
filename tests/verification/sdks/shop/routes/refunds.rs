//! A partial refund, which has a row of its own.

use std::time::Duration;

use axum::{
    Extension, Json,
    extract::{Path, State},
    http::StatusCode,
};
use idem::prelude::*;
use serde_json::{Value, json};
use uuid::Uuid;

use super::app::App;
use crate::{account::Account, provider::Outcome};

pub(super) const TABLE: &str = "CREATE TABLE IF NOT EXISTS refunds (
    id text PRIMARY KEY,
    account text NOT NULL,
    order_id text NOT NULL,
    cents bigint NOT NULL,
    state text NOT NULL, -- 'open', 'reserved' or 'paid'
    refund text
)";

const CREATE: &str = "INSERT INTO refunds (id, account, order_id, cents, state)
    SELECT $1, account, id, $4, 'open' FROM orders
    WHERE id = $2 AND account = $3 AND state = 'paid' AND $4 > 0 AND $4 <= cents - refunded";

/// `POST /orders/{id}/refunds`. A real shop also checks that the signed-in user may grant a refund.
pub(super) async fn create(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(order): Path<String>,
    Json(cents): Json<i64>,
) -> Result<(StatusCode, Json<Value>), Problem> {
    let id = Uuid::new_v4().to_string();
    let create = sqlx::query(CREATE).bind(&id).bind(&order).bind(&account).bind(cents);
    if create.execute(app.store.pool()).await?.rows_affected() == 0 {
        return Err(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "This amount cannot be refunded"));
    }
    Ok((StatusCode::CREATED, Json(json!({ "id": id }))))
}

const READ: &str = "SELECT cents, state FROM refunds WHERE id = $1 AND account = $2";

/// `GET /refunds/{id}`
pub(super) async fn read(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(id): Path<String>,
) -> Result<Json<Value>, Problem> {
    let row = sqlx::query_as(READ).bind(&id).bind(&account).fetch_optional(app.store.pool()).await?;
    let (cents, state): (i64, String) =
        row.ok_or(Problem::new(StatusCode::NOT_FOUND, "There is no such refund"))?;
    Ok(Json(json!({ "cents": cents, "state": state })))
}

/// Stops a second click on this refund.
const RESERVE_ROW: &str = "UPDATE refunds SET state = 'reserved'
    WHERE id = $1 AND account = $2 AND state = 'open' RETURNING order_id, cents";
/// Stops different refunds that together exceed the order's price.
const RESERVE_AMOUNT: &str = "UPDATE orders SET refunded = refunded + $2
    WHERE id = $1 AND $2 <= cents - refunded RETURNING charge";

const BOOK: &str = "UPDATE refunds SET state = 'paid', refund = $2 WHERE id = $1";
const RELEASE_ROW: &str = "UPDATE refunds SET state = 'open' WHERE id = $1";
const RELEASE_AMOUNT: &str = "UPDATE orders SET refunded = refunded - $2 WHERE id = $1";

/// `POST /refunds/{id}/payment`
pub(super) async fn pay_out(
    mut op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(id): Path<String>,
) -> Result<Reply, Problem> {
    let (order, cents, charge): (String, i64, String) = app
        .store
        .step(&mut op, "reserve", async |tx| {
            let row = sqlx::query_as(RESERVE_ROW).bind(&id).bind(&account).fetch_optional(&mut **tx).await?;
            let (order, cents): (String, i64) =
                row.ok_or(Problem::new(StatusCode::CONFLICT, "The refund was not open"))?;
            let reserve = sqlx::query_scalar(RESERVE_AMOUNT).bind(&order).bind(cents);
            let charge = reserve.fetch_optional(&mut **tx).await?;
            let charge = charge.ok_or(Problem::new(StatusCode::CONFLICT, "Not that much is left"))?;
            Ok((order, cents, charge))
        })
        .await?;

    let body = json!({ "charge": charge, "cents": cents });
    let name = EffectName::new("refund").input(&body).reference(&id);
    let keyed = Effect::keyed(Duration::from_hours(6));
    let outcome =
        op.effect(name, keyed, async |key| app.provider.create("refunds", &key.hex(), &body).await).await?;

    let mut tx = app.store.begin(op).await?;
    let Outcome::Done { id: refund } = outcome else {
        sqlx::query(RELEASE_ROW).bind(&id).execute(&mut *tx).await?;
        sqlx::query(RELEASE_AMOUNT).bind(&order).bind(cents).execute(&mut *tx).await?;
        return Ok(tx
            .complete(Problem::new(StatusCode::PAYMENT_REQUIRED, "The refund was declined"))
            .await?);
    };
    sqlx::query(BOOK).bind(&id).bind(&refund).execute(&mut *tx).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(json!({ "refund": refund })))).await?)
}
