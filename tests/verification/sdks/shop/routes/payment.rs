//! The resumable handler that pays an order.

use std::time::Duration;

use axum::{
    Extension, Json,
    extract::{Path, State},
    http::StatusCode,
};
use idem::prelude::*;
use serde_json::json;

use super::app::App;
use crate::{account::Account, provider::Outcome};

pub(super) const RESERVE: &str = "UPDATE orders SET state = 'reserved'
    WHERE id = $1 AND account = $2 AND state = 'open' RETURNING cents";
pub(super) const BOOK: &str = "UPDATE orders SET state = 'paid', charge = $2 WHERE id = $1";
pub(super) const RELEASE: &str = "UPDATE orders SET state = 'open' WHERE id = $1";

/// The form has no amount. `card` is the provider's token for the card.
#[derive(serde::Deserialize)]
pub(super) struct Form {
    pub(super) card: String,
}

/// `POST /orders/{id}/payment`
pub(super) async fn pay(
    mut op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(id): Path<String>,
    Json(Form { card }): Json<Form>,
) -> Result<Reply, Problem> {
    if card.is_empty() {
        return Err(Problem::new(StatusCode::BAD_REQUEST, "Please enter a card").leave_key_free());
    }
    let cents: i64 = app
        .store
        .step(&mut op, "reserve", async |tx| {
            let row = sqlx::query_scalar(RESERVE).bind(&id).bind(&account).fetch_optional(&mut **tx).await?;
            Ok(row.ok_or(Problem::new(StatusCode::CONFLICT, "The order was not open for this payment"))?)
        })
        .await?;

    let body = json!({ "card": card, "cents": cents });
    let name = EffectName::new("charge").input(&body).reference(&id);
    let name = name.give_up_after(Duration::from_mins(5), &Outcome::GivenUp);
    let keyed = Effect::keyed(Duration::from_hours(6));
    let outcome =
        op.effect(name, keyed, async |key| app.provider.create("charges", &key.hex(), &body).await).await?;

    let mut tx = app.store.begin(op).await?;
    let message = match outcome {
        Outcome::Done { id: charge } => {
            sqlx::query(BOOK).bind(&id).bind(&charge).execute(&mut *tx).await?;
            return Ok(tx.complete((StatusCode::CREATED, Json(json!({ "charge": charge })))).await?);
        }
        Outcome::Declined => "The card was declined",
        Outcome::GivenUp => "The provider was unavailable. Please pay again",
    };
    sqlx::query(RELEASE).bind(&id).execute(&mut *tx).await?;
    Ok(tx.complete(Problem::new(StatusCode::PAYMENT_REQUIRED, message)).await?)
}
