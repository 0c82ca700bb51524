mod auth;
pub mod deadline;
pub mod events;
mod payments;
pub mod provider;
mod refunds;
mod webhook;

use axum::{Router, middleware, routing::get, routing::post};
use idem::{Engine, Idempotency, Scope, worker::Worker};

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

pub fn service(engine: Engine, app: App) -> (Router, Worker) {
    let cancel = deadline::job(&engine, app.clone());
    let idem =
        Idempotency::recommended(engine, |request| Scope::new(&request.extensions.get::<Account>()?.0).ok());
    // A stored request has no credentials, so the worker rebuilds the account from the scope.
    let idem = idem.restore(|scope, extensions| {
        extensions.insert(Account(scope.as_str().to_owned()));
    });
    let pay = idem.resumable(payments::create);
    let refund = idem.resumable(refunds::create);
    let charges = app.provider.clone();
    let refunds = app.provider.clone();
    let worker = Worker::new(&app.store)
        .job(&cancel)
        .route("POST /payments", &pay, (app.clone(), cancel.clone()))
        .route("POST /payments/{id}/refunds", &refund, app.clone())
        .reconcile_early(payments::CHARGE, async move |open| {
            charges.find("charges", &open.case.provider_key).await
        })
        .reconcile_early(refunds::REFUND, async move |open| {
            refunds.find("refunds", &open.case.provider_key).await
        });
    let api = Router::new()
        .route("/payments", post(pay).with_state((app.clone(), cancel)))
        .route("/payments/{id}/refunds", post(refund))
        .route("/keys", get(idem.status()).delete(idem.cancel()))
        .layer(middleware::from_fn_with_state(app.clone(), auth::authenticate));
    (api.route("/webhook", post(webhook::receive)).with_state(app), worker)
}
