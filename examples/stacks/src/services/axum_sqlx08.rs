//! axum and sqlx 0.8, with traces that reach the messages and the worker.

use axum::{
    Extension, Json,
    extract::{Request, State},
    http::StatusCode,
    middleware::{self, Next},
    response::Response,
};
use idem::{
    BoxError, Idempotency, Operation, Problem, Reply, outbox::Message, service::Service, trace::TraceContext,
};
use sqlx::PgPool;
use stacks::drivers::sqlx08::Sqlx08;
use tokio::net::TcpListener;
use tracing::Instrument as _;

use crate::shop::{ACCOUNT, Account, Shop};

#[tracing::instrument(skip_all)]
async fn charge(
    mut op: Operation,
    State((shop, pool)): State<(Shop, PgPool)>,
    Json(item): Json<String>,
) -> Result<Reply, Problem> {
    let charge = shop.charge_card(&mut op).await?;
    let mut tx = shop.store.begin_with(Sqlx08::begin(&pool), op).await?;
    let insert = sqlx::query("INSERT INTO orders (item, charge) VALUES ($1, $2)");
    insert.bind(&item).bind(&charge).execute(&mut *tx.0).await?;
    tx.emit(Message::json("order.charged", &charge)?).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
}

/// Continues the client's trace. A traced service has such a middleware already.
async fn traced(request: Request, next: Next) -> Response {
    let span = tracing::info_span!("request");
    let [parent, state] = ["traceparent", "tracestate"]
        .map(|name| request.headers().get(name).and_then(|it| it.to_str().ok()).unwrap_or_default());
    if let Some(context) = TraceContext::parse(parent, state) {
        context.adopt(&span);
    }
    next.run(request).instrument(span).await
}

pub async fn serve(shop: Shop, url: &str, listener: TcpListener) -> Result<(), BoxError> {
    let state = (shop.clone(), PgPool::connect(url).await?);
    let mut service = Service::new(&shop.engine, &shop.store, state.clone());
    let idem = Idempotency::for_account::<Account>(shop.engine);
    let app = service.route("POST /charges", idem.resumable(charge));
    let app = app.layer(Extension(ACCOUNT)).layer(middleware::from_fn(traced));
    // Another program publishes the events.
    service.without_relay().start();
    Ok(axum::serve(listener, app.with_state(state)).await?)
}
