//! The usual recipe: insert the key, do the work, store the answer. It has no mark before the provider's call
//! and no fencing token. Its pool has sqlx's defaults.

use axum::{
    Json, Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use idem::{BoxError, store::Key};
use sqlx::{
    PgPool,
    postgres::{PgConnectOptions, PgPoolOptions},
};

use crate::{CHARGE, CONNECTIONS, ORDER};

pub(crate) const TABLES: &str = "
CREATE TABLE orders (item text, charge text);
CREATE TABLE recipe (
  key text NOT NULL, user_id bigint NOT NULL, request_hash text NOT NULL,
  status text NOT NULL CHECK (status IN ('in_progress', 'completed', 'failed')),
  response_code int, response_body bytea, locked_at timestamptz NOT NULL DEFAULT now(),
  expires_at timestamptz NOT NULL DEFAULT now() + interval '24 hours', PRIMARY KEY (user_id, key));
CREATE INDEX ON recipe (expires_at)";

const CLAIM: &str = "INSERT INTO recipe VALUES ($1, $2, $3, 'in_progress') ON CONFLICT DO NOTHING";
const REPLAY: &str = "SELECT response_body FROM recipe WHERE key = $1 AND user_id = $2 AND request_hash = $3";
const COMPLETE: &str = "
UPDATE recipe SET status = 'completed', response_code = 201, response_body = $3 WHERE key = $1 AND user_id = $2";

pub(crate) fn app(server: PgConnectOptions) -> Router {
    let pool = PgPoolOptions::new().max_connections(CONNECTIONS).connect_lazy_with(server);
    let route = |has_order: bool| {
        let pool = pool.clone();
        post(move |headers: HeaderMap, Json(item): Json<String>| async move {
            (StatusCode::CREATED, answer(&pool, &headers, &item, has_order).await.expect("an answer"))
        })
    };
    Router::new().route("/charges", route(true)).route("/once", route(false))
}

async fn answer(
    pool: &PgPool,
    headers: &HeaderMap,
    item: &str,
    has_order: bool,
) -> Result<Vec<u8>, BoxError> {
    let header = |name: &str| headers.get(name).and_then(|it| it.to_str().ok()).ok_or("a header is missing");
    let (key, account, hash) =
        (header("idempotency-key")?, header("account")?.parse::<i64>()?, Key::digest(item));
    if sqlx::query(CLAIM).bind(key).bind(account).bind(hash.as_str()).execute(pool).await?.rows_affected()
        == 0
    {
        return Ok(sqlx::query_scalar(REPLAY)
            .bind(key)
            .bind(account)
            .bind(hash.as_str())
            .fetch_one(pool)
            .await?);
    }
    let body = format!("\"{CHARGE}\"").into_bytes();
    let complete = sqlx::query(COMPLETE).bind(key).bind(account).bind(&body);
    if has_order {
        let mut tx = pool.begin().await?;
        sqlx::query(ORDER).bind(item).bind(CHARGE).execute(&mut *tx).await?;
        complete.execute(&mut *tx).await?;
        tx.commit().await?;
    } else {
        complete.execute(pool).await?;
    }
    Ok(body)
}
