//! The routes, and their registration with the service.

use axum::{Router, middleware::from_fn_with_state, routing::get};
use idem::prelude::*;

use super::{
    app::App,
    auth::{Account, authenticate, authenticate_staff},
    handlers::{RECEIPT, checkout, pay_invoice, refund, restock, send_receipt},
    old_handlers::{old_pay_invoice, old_restock},
};

pub(crate) fn wire(engine: Engine, app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&engine, &app.store, app.clone());
    service.job(RECEIPT, send_receipt);
    let idem = Idempotency::for_account::<Account>(engine);
    let pay_invoice = idem.resumable(pay_invoice).without_key(old_pay_invoice);
    let customers = Router::new()
        .merge(service.route("POST /orders", idem.resumable(checkout)))
        .merge(service.route("POST /invoices/{id}/payment", pay_invoice))
        .route_layer(from_fn_with_state(app.clone(), authenticate));
    let staff = Router::new()
        .merge(service.route("POST /stock", idem.resumable(restock).without_key(old_restock)))
        .merge(service.route("POST /refunds", idem.resumable(refund)))
        .route_layer(from_fn_with_state(app.clone(), authenticate_staff));
    let public = Router::new().route("/health", get(async || "ok"));
    (public.merge(customers).merge(staff).with_state(app), service)
}
