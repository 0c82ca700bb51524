//! Handlers that are **not** safe to run again. Do not copy them.

use axum::{Extension, Json, extract::State, http::StatusCode};
use uuid::Uuid;

use crate::shop::{Shop, User, internal};

type Paid = Result<(StatusCode, Json<String>), StatusCode>;

/// Each retry has another key, so the bank charges again.
pub(crate) async fn random_key(
    State(shop): State<Shop>,
    Extension(user): Extension<User>,
    Json(id): Json<String>,
) -> Paid {
    let payment = shop.payment(&user, &id).await?;
    shop.charge_and_book(&Uuid::new_v4().to_string(), &payment).await
}

/// Once a run or a webhook has booked the charge, the retry counts that booking, and so gets another key.
pub(crate) async fn counting_key(
    State(shop): State<Shop>,
    Extension(user): Extension<User>,
    Json(id): Json<String>,
) -> Paid {
    let payment = shop.payment(&user, &id).await?;
    let earlier = bookings_of(&shop, &payment.order).await?;
    shop.charge_and_book(&format!("order {} number {earlier}", payment.order), &payment).await
}

/// The bank takes each further payment of the order for a repeat of the first.
pub(crate) async fn order_key(
    State(shop): State<Shop>,
    Extension(user): Extension<User>,
    Json(id): Json<String>,
) -> Paid {
    let payment = shop.payment(&user, &id).await?;
    shop.charge_and_book(&format!("order {}", payment.order), &payment).await
}

/// It never pays twice. But after a crash that follows the booking, no retry gets the success.
pub(crate) async fn already_paid(
    State(shop): State<Shop>,
    Extension(user): Extension<User>,
    Json(id): Json<String>,
) -> Paid {
    let payment = shop.payment(&user, &id).await?;
    let earlier = bookings_of(&shop, &payment.order).await?;
    let response = shop.charge_and_book(&format!("payment {id}"), &payment).await?;
    if bookings_of(&shop, &payment.order).await? == earlier {
        Err(StatusCode::CONFLICT)
    } else {
        Ok(response)
    }
}

async fn bookings_of(shop: &Shop, order: &str) -> Result<i64, StatusCode> {
    let count = sqlx::query_scalar("SELECT count(*) FROM bookings WHERE order_id = $1").bind(order);
    count.fetch_one(&shop.pool).await.map_err(internal)
}
