//! The route that reserves a unit, creates its session, and queues its deadline.

use axum::{Extension, Json, extract::State, http::StatusCode};
use idem::prelude::*;
use serde_json::json;
use uuid::Uuid;

use super::{
    app::{Account, App},
    deadline::deadline_of,
    outcome::{Outcome, book},
    remote::{KEYED, Page},
};

pub(crate) const SESSION: EffectName<Option<Page>> = EffectName::new("session");

const TAKE_UNIT: &str = "UPDATE stock SET units = units - 1 WHERE item = $1 AND units > 0 RETURNING cents";
const ADD_ORDER: &str = "INSERT INTO orders (id, account, item, state) VALUES ($1, $2, $3, 'reserved')";
const SET_SESSION: &str = "UPDATE orders SET session = $2 WHERE id = $1";

/// Returns the id of the new order, and its price.
async fn reserve(
    op: &mut Operation,
    app: &App,
    account: i64,
    item: &str,
) -> Result<(String, i64), idem::Error> {
    app.store
        .step(op, "reserve", async |tx| {
            let cents = sqlx::query_scalar(TAKE_UNIT).bind(item).fetch_optional(&mut **tx).await?;
            let cents = cents.ok_or(Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "Sold out"))?;
            let order = Uuid::new_v4().to_string();
            sqlx::query(ADD_ORDER).bind(&order).bind(account).bind(item).execute(&mut **tx).await?;
            Ok((order, cents))
        })
        .await
}

pub(crate) async fn checkout(
    mut op: Operation,
    State(app): State<App>,
    Extension(Account(account)): Extension<Account>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let (order, cents) = reserve(&mut op, &app, account, &item).await?;

    // It sends no `expires_at`, for which a repeat after an outage would be refused.
    let create = async |key: ProviderKey| app.provider.create(&key, &order, cents).await;
    let page = op.effect(SESSION.reference(&order), KEYED, create).await?;

    let mut tx = app.store.begin(op).await?;
    let Some(page) = page else {
        // Nobody has the address of a page, so nobody can pay.
        book(&mut tx, &order, Outcome::Released).await?;
        return Ok(tx
            .complete((StatusCode::PAYMENT_REQUIRED, Json("The provider has refused the order")))
            .await?);
    };
    sqlx::query(SET_SESSION).bind(&order).bind(&page.session).execute(&mut *tx).await?;
    tx.emit(deadline_of(&order, 0)?).await?;
    let response = match page.url {
        Some(url) => (StatusCode::CREATED, Json(json!({ "order": order, "url": url }))),
        // A reconciliation has found the session after its end. The deadline books that.
        None => (StatusCode::GONE, Json(json!("The checkout has expired"))),
    };
    Ok(tx.complete(response).await?)
}
