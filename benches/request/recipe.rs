//! The usual recipe: insert the key, do the work, store the answer. It has no mark before the provider's call
//! and no fencing token. As people write it, its pool has sqlx's defaults. At its best, it sends no ping before
//! a query, and the order and the answer go in one round trip.

use std::{path::Path, time::Duration};

use axum::{
    Json, Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use idem::{BoxError, store::Key};
use sqlx::{
    PgPool, SqlitePool,
    postgres::{PgConnectOptions, PgPoolOptions},
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous},
};

use crate::{CHARGE, ORDER, ORDERS, pools};

pub(crate) const TABLE: &str = "
CREATE TABLE recipe (
  key text NOT NULL, user_id bigint NOT NULL, request_hash text NOT NULL,
  status text NOT NULL CHECK (status IN ('in_progress', 'completed', 'failed')),
  response_code int, response_body bytea, locked_at timestamptz NOT NULL DEFAULT now(),
  expires_at timestamptz NOT NULL DEFAULT now() + interval '24 hours', PRIMARY KEY (user_id, key));
CREATE INDEX ON recipe (expires_at)";
const SQLITE_TABLE: &str = "
CREATE TABLE recipe (
  key text NOT NULL, user_id int NOT NULL, request_hash text NOT NULL,
  status text NOT NULL CHECK (status IN ('in_progress', 'completed', 'failed')),
  response_code int, response_body blob, locked_at int NOT NULL DEFAULT (unixepoch()),
  expires_at int NOT NULL DEFAULT (unixepoch() + 86400), PRIMARY KEY (user_id, key));
CREATE INDEX recipe_expiry ON recipe (expires_at)";

const CLAIM: &str = "
INSERT INTO recipe (key, user_id, request_hash, status) VALUES ($1, $2, $3, 'in_progress') ON CONFLICT DO NOTHING";
const REPLAY: &str = "SELECT response_body FROM recipe WHERE key = $1 AND user_id = $2 AND request_hash = $3";
const COMPLETE: &str = "
UPDATE recipe SET status = 'completed', response_code = 201, response_body = $3 WHERE key = $1 AND user_id = $2";
const BOTH: &str = "
WITH o AS (INSERT INTO orders (item, charge) VALUES ($4, $5))
UPDATE recipe SET status = 'completed', response_code = 201, response_body = $3 WHERE key = $1 AND user_id = $2";
const SQLITE_BOTH: &str = "
BEGIN IMMEDIATE; INSERT INTO orders (item, charge) VALUES ($4, $5);
UPDATE recipe SET status = 'completed', response_code = 201, response_body = $3 WHERE key = $1 AND user_id = $2;
COMMIT";

/// The recipe as people write it, and at its best.
pub(crate) fn on_postgres(server: &PgConnectOptions) -> [Router; 2] {
    [None, Some(BOTH)].map(|both| {
        let pool = PgPoolOptions::new().test_before_acquire(both.is_none());
        postgres_app(&pools::open(pool, server), both, Duration::ZERO)
    })
}

/// The recipe as people write it, with a provider that takes this long.
pub(crate) fn with_provider(server: &PgConnectOptions, takes: Duration) -> Router {
    postgres_app(&pools::open(PgPoolOptions::new(), server), None, takes)
}

/// Each has its own file.
pub(crate) async fn on_sqlite(folder: &Path) -> [Router; 2] {
    let app = async |file: &str, both: Option<&'static str>| {
        sqlite_app(&sqlite_pool(&folder.join(file), SQLITE_TABLE, both.is_none()).await, both, Duration::ZERO)
    };
    [app("recipe.db", None).await, app("best.db", Some(SQLITE_BOTH)).await]
}

/// One connection is the fastest, since SQLite's waiters for the write lock sleep.
pub(crate) async fn sqlite_pool(file: &Path, keys: &'static str, pings: bool) -> SqlitePool {
    let options = SqliteConnectOptions::new().filename(file).create_if_missing(true);
    let options = options.journal_mode(SqliteJournalMode::Wal).synchronous(SqliteSynchronous::Full);
    let pool =
        SqlitePoolOptions::new().max_connections(1).test_before_acquire(pings).connect_lazy_with(options);
    for table in [ORDERS, keys] {
        sqlx::raw_sql(table).execute(&pool).await.expect("a table");
    }
    pool
}

/// The same handlers for each database. `both` writes the order and the answer at once.
macro_rules! app {
    ($name:ident, $pool:ty) => {
        fn $name(pool: &$pool, both: Option<&'static str>, provider: Duration) -> Router {
            let answer = async move |pool: $pool, headers: HeaderMap, item: String, has_order: bool| {
                let header = |name: &str| headers.get(name)?.to_str().ok();
                let (key, account) =
                    header("idempotency-key").zip(header("account")).ok_or("a header is missing")?;
                let (account, hash) = (account.parse::<i64>()?, Key::digest(&item));
                let claim = sqlx::query(CLAIM).bind(key).bind(account).bind(hash.as_str());
                if claim.execute(&pool).await?.rows_affected() == 0 {
                    let replay = sqlx::query_scalar(REPLAY).bind(key).bind(account).bind(hash.as_str());
                    return Ok(replay.fetch_one(&pool).await?);
                }
                if !provider.is_zero() {
                    tokio::time::sleep_until(tokio::time::Instant::now() + provider).await;
                }
                let body = format!("\"{CHARGE}\"").into_bytes();
                let end = |sql: &'static str| sqlx::query(sql).bind(key).bind(account).bind(&body);
                if !has_order {
                    end(COMPLETE).execute(&pool).await?;
                } else if let Some(both) = both {
                    end(both).bind(&item).bind(CHARGE).execute(&pool).await?;
                } else {
                    let mut tx = pool.begin().await?;
                    sqlx::query(ORDER).bind(&item).bind(CHARGE).execute(&mut *tx).await?;
                    end(COMPLETE).execute(&mut *tx).await?;
                    tx.commit().await?;
                }
                Ok::<Vec<u8>, BoxError>(body)
            };
            let route = |has_order: bool| {
                let pool = pool.clone();
                post(move |headers: HeaderMap, Json(item): Json<String>| async move {
                    (StatusCode::CREATED, answer(pool, headers, item, has_order).await.expect("an answer"))
                })
            };
            Router::new().route("/charges", route(true)).route("/once", route(false))
        }
    };
}

app!(postgres_app, PgPool);
app!(sqlite_app, SqlitePool);
