//! A route of axum is written once, and refuses the requests that no worker would finish.

use axum::{
    Router,
    extract::{Path, State},
    routing::get,
};
use idem::prelude::*;

use crate::{
    club::{Club, join, status},
    log,
};

type Nest = fn(Router<Club>, &Club) -> Router<Club>;

/// The prefix, the route, a request for it, and how the application nests it.
const NESTINGS: [(&str, &str, &str, Nest); 7] = [
    ("/v1", "POST /join", "POST /v1/join", |it, _| Router::new().nest("/v1", it)),
    ("/v1/", "POST /join", "POST /v1/join", |it, _| Router::new().nest("/v1/", it)),
    ("/join", "POST /", "POST /join", |it, _| Router::new().nest("/join", it)),
    ("/{club}", "PUT /{id}", "PUT /a/b", |it, _| Router::new().nest("/{club}", it)),
    ("/a/b", "POST /c", "POST /a/b/c", |it, _| Router::new().nest("/a", Router::new().nest("/b", it))),
    ("/v1", "POST /join", "POST /v1/join", nest_service),
    ("/v1/", "POST /", "POST /v1", nest_service),
];

fn nest_service(router: Router<Club>, club: &Club) -> Router<Club> {
    Router::new().nest_service("/v1", router.with_state(club.clone()))
}

#[tokio::test]
async fn the_worker_finishes_a_request_with_the_parameters_of_its_path() {
    async fn book(op: Operation, club: State<Club>, Path(court): Path<String>) -> Result<Reply, Problem> {
        club.charge_and_book(op, court).await
    }
    let club = Club::open().await;
    let mut service = club.service();
    let idem = Idempotency::recommended(club.engine.clone(), |_| Scope::new(42).ok());
    let app = club.signed_in(service.route("POST /courts/{id}", idem.resumable(book)));
    service.start();
    club.lose_next_reply();
    assert_eq!(status(&app, "POST /courts/7").await, 503);
    assert_eq!(club.booked_by_worker().await, ["7"]);
    assert_eq!(status(&app, "POST /courts/7").await, 201);
    assert_eq!(club.calls(), [2]);
}

#[tokio::test]
async fn the_worker_finishes_a_request_under_each_declared_prefix() {
    for (prefix, route, request, nest) in NESTINGS {
        let club = Club::open().await;
        let mut service = club.service();
        let app =
            club.signed_in(nest(service.route_under(prefix, route, club.idem().resumable(join)), &club));
        let running = service.start();
        club.lose_next_reply();
        assert_eq!(status(&app, request).await, 503, "{request}");
        assert_eq!(club.booked_by_worker().await, ["ann"]);
        assert_eq!(club.calls(), [2]);
        // A running service keeps the files of its store open, and macOS allows only 256.
        running.stop(std::time::Duration::MAX).await;
    }
}

#[tokio::test]
async fn a_prefix_that_was_not_declared_fails_before_the_claim() {
    for (_, route, request, nest) in NESTINGS {
        let club = Club::open().await;
        let mut service = club.service();
        let app = club.signed_in(nest(service.route(route, club.idem().resumable(join)), &club));
        let running = service.start();
        assert_eq!(status(&app, request).await, 500, "{request}");
        log::assert_has("give its prefix to `Service::route_under`");
        assert!(!club.has_claim("ann").await && club.calls().is_empty());
        running.stop(std::time::Duration::MAX).await;
    }
}

#[tokio::test]
async fn a_service_that_was_never_started_fails_before_the_claim() {
    let club = Club::open().await;
    let mut service = club.service();
    let app = club.signed_in(service.route("POST /join", club.idem().resumable(join)));
    assert_eq!(status(&app, "POST /join").await, 500);
    log::assert_has("call `Service::start` before you serve");
    assert!(!club.has_claim("ann").await && club.calls().is_empty());

    service.start();
    assert_eq!(status(&app, "POST /join").await, 201);
}

#[tokio::test]
async fn a_500_after_a_charge_is_in_doubt_unless_errors_are_final() {
    async fn pay(club: State<Club>) -> http::StatusCode {
        club.charge_without_key();
        http::StatusCode::INTERNAL_SERVER_ERROR
    }
    for (is_final, in_doubt, of_retry) in [(false, 1, 409), (true, 0, 500)] {
        let club = Club::open().await;
        let mut service = club.service();
        let handler = club.idem().at_most_once(pay);
        let handler = if is_final { handler.errors_are_final() } else { handler };
        let app = club.signed_in(service.route("POST /pay", handler));
        let _running = service.on_demand();
        assert_eq!(status(&app, "POST /pay").await, 500);
        assert_eq!(club.in_doubt().await, in_doubt);
        assert_eq!(status(&app, "POST /pay").await, of_retry);
        assert_eq!(club.calls(), [1]);
    }
}

#[tokio::test]
async fn one_path_has_several_methods() {
    let club = Club::open().await;
    let mut service = club.service();
    let staff = Idempotency::recommended(club.engine.clone(), |_| Scope::new("staff").ok());
    let router = Router::new()
        .route("/members", get("a list"))
        .merge(service.route("POST /members", club.idem().resumable(join)))
        .merge(service.route("PUT /members", staff.at_most_once(async || http::StatusCode::ACCEPTED)));
    let app = club.signed_in(router);
    service.start();
    for (method, expected) in [("GET", 200), ("POST", 201), ("PUT", 202), ("DELETE", 405)] {
        assert_eq!(status(&app, &format!("{method} /members")).await, expected);
    }
}

#[tokio::test]
#[should_panic(expected = "has to be a method and a path, such as \"POST /charges\"")]
async fn a_route_without_its_method_stops_the_start() {
    let club = Club::open().await;
    _ = club.service().route("/join", club.idem().resumable(join));
}
