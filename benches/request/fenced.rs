//! SQL by hand that is as safe as idem's charge: it has a start record, a recorded result and a fencing token.
//!
//! It takes every shortcut that sqlx allows. The start record goes with the claim, the result waits for no disk, the
//! order and the response are one round trip, and no ping precedes a query. It lacks what a measured request does
//! not reach, such as the takeover, and it stores no request for a worker.

use std::path::Path;

use axum::{
    Json, Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use idem::{BoxError, store::Key};
use sqlx::{
    PgPool, SqlitePool,
    postgres::{PgConnectOptions, PgPoolOptions},
};

use crate::{CHARGE, pools, recipe};

pub(crate) const TABLE: &str = "
CREATE TABLE fenced (
  key text NOT NULL, user_id bigint NOT NULL, request_hash text NOT NULL, status text NOT NULL,
  token bigint NOT NULL DEFAULT 1, call_started_at timestamptz NOT NULL DEFAULT now(), charge text,
  response_code int, response_body bytea, lease_until timestamptz NOT NULL DEFAULT now() + interval '90 seconds',
  expires_at timestamptz NOT NULL DEFAULT now() + interval '24 hours', PRIMARY KEY (user_id, key));
CREATE INDEX ON fenced (expires_at)";
const SQLITE_TABLE: &str = "
CREATE TABLE fenced (
  key text NOT NULL, user_id int NOT NULL, request_hash text NOT NULL, status text NOT NULL,
  token int NOT NULL DEFAULT 1, call_started_at int NOT NULL DEFAULT (unixepoch()), charge text,
  response_code int, response_body blob, lease_until int NOT NULL DEFAULT (unixepoch() + 90),
  expires_at int NOT NULL DEFAULT (unixepoch() + 86400), PRIMARY KEY (user_id, key));
CREATE INDEX fenced_expiry ON fenced (expires_at)";

const CLAIM: &str = "
INSERT INTO fenced (key, user_id, request_hash, status) VALUES ($1, $2, $3, 'in_progress')
ON CONFLICT DO NOTHING RETURNING token";
const RESULT: &str = "
UPDATE fenced SET charge = $4
WHERE key = $1 AND user_id = $2 AND token = $3 AND set_config('synchronous_commit', 'off', true) IS NOT NULL";
const END: &str = "
WITH k AS (
  UPDATE fenced SET status = 'completed', response_code = 201, response_body = $6
  WHERE key = $1 AND user_id = $2 AND token = $3 RETURNING 1)
INSERT INTO orders (item, charge) SELECT $5, $4 FROM k";
const SQLITE_RESULT: &str = "
PRAGMA synchronous = NORMAL;
UPDATE fenced SET charge = $4 WHERE key = $1 AND user_id = $2 AND token = $3;
PRAGMA synchronous = FULL";
const SQLITE_END: &str = "
BEGIN IMMEDIATE;
UPDATE fenced SET status = 'completed', response_code = 201, response_body = $6
WHERE key = $1 AND user_id = $2 AND token = $3;
INSERT INTO orders (item, charge) SELECT $5, $4 WHERE changes() = 1;
COMMIT";

pub(crate) fn on_postgres(server: &PgConnectOptions) -> Router {
    postgres_app(pools::open(PgPoolOptions::new().test_before_acquire(false), server))
}

pub(crate) async fn on_sqlite(folder: &Path) -> Router {
    sqlite_app(recipe::sqlite_pool(&folder.join("fenced.db"), SQLITE_TABLE, false).await)
}

/// The same handler for each database.
macro_rules! app {
    ($name:ident, $pool:ty, $result:expr, $end:expr) => {
        fn $name(pool: $pool) -> Router {
            let charge = async |pool: $pool, headers: HeaderMap, item: String| {
                let header =
                    |name: &str| headers.get(name).and_then(|it| it.to_str().ok()).ok_or("no header");
                let key = header("idempotency-key")?;
                let account: i64 = header("account")?.parse()?;
                let hash = Key::digest(&item);
                let claim = sqlx::query_scalar(CLAIM).bind(key).bind(account).bind(hash.as_str());
                let token: i64 = claim.fetch_all(&pool).await?.pop().ok_or("the key is not free")?;
                let fenced =
                    |sql: &'static str| sqlx::query(sql).bind(key).bind(account).bind(token).bind(CHARGE);
                let body = format!("\"{CHARGE}\"").into_bytes();
                for write in [fenced($result), fenced($end).bind(&item).bind(&body)] {
                    if write.execute(&pool).await?.rows_affected() == 0 {
                        return Err("another owner has the key".into());
                    }
                }
                Ok::<Vec<u8>, BoxError>(body)
            };
            let handler = move |headers: HeaderMap, Json(item): Json<String>| async move {
                (StatusCode::CREATED, charge(pool, headers, item).await.expect("a response"))
            };
            Router::new().route("/charges", post(handler))
        }
    };
}

app!(postgres_app, PgPool, RESULT, END);
app!(sqlite_app, SqlitePool, SQLITE_RESULT, SQLITE_END);
