//! The charge as a workflow of durare: one step and one transaction. Its pool is as large as the others.

use std::sync::Arc;

use axum::{
    Json, Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use durare::{DurableContext, DurableEngine, PostgresProvider, Result, Tx, WorkflowOptions, params};
use sqlx::{ConnectOptions as _, postgres::PgConnectOptions};
use their_sqlx::postgres::PgPoolOptions;

use crate::{CHARGE, CONNECTIONS};

#[durare::step]
async fn pay(ctx: &DurableContext) -> Result<String> {
    Ok(CHARGE.to_owned())
}

#[durare::transaction]
async fn order(ctx: &DurableContext, tx: &mut Tx<'_>, item: String, paid: String) -> Result<()> {
    tx.execute("INSERT INTO orders (item, charge) VALUES (?, ?)", &params![item, paid]).await.map(drop)
}

#[durare::workflow]
async fn charge(ctx: DurableContext, item: String) -> Result<String> {
    let paid = pay(&ctx).await?;
    order(&ctx, item, paid.clone()).await?;
    Ok(paid)
}

pub(crate) async fn app(server: &PgConnectOptions) -> Router {
    // It gets the cheapest pool: no test before a use.
    let pool = PgPoolOptions::new().max_connections(CONNECTIONS).test_before_acquire(false);
    let pool = pool.connect_lazy(server.to_url_lossy().as_str()).expect("a pool");
    let same = pool.clone();
    crate::pools::close_later(async move { same.close().await });
    let engine =
        Arc::new(DurableEngine::new(Arc::new(PostgresProvider::from_pool(pool))).await.expect("an engine"));
    engine.launch().await.expect("a launch");
    let answer = move |headers: HeaderMap, Json(item): Json<String>| async move {
        let id = ["account", "idempotency-key"].map(|name| headers[name].to_str().expect("text")).join(" ");
        let run = engine.start_with(Charge, item, WorkflowOptions::with_id(id)).await.expect("a workflow");
        (StatusCode::CREATED, Json(run.await.expect("a charge")))
    };
    Router::new().route("/charges", post(answer))
}
