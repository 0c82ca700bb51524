//! The routes and jobs of the service, for `main` and for the tests.

use axum::{Router, routing::get};
use idem::{Idempotency, service::Service};

use crate::app::{Account, App};
use crate::{renewal, repair, routes};

/// The caller adds the authentication, which gives each request its `Account`.
pub fn wire(app: App) -> (Router, Service<App>) {
    let mut service = Service::new(&app.engine, &app.store, app.clone());
    service.job(renewal::RENEWAL, renewal::renew);
    service.job(repair::BOOK_BY_HAND, repair::book_by_hand);
    service
        .reconcile_early(renewal::CHARGE, async |open, app| app.provider.find(&open.case.provider_key).await);

    let idem = Idempotency::for_account::<Account>(app.engine.clone());
    let router = Router::new()
        .route("/subscription", get(routes::show))
        .merge(service.route("POST /subscription", idem.resumable(routes::subscribe)))
        .merge(service.route("POST /subscription/pause", idem.resumable(routes::pause)))
        .merge(service.route("POST /subscription/changes", idem.resumable(routes::change)));
    (router.with_state(app), service)
}
