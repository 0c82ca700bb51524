//! The routes, the jobs and the reconciliations of the service.

use axum::{Extension, Router, routing::post};
use idem::prelude::*;

use super::{
    app::{Account, App},
    checkout::{SESSION, checkout},
    deadline::{DEADLINE, deadline},
    fulfil::{FULFIL, SHIP, fulfil},
    webhook,
};

pub(crate) fn wire(engine: Engine, app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&engine, &app.store, app.clone());
    service.job(DEADLINE, deadline);
    service.job(FULFIL, fulfil);
    service.reconcile_early(SESSION, async |open, app| {
        let found = app.provider.find(&open.case.provider_key).await?;
        Ok(found.map_or(Finding::DidNotHappen, |page| Finding::Happened(Some(page))))
    });
    service.reconcile_early(SHIP, async |open, app| {
        let found = app.warehouse.find(&open.case.provider_key).await?;
        Ok(found.map_or(Finding::DidNotHappen, Finding::Happened))
    });

    let idem = Idempotency::for_account::<Account>(engine);
    let router = service
        .route("POST /checkouts", idem.resumable(checkout))
        .layer(Extension(Account(42))) // stands for your authentication
        .route("/webhook", post(webhook::receive));
    (router.with_state(app), service)
}
