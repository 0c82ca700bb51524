//! The wiring of each release.

use axum::{Router, routing::post};
use idem::{Delayed, prelude::*, service::Service};
use idem_test_kit::TestStore;

use crate::app::{Account, App, Due, days, join, renew};

pub(super) const RENEWAL: JobName<Due, (), Delayed> = JobName::new("renewal").longest_delay(days(60));

pub(super) fn by_hand(app: &App<impl TestStore>) -> (Router, Worker) {
    let idem = Idempotency::recommended(app.engine.clone(), |request| {
        Scope::new(&request.extensions.get::<Account>()?.0).ok()
    });
    let idem = idem.restore(|scope, extensions| {
        extensions.insert(Account(scope.as_str().to_owned()));
    });
    let join = idem.resumable(join);

    let worker = Worker::new(&app.store).route("POST /members", &join, app.clone());
    let worker = worker.route("POST /v1/members", &join, app.clone());
    let members = Router::new().route("/members", post(join));
    let router = members.clone().nest("/v1", members).with_state(app.clone());

    let renewal = RENEWAL.job(&app.engine, app.clone(), renew);
    let relay = Relay::without_publisher(app.store.clone()).job(&renewal);
    let worker = worker.job(&renewal).with(relay);
    (router, worker)
}

pub(super) fn service<S: TestStore>(app: &App<S>) -> (Router, Service<App<S>>) {
    let mut service = Service::new(&app.engine, &app.store, app.clone());
    service.job(RENEWAL, renew);
    let idem = Idempotency::for_account::<Account>(app.engine.clone());
    let members = service.route("POST /members", idem.resumable(join));
    let nested = service.route_under("/v1", "POST /members", idem.resumable(join));
    let router = members.nest("/v1", nested).with_state(app.clone());
    (router, service)
}
