//! A handler for `at_most_once`, which reserves the order by itself.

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
    payment::{BOOK, Form, RELEASE, RESERVE},
};
use crate::{account::Account, provider::Outcome};

pub(super) async fn pay(
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Path(id): Path<String>,
    Json(Form { card }): Json<Form>,
) -> Result<StatusCode, Problem> {
    let pool = app.store.pool();
    let row = sqlx::query_scalar(RESERVE).bind(&id).bind(&account).fetch_optional(pool).await?;
    let cents: i64 =
        row.ok_or(Problem::new(StatusCode::CONFLICT, "The order was not open for this payment"))?;

    let body = json!({ "card": card, "cents": cents });
    match app.provider.create("charges", &Uuid::new_v4().to_string(), &body).await {
        Ok(Outcome::Done { id: charge }) => {
            sqlx::query(BOOK).bind(&id).bind(&charge).execute(pool).await?;
            Ok(StatusCode::CREATED)
        }
        Ok(Outcome::Declined) => {
            sqlx::query(RELEASE).bind(&id).execute(pool).await?;
            Err(Problem::new(StatusCode::PAYMENT_REQUIRED, "The card was declined"))
        }
        // The card may be charged, so the order stays reserved.
        Ok(Outcome::GivenUp) | Err(_) => Err(Problem::new(StatusCode::BAD_GATEWAY, "No result yet")),
    }
}
