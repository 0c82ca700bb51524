mod auth;
pub mod deadline;
pub mod events;
mod payments;
pub mod provider;
mod refunds;
mod webhook;

use axum::{Router, middleware, routing::get, routing::post};
use idem::{Engine, Idempotency, service::Service};

use crate::{auth::Account, provider::Provider};

pub type Store = idem::SqliteStore;

pub const TABLES: &str = "
CREATE TABLE IF NOT EXISTS accounts (id text PRIMARY KEY, token text UNIQUE);
CREATE TABLE IF NOT EXISTS orders (account text, id text, payment text UNIQUE, PRIMARY KEY (account, id));
CREATE TABLE IF NOT EXISTS payments
    (id text PRIMARY KEY, account text, cents bigint, refunded bigint, state text, order_id text);
CREATE TABLE IF NOT EXISTS refunds (id text PRIMARY KEY, payment text, cents bigint)";

#[derive(Clone)]
pub struct App {
    pub store: Store,
    pub provider: Provider,
}

pub fn wire(engine: Engine, app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&engine, &app.store, app.clone());
    service.job(deadline::CANCEL, deadline::cancel);
    service.reconcile_early(payments::CHARGE, async |open, app| {
        app.provider.find("charges", &open.case.provider_key).await
    });
    service.reconcile_early(refunds::REFUND, async |open, app| {
        app.provider.find("refunds", &open.case.provider_key).await
    });
    let idem = Idempotency::for_account::<Account>(engine);
    let api = Router::new()
        .merge(service.route("POST /payments", idem.resumable(payments::create)))
        .merge(service.route("POST /payments/{id}/refunds", idem.resumable(refunds::create)))
        .route("/keys", get(idem.status()).delete(idem.cancel()))
        .layer(middleware::from_fn_with_state(app.clone(), auth::authenticate));
    (api.route("/webhook", post(webhook::receive)).with_state(app), service)
}
