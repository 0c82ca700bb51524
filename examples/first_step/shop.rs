//! The shop, which knows nothing of idem. Its handler is safe to run again.

use std::{error::Error, sync::Arc};

use axum::{
    Extension, Json,
    extract::{Request, State},
    http::{self, StatusCode},
    middleware::Next,
    response::Response,
};
use sqlx::{SqlitePool, sqlite::SqlitePoolOptions};

use crate::bank::Bank;

/// The checkout has stored each payment that the customer wants to make. One order can have several.
const TABLES: &str = "
    CREATE TABLE payments (id text PRIMARY KEY, account bigint, order_id text, card text, cents bigint);
    CREATE TABLE bookings (charge text, order_id text);
    INSERT INTO payments VALUES ('deposit', 42, 'o1', 'good', 500), ('balance', 42, 'o1', 'good', 500),
        ('first card', 42, 'o2', 'expired', 900), ('second card', 42, 'o2', 'good', 900)";

/// With this index, the handler, its retry and the bank's webhook book a charge once.
pub(crate) const UNIQUE_INDEX: &str = "CREATE UNIQUE INDEX one_booking ON bookings (charge)";

#[derive(Clone)]
pub(crate) struct Shop {
    pub(crate) pool: SqlitePool,
    bank: Arc<dyn Bank>,
}

pub(crate) struct Payment {
    pub(crate) order: String,
    card: String,
    cents: i64,
}

#[derive(Clone)]
pub(crate) struct User {
    pub(crate) id: i64,
}

/// Stands for a check of a session or a signed token.
pub(crate) async fn authenticate(mut request: Request, next: Next) -> Result<Response, StatusCode> {
    let id = request.headers().get("authorization").and_then(|token| token.to_str().ok()?.parse().ok());
    request.extensions_mut().insert(User { id: id.ok_or(StatusCode::UNAUTHORIZED)? });
    Ok(next.run(request).await)
}

/// The provider key comes from the id of the payment, so every run sends the same one.
pub(crate) async fn pay(
    State(shop): State<Shop>,
    Extension(user): Extension<User>,
    Json(id): Json<String>,
) -> Result<(StatusCode, Json<String>), StatusCode> {
    let payment = shop.payment(&user, &id).await?;
    shop.charge_and_book(&format!("payment {id}"), &payment).await
}

impl Shop {
    pub(crate) async fn open(bank: Arc<dyn Bank>, index: &'static str) -> Result<Self, sqlx::Error> {
        // Each connection would have a database of its own.
        let pool = SqlitePoolOptions::new().max_connections(1).test_before_acquire(false);
        let pool = pool.connect("sqlite::memory:").await?;
        sqlx::raw_sql(TABLES).execute(&pool).await?;
        sqlx::raw_sql(index).execute(&pool).await?;
        Ok(Self { pool, bank })
    }

    pub(crate) async fn payment(&self, user: &User, id: &str) -> Result<Payment, StatusCode> {
        let find =
            sqlx::query_as("SELECT order_id, card, cents FROM payments WHERE id = $1 AND account = $2");
        let row = find.bind(id).bind(user.id).fetch_optional(&self.pool).await.map_err(internal)?;
        let (order, card, cents) = row.ok_or(StatusCode::NOT_FOUND)?;
        Ok(Payment { order, card, cents })
    }

    pub(crate) async fn charge_and_book(
        &self,
        key: &str,
        payment: &Payment,
    ) -> Result<(StatusCode, Json<String>), StatusCode> {
        let called = self.bank.charge(key, &payment.card, payment.cents).await;
        let charge = called.map_err(|_| StatusCode::BAD_GATEWAY)?.ok_or(StatusCode::PAYMENT_REQUIRED)?;
        self.book(&charge, &payment.order).await.map_err(internal)?;
        Ok((StatusCode::CREATED, Json(charge)))
    }

    /// The bank's webhook calls this too.
    pub(crate) async fn book(&self, charge: &str, order: &str) -> Result<(), sqlx::Error> {
        let add = sqlx::query("INSERT INTO bookings VALUES ($1, $2) ON CONFLICT DO NOTHING");
        add.bind(charge).bind(order).execute(&self.pool).await.map(drop)
    }

    pub(crate) async fn bookings(&self) -> Result<i64, sqlx::Error> {
        sqlx::query_scalar("SELECT count(*) FROM bookings").fetch_one(&self.pool).await
    }
}

pub(crate) fn internal(error: impl Error) -> StatusCode {
    tracing::error!(%error, "the shop's database has failed");
    StatusCode::INTERNAL_SERVER_ERROR
}

/// Returns the request with which the customer confirms one of the stored payments.
pub(crate) fn request(payment: &str) -> Result<http::Request<String>, http::Error> {
    let request = http::Request::post("/payments").header("authorization", "42");
    request.header("content-type", "application/json").body(format!("{payment:?}"))
}
