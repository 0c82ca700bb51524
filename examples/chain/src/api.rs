//! The API: a step, a charge, and the transaction that ends the operation.

use std::{net::SocketAddr, time::Duration};

use axum::{Extension, Json, extract::State, http::StatusCode};
use idem::{
    BoxError, Effect, Engine, Idempotency, Operation, Policy, PostgresStore, Problem, Reply, outbox::Message,
    service::Service,
};
use tokio::net::TcpListener;

use super::{
    broker::CHARGED,
    gateway::{Charge, Gateway, Order},
};

/// A short lease, so that the operations of a killed process are taken over soon.
const LEASE: Duration = Duration::from_millis(1500);

#[derive(Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Account(String);

#[derive(Clone)]
struct Shop {
    store: PostgresStore,
    gateway: Gateway,
}

/// Serves until it is killed.
///
/// # Errors
/// The database is not available, or the port is in use.
pub(crate) async fn serve(
    database: &str,
    gateway: SocketAddr,
    listen: SocketAddr,
    ready: fn(SocketAddr),
) -> Result<(), BoxError> {
    let store = PostgresStore::connect(database).await?;
    store.check().await?;
    let engine = Engine::new(store.clone());
    let shop = Shop { store: store.clone(), gateway: Gateway { address: gateway } };
    let mut service = Service::new(&engine, &store, shop.clone());
    let idem = Idempotency::for_account::<Account>(engine).policy(Policy::default().lease(LEASE));
    let routes = service
        .route("POST /charges", idem.resumable(charge))
        .layer(Extension(Account("the only shop".to_owned()))) // stands for authentication
        .with_state(shop);
    // The relay is a process of its own.
    service.without_relay().start();
    let listener = TcpListener::bind(listen).await?;
    ready(listener.local_addr()?);
    Ok(axum::serve(listener, routes).await?)
}

/// After a kill at any point, the next request with the key, or else the worker, continues after the last commit.
async fn charge(
    mut op: Operation,
    State(shop): State<Shop>,
    Json(order): Json<Order>,
) -> Result<Reply, Problem> {
    let draft: i64 = shop
        .store
        .step(&mut op, "drafted", async |tx| {
            let insert = sqlx::query_scalar("INSERT INTO draft (reference) VALUES ($1) RETURNING id");
            Ok(insert.bind(&order.reference).fetch_one(&mut **tx).await?)
        })
        .await?;

    let charge: Charge = op
        .effect("charge", Effect::keyed(Duration::from_hours(6)), async |key| {
            Ok(shop.gateway.charge(&order, Some(&key.hex())).await?)
        })
        .await?;

    let mut tx = shop.store.begin(op).await?;
    sqlx::query("INSERT INTO orders (draft, reference, charge) VALUES ($1, $2, $3)")
        .bind(draft)
        .bind(&order.reference)
        .bind(&charge.id)
        .execute(&mut *tx)
        .await?;
    tx.emit(Message::json(CHARGED, &order)?).await?;
    Ok(tx.complete((StatusCode::CREATED, Json(charge))).await?)
}
